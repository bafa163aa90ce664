package console

import (
	"bytes"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// Escaping returns a writer that replaces everything a terminal could interpret with a visible escape:
// control characters other than newline and tab, bidirectional overrides, and invalid UTF-8. JSON
// stays valid and keeps its meaning. Each Write must hold whole characters. The writer is safe for
// concurrent use if w is.
func Escaping(w io.Writer) io.Writer { return escaping{w: w} }

// EscapingCRLF is like [Escaping], for a format whose lines end in CR LF. A terminal shows that pair as one line break.
// Any other CR is escaped. w may be a result of Escaping.
func EscapingCRLF(w io.Writer) io.Writer { return escaping{w: Raw(w), keepsCRLF: true} }

// Raw returns the writer that [Escaping] wraps, or w itself. Use it for binary data and for
// deliberate cursor movement.
func Raw(w io.Writer) io.Writer {
	if e, ok := w.(escaping); ok {
		return e.w
	}
	return w
}

type escaping struct {
	w         io.Writer
	keepsCRLF bool
}

// Write implements io.Writer with a single write to the wrapped writer.
func (e escaping) Write(p []byte) (int, error) {
	if utf8.Valid(p) && !bytes.ContainsFunc(p, isUnsafe) {
		return e.w.Write(p)
	}
	var out []byte
	for rest := p; len(rest) > 0; {
		r, size := utf8.DecodeRune(rest)
		switch {
		case e.keepsCRLF && bytes.HasPrefix(rest, []byte("\r\n")):
			out = append(out, '\r')
		case r == utf8.RuneError && size == 1, r < ' ' && isUnsafe(r):
			out = fmt.Appendf(out, `\x%02x`, rest[0])
		case isUnsafe(r): // encoding/json does not escape these, so use the form that JSON accepts
			out = fmt.Appendf(out, `\u%04x`, r)
		default:
			out = append(out, rest[:size]...)
		}
		rest = rest[size:]
	}
	if _, err := e.w.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// isUnsafe reports whether r can control a terminal or reorder the text after it.
func isUnsafe(r rune) bool {
	isOverride := r >= '\u202a' && r <= '\u202e' || r >= '\u2066' && r <= '\u2069'
	return unicode.IsControl(r) && r != '\n' && r != '\t' || isOverride
}
