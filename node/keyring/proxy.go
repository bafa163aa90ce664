package keyring

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// Errors for a proxy in front of a node.
var (
	// ErrForeignTLS is returned when a TLS server that is not a node responds.
	ErrForeignTLS = errors.New("a proxy terminates TLS, or the address leads to another server")
	// ErrProxyHeader is returned at both ends of a connection that starts with a header of the PROXY protocol.
	ErrProxyHeader = errors.New("a proxy adds a PROXY protocol header, which nodes do not accept; turn off send-proxy or proxy_protocol at the proxy")
	// ErrHungUp is returned when the peer closes the connection during the handshake. The error also matches
	// ErrPlain, because the raft and gossip ports of a node without a network key do the same.
	ErrHungUp = errors.New("the connection was closed during the TLS handshake")
)

// IsProxyFault reports whether a connection has failed because of a proxy's configuration.
func IsProxyFault(err error) bool {
	return errors.Is(err, ErrForeignTLS) || errors.Is(err, ErrProxyHeader)
}

const (
	// The first bytes of the two versions of HAProxy's PROXY protocol.
	proxyV1, proxyV2 = "PROXY ", "\r\n\r\n\x00\r\nQUIT\n"
	// proxyRejection is the response to a PROXY header. A TLS client sees only its first five bytes. It has no
	// spaces, so that the error of net/http quotes all of it.
	proxyRejection = "PROXY-protocol-header-not-accepted\r\n"
)

// peek reads the first byte of a connection, and more for as long as the bytes may start a PROXY header.
func peek(conn net.Conn) (first []byte, isProxyHeader bool, err error) {
	for strings.HasPrefix(proxyV1, string(first)) || strings.HasPrefix(proxyV2, string(first)) {
		if string(first) == proxyV1 || string(first) == proxyV2 {
			return first, true, nil
		}
		var next [1]byte
		if _, err := io.ReadFull(conn, next[:]); err != nil {
			if len(first) > 0 {
				break // the next read repeats the error
			}
			return nil, false, err
		}
		first = append(first, next[0])
	}
	return first, false, nil
}

// rejectProxyHeader reports the header to the client, which cannot see it. It first waits for the client's own bytes,
// because an HTTP client discards an earlier response. It then waits for the client to close, because closing a socket
// with unread data resets the connection, and the proxy would drop the response.
func rejectProxyHeader(conn *peekedConn, response string) {
	in := bufio.NewReader(io.LimitReader(conn, maxHandshakeBytes))
	skipProxyHeader(in)
	_, _ = in.ReadByte() // the connection is rejected in any case
	_, _ = io.WriteString(conn, response)
	_ = conn.CloseWrite()
	_, _ = io.Copy(io.Discard, in)
}

// skipProxyHeader reads a PROXY header. After an error, the next read fails too.
func skipProxyHeader(in *bufio.Reader) {
	if start, _ := in.Peek(len(proxyV1)); string(start) == proxyV1 {
		_, _ = in.ReadSlice('\n')
		return
	}
	var fixed [len(proxyV2) + 4]byte // ends with the length of the addresses
	if _, err := io.ReadFull(in, fixed[:]); err == nil {
		_, _ = in.Discard(int(binary.BigEndian.Uint16(fixed[len(fixed)-2:])))
	}
}

// explainDetour returns the cause of a handshake that has not reached a node's own certificate.
// It returns nil for all other failures. host is the result of routableName, and name is the expected
// certificate name. The unverified certificate only selects the message.
func explainDetour(err error, host, name string) error {
	route := "the name " + host
	if host == "" {
		route = "connections without a host name"
	}
	foreign := fmt.Errorf("%w; a proxy must pass TLS through to the node (TCP mode) for %s", ErrForeignTLS, route)
	if rejected, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		if !strings.HasPrefix(rejected.UnverifiedCertificates[0].Issuer.CommonName, caPrefix) {
			return foreign
		}
		return nil
	}
	if record, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		if strings.HasPrefix(proxyRejection, string(record.RecordHeader[:])) {
			return ErrProxyHeader
		}
		return ErrPlain
	}
	if errors.Is(err, io.EOF) || dial.Is(err, syscall.ECONNRESET) {
		return hungUpError{route}
	}
	// A member rejects a client only after the handshake. A client node also sends an alert while it has no certificate.
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" && name == memberName {
		return fmt.Errorf("%w (%w)", foreign, alert.Err)
	}
	return nil
}

// hungUpError is ErrHungUp with its possible causes.
type hungUpError struct{ route string }

func (e hungUpError) Error() string {
	return fmt.Sprintf("%v: a proxy has no working server for %s, or the peer does not use encryption and needs the network key", ErrHungUp, e.route)
}

func (hungUpError) Is(target error) bool { return target == ErrHungUp || target == ErrPlain }

// plainProxyRejection is the response of net/http to a request that it cannot parse. Clients suspect a PROXY header then.
const plainProxyRejection = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 15\r\n\r\n400 Bad Request"

// ListenAdmin is ListenAll for the admin API. It also rejects PROXY headers in a network without a network key.
// net/http would respond to the header before the client has sent its request, and the client would lose the response.
func (g *Guard) ListenAdmin(ln net.Listener) net.Listener {
	if g == nil {
		return plainListener{ln}
	}
	return g.ListenAll(ln)
}

type plainListener struct{ net.Listener }

func (l plainListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &plainConn{peekedConn: peekedConn{Conn: conn, left: unlimited}}, nil
}

// plainConn looks for a PROXY header in its first Read, so the HTTP server's deadlines apply.
type plainConn struct {
	peekedConn
	hasPeeked bool
}

func (c *plainConn) Read(p []byte) (int, error) {
	if c.hasPeeked {
		return c.peekedConn.Read(p)
	}
	first, isProxyHeader, err := peek(c.Conn)
	if err != nil {
		return 0, err
	}
	c.first = first
	c.hasPeeked = true
	if isProxyHeader {
		rejectProxyHeader(&c.peekedConn, plainProxyRejection)
		return 0, ErrProxyHeader
	}
	return c.peekedConn.Read(p)
}
