package admin

import (
	"net/http"
	"strings"
)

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
