package httpapi

import (
	"bufio"
	"context"
	"io"
	"mime"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Proxy forwards r to the client's node and copies the response to w. The argument "node" names
// that node in error messages.
func (c *Client) Proxy(w http.ResponseWriter, r *http.Request, node string) error {
	req := clientRequest{method: r.Method, path: r.URL.RequestURI(), contentType: "application/json"}
	ctx := r.Context()
	switch {
	case r.Method == http.MethodGet || r.Method == http.MethodHead: // a change may take any time
		var cancel context.CancelFunc
		ctx, cancel = c.withTimeout(ctx, 0)
		defer cancel()
	case r.ContentLength == 0 && r.URL.Path == "/v1/reload":
		// A reload without a body consents to a lockout if it follows a cancelled reload on its connection. The
		// requests of all callers share the connections of c.
		req.body = strings.NewReader("{}")
	case r.Method == http.MethodPost && r.ContentLength != 0:
		req.body = r.Body
	}
	resp, err := c.do(ctx, req)
	if err != nil {
		return Problemf(ErrUnavailable, "node %s is unreachable (%s)", node, shortCause(err))
	}
	defer func() { _ = resp.Body.Close() }()
	kind := proxiedType(resp.Header.Get("Content-Type"))
	isNotReady := r.URL.Path == "/readyz" && kind == typeText && resp.StatusCode == http.StatusServiceUnavailable
	if resp.StatusCode/100 != 2 && !isNotReady {
		return responseProblem(resp)
	}
	if resp.ContentLength != 0 { // a generated client would try to decode the empty body of a 204
		w.Header().Set("Content-Type", kind)
	}
	if warnings := resp.Header.Values(HeaderWarning); len(warnings) > 0 && !c.isSite {
		w.Header()[HeaderWarning] = warnings
	}
	w.WriteHeader(resp.StatusCode)
	var out io.Writer = w
	if kind == typeLines {
		out = flushingWriter{w}
	}
	copyEscaped(out, resp.Body)
	return nil
}

const (
	typeText  = "text/plain; charset=utf-8"
	typeLines = "application/x-ndjson"
)

// proxiedType returns the content type for another node's response. The node may be a site, which must not serve a web
// page under this node's origin.
func proxiedType(stated string) string {
	switch kind, _, _ := mime.ParseMediaType(stated); kind {
	case "text/plain":
		return typeText
	case typeLines:
		return typeLines
	}
	return "application/json"
}

// flushingWriter passes each line of progress on at once.
type flushingWriter struct{ w http.ResponseWriter }

func (f flushingWriter) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	_ = http.NewResponseController(f.w).Flush() // the next write reports an error
	return n, err
}

// copyEscaped copies the body of another node's response through [message.Escape], and writes at most MaxResponseBytes.
// It does so for every content type, because a site chooses the type. If either side disconnects, the copy is truncated.
func copyEscaped(w io.Writer, body io.Reader) {
	chunks := bufio.NewScanner(body)
	chunks.Split(scanWholeRunes)
	for left := int(MaxResponseBytes); left > 0 && chunks.Scan(); {
		escaped := message.Escape(chunks.Bytes())
		n, err := w.Write(escaped[:min(len(escaped), left)])
		if err != nil {
			return
		}
		left -= n
	}
}

// scanWholeRunes is a [bufio.SplitFunc] that holds back only an incomplete character.
func scanWholeRunes(data []byte, atEOF bool) (int, []byte, error) {
	end := max(0, len(data)-utf8.UTFMax)
	for end < len(data) && (atEOF || utf8.FullRune(data[end:])) {
		end++
	}
	if end == 0 {
		return 0, nil, nil
	}
	return end, data[:end], nil
}
