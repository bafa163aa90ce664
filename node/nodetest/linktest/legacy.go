package linktest

import (
	"bufio"
	"io"
	"net/http/httputil"
	"net/textproto"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
)

// nodeMethods lists the common methods that the HTTP parser of Node.js accepts.
var nodeMethods = []string{"GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"}

// StartLegacyCollector runs a server that behaves like the collector of bucket-relay for Node.js:
//
//   - Every request with a standard method is stored as a file. All headers are ignored.
//   - The request target is the name, without any decoding. The body goes to <name>.tmp, which is
//     renamed when the body is complete.
//   - The response is "success", even if the file could not be written.
//   - An unknown method gets an empty 400 response from the Node.js runtime.
//
// A request without a name would crash that collector, and fails the test here. The one difference
// is that the file is renamed before the response. The Node.js collector renames it shortly
// afterwards, and crashes if the same name arrives again in that moment.
func StartLegacyCollector(t *testing.T) *Collector {
	t.Helper()
	c := newCollector(t)
	c.Endpoint.Node = link.NoNode
	c.Legacy = true
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := c.listener.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer func() { _ = conn.Close() }()
				for in := bufio.NewReader(conn); c.serveLegacy(t, in, conn); {
				}
			})
		}
	})
	t.Cleanup(func() {
		c.Stop()
		wg.Wait()
	})
	return c
}

// serveLegacy serves one request and reports whether the connection can carry another. It parses the
// request itself, because net/http rejects targets such as "/100%".
func (c *Collector) serveLegacy(t *testing.T, in *bufio.Reader, out io.Writer) bool {
	text := textproto.NewReader(in)
	line, err := text.ReadLine()
	if err != nil {
		return false
	}
	header, err := text.ReadMIMEHeader()
	words := strings.Split(line, " ")
	if err != nil || len(words) != 3 || !slices.Contains(nodeMethods, words[0]) {
		_, _ = io.WriteString(out, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")
		return false
	}
	c.requests.Add(1)
	name := strings.TrimPrefix(words[1], "/")
	if !filepath.IsLocal(name) {
		t.Errorf("the request %q would crash the Node.js collector or write outside its directory", line)
		return false
	}
	if header.Get("Expect") == "100-continue" {
		_, _ = io.WriteString(out, "HTTP/1.1 100 Continue\r\n\r\n")
	}
	path := filepath.Join(c.dir, name)
	body, readErr := readBody(text, header)
	writeErr := os.WriteFile(path+".tmp", body, 0o600)
	if readErr != nil {
		return false
	}
	if writeErr == nil {
		_ = os.Rename(path+".tmp", path) // a missing file fails the test that expects it
	}
	_, err = io.WriteString(out, "HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: 7\r\n\r\nsuccess")
	return err == nil
}

// readBody reads the body of a request, and the trailer of a chunked body.
func readBody(text *textproto.Reader, header textproto.MIMEHeader) ([]byte, error) {
	if header.Get("Transfer-Encoding") == "chunked" {
		body, err := io.ReadAll(httputil.NewChunkedReader(text.R))
		if err != nil {
			return body, err
		}
		_, err = text.ReadMIMEHeader() // the trailer
		return body, err
	}
	size, _ := strconv.Atoi(header.Get("Content-Length")) // 0 if there is no body
	body := make([]byte, size)
	n, err := io.ReadFull(text.R, body)
	return body[:n], err
}
