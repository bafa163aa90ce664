package transfer

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// escapeName gives the path of a delivery: a slash and the name, escaped; the slashes of a path
// stay. unescapeName undoes it. What may stand in a path as it is does so, since
// the original's collector undoes nothing.
func escapeName(name string) string { return "/" + plainInPath.Replace(url.PathEscape(name)) }

// plainInPath undoes what url.PathEscape escapes without need.
var plainInPath = strings.NewReplacer(
	"%2F", "/", "%21", "!", "%27", "'", "%28", "(", "%29", ")", "%2A", "*", "%2C", ",", "%3B", ";", "%5B", "[", "%5D", "]")

// unescapeName reads the name from an escaped path. It decodes exactly once: what looks escaped
// after that is the name itself, so "/%252e" is the file "%2e". Whether the name is legal is for the
// inbox to say, except for an escaped slash, which can be in none, and for names that are empty.
//
// Errors wrap [spool.ErrName] and do not repeat the path.
func unescapeName(path string) (string, error) {
	rest, ok := strings.CutPrefix(path, "/")
	if !ok {
		return "", fmt.Errorf("%w: path has no leading slash", spool.ErrName)
	}
	names := strings.Split(rest, "/")
	for i, segment := range names {
		name, err := url.PathUnescape(segment)
		switch {
		case err != nil:
			return "", fmt.Errorf("%w: broken escape", spool.ErrName)
		case name == "":
			return "", fmt.Errorf("%w: empty", spool.ErrName)
		case strings.Contains(name, "/"):
			return "", fmt.Errorf("%w: contains an escaped slash", spool.ErrName)
		}
		names[i] = name
	}
	return strings.Join(names, "/"), nil
}

// The original escapes no names: its uploader puts each into the request line as it
// is, and its collector takes what stands there for the name.

// plainTarget is the path of a delivery as the original writes it. ok is false for a
// name that its programs could not hand over: with a space, or beyond ASCII.
func plainTarget(name string) (target string, ok bool) {
	for i := range len(name) {
		if name[i] <= ' ' || name[i] > '~' {
			return "", false
		}
	}
	return "/" + name, true
}

// methodWho is no method of anybody. Our collectors answer with a problem document,
// as they do to every method that they don't know; Node.js refuses it before the
// original's collector, which takes all other requests for files, hears of it.
const methodWho = "RELAY-WHO"

// isOriginal asks whether a peer is the original's collector. The error is a *SendError.
func (s *Sender) isOriginal(ctx context.Context, peer Peer) (bool, error) {
	resp, body, err := s.ask(ctx, methodWho, peer, s.firstByte)
	if err != nil {
		return false, err
	}
	return isLegacyResponse(resp, body), nil
}

// isLegacyResponse reports whether a response to methodWho came from Node.js.
func isLegacyResponse(resp *http.Response, body []byte) bool {
	return resp.StatusCode == http.StatusBadRequest && resp.Header.Get("Content-Type") == "" && len(body) == 0
}

const (
	// maxOriginalHead bounds the head of a request of the original's uploader, in bytes.
	maxOriginalHead = 4 << 10
	putStart        = "PUT /"
)

// Listener is a listener for a [Collector], before which it escapes the names that the
// original's uploader sends.
type Listener struct{ net.Listener }

// Accept waits for the next connection.
func (l Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if _, ok := conn.(*tls.Conn); ok {
		return conn, nil // the original knows no TLS, and net/http looks for this type
	}
	return &namedConn{conn.(halfCloser), nameReader{Reader: conn}}, nil
}

// halfCloser is a TCP connection. net/http closes its writing half first, so that the
// peer can read the answer to a request that it has not sent to the end.
type halfCloser interface {
	net.Conn
	CloseWrite() error
}

type namedConn struct {
	halfCloser
	names nameReader
}

func (c *namedConn) Read(p []byte) (int, error) { return c.names.Read(p) }

// nameReader reads from a connection, and escapes the name in its first request if
// that is one of the original's uploader: net/http would refuse a "%", and take a "?"
// for the end of the name. The connection is to be closed after it, so that there is
// no second one. One goroutine at a time uses it.
type nameReader struct {
	io.Reader
	begun bool
	rest  []byte // read, and not yet passed on
}

// Read passes on what was read before, and then what the connection gives.
func (n *nameReader) Read(p []byte) (int, error) {
	if len(n.rest) == 0 {
		c, err := n.Reader.Read(p)
		if n.begun || c == 0 {
			return c, err
		}
		n.begun = true
		if !strings.HasPrefix(putStart, string(p[:min(c, len(putStart))])) {
			return c, err
		}
		head := bytes.Clone(p[:c])
		for err == nil && len(head) < maxOriginalHead && !bytes.Contains(head, []byte("\r\n\r\n")) {
			more := make([]byte, maxOriginalHead)
			c, err = n.Reader.Read(more)
			head = append(head, more[:c]...)
		}
		n.rest = escapeOriginal(head) // an error of the connection comes again
	}
	c := copy(p, n.rest)
	n.rest = n.rest[c:]
	return c, nil
}

// escapeOriginal rewrites the head of a request if the original's uploader sent it:
// it has these three headers and no other.
func escapeOriginal(request []byte) []byte {
	head, body, whole := bytes.Cut(request, []byte("\r\n\r\n"))
	lines := strings.Split(string(head), "\r\n")
	target, put := strings.CutPrefix(lines[0], putStart)
	target, http1 := strings.CutSuffix(target, " HTTP/1.1")
	if !whole || !put || !http1 || len(lines) != 4 || target == "" || strings.Contains(target, " ") {
		return request
	}
	host, chunked := "", false
	for _, line := range lines[1:] {
		name, value, _ := strings.Cut(line, ":")
		switch value = strings.TrimSpace(value); strings.ToLower(name) {
		case "host":
			host = value
		case "connection":
		case "transfer-encoding":
			chunked = value == "chunked"
		default:
			return request
		}
	}
	if host == "" || !chunked {
		return request
	}
	name := make([]rune, len(target)) // Node.js writes Latin-1
	for i := range len(target) {
		name[i] = rune(target[i])
	}
	out := []byte("PUT " + escapeName(string(name)) + " HTTP/1.1\r\nHost: " + host + "\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n")
	return append(out, body...)
}
