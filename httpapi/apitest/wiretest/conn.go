// Package wiretest helps to test HTTP servers. [Conn] sends raw requests that an HTTP client would
// not send. [API] validates responses against an OpenAPI document, and [GenerateSchemas] generates
// that document's schemas from Go types.
package wiretest

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// Conn is a raw connection to a server. Any error fails the test, and the connection times out
// after a minute.
type Conn struct {
	dial.Socket
	In *bufio.Reader // reads from the server
	t  testing.TB
}

// Dial connects to a server. The connection is closed when the test ends.
func Dial(t testing.TB, addr string) *Conn {
	t.Helper()
	conn := simnet.Dial(t, addr)
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return &Conn{conn, bufio.NewReader(conn), t}
}

// Send writes the lines as a request header, if there are any, and then the body.
func (c *Conn) Send(body string, lines ...string) {
	c.t.Helper()
	head := ""
	if len(lines) > 0 {
		head = strings.Join(lines, "\r\n") + "\r\n\r\n"
	}
	if _, err := io.WriteString(c, head+body); err != nil {
		c.t.Fatal(err)
	}
}

// ReadResponse reads one response, which may be an interim (1xx) response.
func (c *Conn) ReadResponse() (*http.Response, []byte) {
	c.t.Helper()
	resp, err := http.ReadResponse(c.In, nil)
	if err != nil {
		c.t.Fatalf("read response: %v", err)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return resp, body
}

// CloseWrite shuts down the sending side of the connection.
func (c *Conn) CloseWrite() {
	c.t.Helper()
	if err := c.Socket.CloseWrite(); err != nil {
		c.t.Fatal(err)
	}
}
