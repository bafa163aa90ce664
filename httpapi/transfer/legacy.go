package transfer

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/url"
	"path"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
)

// escapeName returns the URL path for a file name: a slash and the escaped name, with its own
// slashes kept. unescapeName is the inverse. Characters that are legal in a path stay unescaped,
// because the Node.js collector does not decode escapes.
func escapeName(name string) string { return "/" + plainInPath.Replace(url.PathEscape(name)) }

// plainInPath reverts the unnecessary escapes of url.PathEscape.
var plainInPath = strings.NewReplacer(
	"%2F", "/", "%21", "!", "%27", "'", "%28", "(", "%29", ")", "%2A", "*", "%2C", ",", "%3B", ";", "%5B", "[", "%5D", "]")

// unescapeName returns the file name for an escaped path. It decodes exactly once, so "/%252e" is
// the file "%2e". It rejects escaped slashes and empty segments, and leaves all other validation to
// the inbox.
//
// Errors wrap [spool.ErrName] and do not quote the path.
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
			return "", fmt.Errorf("%w: invalid percent-escape", spool.ErrName)
		case name == "":
			return "", fmt.Errorf("%w: the name or one of its segments is empty", spool.ErrName)
		case strings.Contains(name, "/"):
			return "", fmt.Errorf("%w: contains an escaped slash", spool.ErrName)
		}
		names[i] = name
	}
	return strings.Join(names, "/"), nil
}

// bucket-relay for Node.js does not escape names. Its uploader writes the name verbatim into the
// request line, and its collector uses the request target verbatim as the name.

// plainTarget returns the request target that the Node.js uploader would write for name. ok is
// false for a name that the Node.js programs cannot transfer: one with a space or with characters
// outside printable ASCII.
func plainTarget(name string) (target string, ok bool) {
	for i := range len(name) {
		if name[i] <= ' ' || name[i] > '~' {
			return "", false
		}
	}
	return "/" + name, true
}

// LegacyName returns the name under which the Node.js collector stores a file from PutLegacy.
func LegacyName(name string) string {
	if _, ok := plainTarget(name); ok {
		return name
	}
	return path.Base(escapeName(name))
}

// EscapingDiffers reports whether Put and PutLegacy send a name differently. Using the wrong method
// for such a name stores the file under another name.
func EscapingDiffers(name string) bool {
	target, ok := plainTarget(name)
	return ok && target != escapeName(name)
}

const (
	// maxOriginalHead limits the request line and headers from the Node.js uploader, in bytes.
	maxOriginalHead = 4 << 10
	putStart        = "PUT /"
)

// Listener wraps the listener of a [Collector]. It escapes the names that the Node.js uploader
// sends, before net/http parses them.
type Listener struct{ net.Listener }

// Accept waits for the next connection.
func (l Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if _, ok := conn.(*tls.Conn); ok {
		return conn, nil // the Node.js uploader has no TLS, and net/http checks for this type
	}
	return &namedConn{conn.(halfCloser), nameReader{Reader: conn}}, nil
}

// halfCloser is a TCP connection. net/http closes the write side first, so that the peer can read
// the response to a request that it has not finished sending.
type halfCloser interface {
	net.Conn
	CloseWrite() error
}

type namedConn struct {
	halfCloser
	names nameReader
}

func (c *namedConn) Read(p []byte) (int, error) { return c.names.Read(p) }

// nameReader reads from a connection. If the first request comes from the Node.js uploader, it
// escapes the name, because net/http would reject a "%" and end the name at a "?". The rewritten
// request has "Connection: close", so no second request follows. It is not safe for concurrent use.
type nameReader struct {
	io.Reader
	begun bool
	rest  []byte // read, but not yet returned
}

// Read returns any buffered bytes first, and then reads from the connection.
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
		n.rest = escapeOriginal(head) // a connection error recurs on the next read
	}
	c := copy(p, n.rest)
	n.rest = n.rest[c:]
	return c, nil
}

// escapeOriginal rewrites the head of a request from the Node.js uploader. Such a request has
// exactly the headers Host, Connection and Transfer-Encoding. Other requests are returned
// unchanged.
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
