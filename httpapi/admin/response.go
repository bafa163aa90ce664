package admin

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// WriteText responds with one line of text, whose control characters it escapes.
func WriteText(w http.ResponseWriter, status int, text string) error {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	// The client may have disconnected, which is not a server error.
	_, _ = w.Write(message.Escape([]byte(text + "\n")))
	return nil
}

// WriteJSON responds 200 with v. It encodes all of v first, so that an encoding error cannot leave
// a partial response.
func WriteJSON(w http.ResponseWriter, v any) error {
	body, err := encodeJSON(v)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body)
	return nil
}

func encodeJSON(v any) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode response: %w", err)
	}
	return append(body, '\n'), nil
}

// Changed logs a completed change to the network and responds 204. For a change to the table, the response
// includes the new index.
func Changed(w http.ResponseWriter, r *Request, action, name string) error {
	r.ChangeLog().Info("network changed by request", "change", action, "name", name)
	SetChangedIndex(w, r)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// SetIndex sets the response header with the table's index.
func SetIndex(w http.ResponseWriter, index uint64) {
	w.Header().Set(httpapi.HeaderIndex, strconv.FormatUint(index, 10))
}

// SetChangedIndex adds the index of the first table that includes the request's change to the response.
// It does nothing unless [httpapi.TellIndex] was called with the request's context.
func SetChangedIndex(w http.ResponseWriter, r *Request) {
	if index := r.ChangedIndex(); index > 0 {
		SetIndex(w, index)
	}
}

// WriteLarge is like WriteJSON, for a response that may be large. It compresses the body, and skips encoding for HEAD.
func WriteLarge(w http.ResponseWriter, r *Request, v any) error {
	if r.Method == http.MethodHead {
		w.Header().Set("Content-Type", "application/json")
		return nil
	}
	encoded, err := Encode(v)
	if err == nil {
		encoded.Write(w, r)
	}
	return err
}

// Encoded is a JSON response that is encoded once and compressed at most once, for any number of
// requests. It is safe for concurrent use.
type Encoded struct {
	plain   []byte
	gzipped func() []byte // nil below minGzip
}

// Encode encodes a response.
func Encode(v any) (*Encoded, error) {
	plain, err := encodeJSON(v)
	if err != nil {
		return nil, err
	}
	e := &Encoded{plain: plain}
	if len(plain) >= minGzip {
		e.gzipped = sync.OnceValue(func() []byte { return compress(plain) })
	}
	return e, nil
}

// Write sends the response, compressed if the client accepts gzip.
func (e *Encoded) Write(w http.ResponseWriter, r *Request) {
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Vary", "Accept-Encoding")
	body := e.plain
	if e.gzipped != nil && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = e.gzipped()
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // the peer may have disconnected
}

// minGzip is the minimum size in bytes for compression. A smaller table fits in a few packets.
const minGzip = 4 << 10

// gzipWriters pools the writers, because each holds hundreds of KiB.
var gzipWriters = sync.Pool{New: func() any {
	zw, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return zw
}}

// compress returns body compressed with gzip.
func compress(body []byte) []byte {
	var out bytes.Buffer
	zw := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(zw)
	zw.Reset(&out)
	_, _ = zw.Write(body) // writes to memory cannot fail
	_ = zw.Close()
	return out.Bytes()
}

// verbatim is the view of a server that does not know its node. It keeps the sentences and omits their structure.
type verbatim struct{}

func (verbatim) Sentence(sentence string, _ message.Detail) (string, message.Detail) {
	return sentence, message.Detail{}
}

func (verbatim) Status(*httpapi.Status)           {}
func (verbatim) Problems([]httpapi.ListedProblem) {}
func (verbatim) Spools([]httpapi.Spool)           {}
func (verbatim) Queues([]httpapi.Queue)           {}

// indentOnRequest removes the parameter "pretty" from a request. If the parameter is true, the returned writer indents
// a JSON response.
func indentOnRequest(w http.ResponseWriter, r *Request) (http.ResponseWriter, error) {
	if !strings.Contains(r.URL.RawQuery, "pretty") {
		return w, nil
	}
	isPretty, err := r.Flag("pretty")
	if err != nil {
		return w, err
	}
	q := r.URL.Query()
	q.Del("pretty")
	r.setQuery(q)
	if !isPretty {
		return w, nil
	}
	r.Header = r.Header.Clone()
	r.Header.Del("Accept-Encoding") // compressed JSON cannot be indented
	return &indenter{ResponseWriter: w}, nil
}

// indenter indents valid JSON like [encoding/json.Indent], but as a stream, because a history has no size limit. It
// passes other types of content through.
type indenter struct {
	http.ResponseWriter
	depth     int
	isOpened  bool // the last byte has opened an object or a list
	inString  bool
	isEscaped bool // the last byte was the backslash of an escape sequence
}

// Unwrap serves [http.ResponseController].
func (in *indenter) Unwrap() http.ResponseWriter { return in.ResponseWriter }

// WriteHeader implements [http.ResponseWriter].
func (in *indenter) WriteHeader(status int) {
	if in.isJSON() {
		in.Header().Del("Content-Length")
	}
	in.ResponseWriter.WriteHeader(status)
}

// Write implements [http.ResponseWriter].
func (in *indenter) Write(p []byte) (int, error) {
	if !in.isJSON() {
		return in.ResponseWriter.Write(p)
	}
	in.Header().Del("Content-Length")
	var out []byte
	for _, c := range p {
		out = in.appendByte(out, c)
	}
	if _, err := in.ResponseWriter.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (in *indenter) isJSON() bool {
	kind := in.Header().Get("Content-Type")
	return kind == "application/json" || kind == "application/problem+json"
}

func (in *indenter) appendByte(out []byte, c byte) []byte {
	if in.inString {
		in.inString = c != '"' || in.isEscaped
		in.isEscaped = c == '\\' && !in.isEscaped
		return append(out, c)
	}
	if in.depth > 0 && c <= ' ' {
		return out
	}
	closes := c == '}' || c == ']'
	if closes {
		in.depth = max(in.depth-1, 0)
	}
	if closes != in.isOpened { // an empty object or list stays on one line
		out = in.appendNewline(out)
	}
	out = append(out, c)
	in.isOpened = c == '{' || c == '['
	switch c {
	case '{', '[':
		in.depth++
	case '"':
		in.inString = true
	case ':':
		out = append(out, ' ')
	case ',':
		out = in.appendNewline(out)
	}
	return out
}

// maxIndent limits the levels of indentation. A deeply nested response of a site would otherwise grow quadratically.
const maxIndent = 16

func (in *indenter) appendNewline(out []byte) []byte {
	out = append(out, '\n')
	return append(out, strings.Repeat("  ", min(in.depth, maxIndent))...)
}
