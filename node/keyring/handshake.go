package keyring

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// nodeProtocol is the ALPN value with which a client asks for the node's own certificate under any server name.
// Servers do not select it, because net/http closes a connection with an unknown protocol.
const nodeProtocol = "bucket-relay"

// wantsNodeCertificate reports whether the client is a node or a command, as opposed to a browser or curl.
func wantsNodeCertificate(hello *tls.ClientHelloInfo) bool {
	return hello.ServerName == memberName || slices.Contains(hello.SupportedProtos, nodeProtocol)
}

// routableName returns the host name of an address, by which a proxy can route. It returns "" for an IP address, which
// is not a valid server name (RFC 6066), and for the address of a tunnel.
func routableName(address string) string {
	host := hostOf(address)
	if _, err := netip.ParseAddr(host); err == nil || strings.HasSuffix(host, ".invalid") {
		return ""
	}
	return host
}

// dialTLS connects to the node with the certificate name name. It sends the host of address as the server name. If
// that does not lead to a node's certificate, it sends name instead, as members up to version 0.6.0 require. It then
// starts with name at that address, until a handshake fails. An enclosed tunnel gets no handshake; see adoptOuter.
func (i *Identity) dialTLS(ctx context.Context, address, name string, dial Dialer) (net.Conn, error) {
	serverNames := []string{name}
	host := routableName(address)
	if _, preferred := i.byCertName.Load(address); preferred {
		serverNames = []string{name, host}
	} else if host != "" {
		serverNames = []string{host, name}
	}
	var failure error
	for _, serverName := range serverNames {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		if IsEnclosed(conn) {
			return i.adoptOuter(conn, name)
		}
		secured := i.client(conn, serverName, name)
		if err = secured.HandshakeContext(ctx); err == nil {
			if host != "" && serverName == name {
				i.byCertName.Store(address, true)
			}
			return secured, nil
		}
		_ = conn.Close() // no data was sent on it
		i.byCertName.Delete(address)
		detour := explainDetour(err, host, name)
		if detour == nil {
			return nil, translateTLSError(err)
		}
		if failure == nil || serverName == host { // the operator has configured the route for the host name
			failure = detour
		}
	}
	return nil, failure
}

// client returns a connection whose handshake sends serverName, and accepts only the network's certificate for name.
func (i *Identity) client(conn net.Conn, serverName, name string) *tlsConn {
	s := i.state.Load()
	dialed := &tlsConn{ownToken: s.ownToken()}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13,
		ServerName: serverName,
		// crypto/tls can only verify the name that it sends. VerifyConnection takes its place.
		InsecureSkipVerify: true,
		VerifyConnection: func(peer tls.ConnectionState) (err error) {
			dialed.chains, err = s.verifyServer(peer.PeerCertificates, name, i.Now())
			if err != nil {
				return &tls.CertificateVerificationError{UnverifiedCertificates: peer.PeerCertificates, Err: err}
			}
			return nil
		},
	}
	if serverName != name {
		config.NextProtos = []string{nodeProtocol, "http/1.1"} // a web server then shows its certificate instead of an alert
	}
	if s.own != nil {
		config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return s.clientCertificateFor(request, i.Now())
		}
		if name == memberName {
			dialed.onExpired = func() { i.ownCertificateExpired(s.own.Leaf) }
		}
	}
	dialed.Conn = tls.Client(conn, config)
	return dialed
}

// verifyServer verifies that the network's CA has issued a server's certificate for name. certs is not empty, and has
// the leaf first.
func (s *state) verifyServer(certs []*x509.Certificate, name string, now time.Time) ([][]*x509.Certificate, error) {
	if name == "" { // Verify would accept every name
		return nil, errOtherNode
	}
	options := x509.VerifyOptions{DNSName: name, Roots: s.roots, Intermediates: x509.NewCertPool(), CurrentTime: now}
	if name == memberName {
		options.Roots = s.members
	}
	for _, cert := range certs[1:] {
		options.Intermediates.AddCert(cert)
	}
	return certs[0].Verify(options)
}
