package command

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Log keeps the beginning and the end of a command's output. It is safe for concurrent use by
// the writers of both streams.
type Log struct {
	mu          sync.Mutex
	first, last []byte // the beginning and the end; the latter holds up to twice KeptBytes
	omitted     int64  // bytes omitted between first and last
	stderrEnd   []byte // the end of the standard error
}

// KeptBytes is how much a Log keeps of the beginning, and of the end.
const KeptBytes = 32 << 10

func (l *Log) add(p []byte, isStderr bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if isStderr {
		l.stderrEnd = append(l.stderrEnd, p...)
		l.stderrEnd = l.stderrEnd[max(0, len(l.stderrEnd)-maxLastLineBytes):]
	}
	n := min(KeptBytes-len(l.first), len(p))
	l.first = append(l.first, p[:n]...)
	l.last = append(l.last, p[n:]...)
	if excess := len(l.last) - KeptBytes; excess > KeptBytes {
		l.omitted += int64(excess)
		l.last = append([]byte(nil), l.last[excess:]...)
	}
}

// Text returns the retained output.
func (l *Log) Text() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	last, omitted := l.last, l.omitted
	if excess := len(last) - KeptBytes; excess > 0 {
		last = last[excess:]
		omitted += int64(excess)
	}
	if omitted > 0 {
		return fmt.Sprintf("%s\n[%d bytes are left out]\n%s", l.first, omitted, last)
	}
	return string(l.first) + string(last)
}

// maxLastLineBytes is the maximum length in bytes of the output line that is quoted in a reason.
const maxLastLineBytes = 200

// LastLine returns the last line of the standard error or, if that is empty, of the output.
func (l *Log) LastLine() string {
	text := l.Text()
	l.mu.Lock()
	defer l.mu.Unlock()
	line := strings.TrimSpace(string(l.stderrEnd))
	if line == "" {
		line = strings.TrimSpace(text[max(0, len(text)-maxLastLineBytes):])
	}
	return strings.ToValidUTF8(line[strings.LastIndexByte(line, '\n')+1:], "?")
}

// Stream records one output stream of a command in a Log, and forwards it. Only one goroutine may write to it.
type Stream struct {
	Log      *Log
	To       io.Writer // may be nil
	IsStderr bool
	// IsResult says that the stream must not be lost. Write ignores a failure to forward any other stream.
	IsResult bool

	IsWritten bool  // something was forwarded
	Err       error // the failure to forward a result
}

// Write implements io.Writer.
func (s *Stream) Write(p []byte) (int, error) {
	s.Log.add(p, s.IsStderr)
	if s.To == nil {
		return len(p), nil
	}
	s.IsWritten = true
	if n, err := s.To.Write(p); err != nil && s.IsResult {
		s.Err = err
		return n, err
	}
	return len(p), nil
}

// CurrentLine returns the latest line of either stream that is not blank, as a terminal would show it now. Of a long line
// it returns the end, with the limit of [Log.LastLine].
func (l *Log) CurrentLine() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := l.last
	if l.omitted == 0 {
		text = slices.Concat(l.first, l.last)
	}
	for len(text) > 0 {
		start := bytes.LastIndexAny(text, "\r\n") + 1
		if line := strings.TrimSpace(displayed(strings.ToValidUTF8(string(text[start:]), "?"))); line != "" {
			return strings.ToValidUTF8(line[max(0, len(line)-maxLastLineBytes):], "?")
		}
		text = text[:max(0, start-1)]
	}
	return ""
}

// terminalToken matches a control sequence with its parameters and its final letter, a title, or one character.
var terminalToken = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\x1b\[([0-?]*)[ -/]*([@-~])|\x1b\][^\a\x1b]*(?:\a|\x1b\\)|(?s:.)`)
})

// displayed applies the backspaces, erasures and moves to the left in a line. It removes all other control sequences.
func displayed(line string) string {
	var cells []string
	cursor := 0
	for _, m := range terminalToken().FindAllStringSubmatch(line, -1) {
		n, _ := strconv.ParseUint(m[1], 10, 16) // an absent parameter is 0
		switch token, action := m[0], m[2]; {
		case token == "\b":
			cursor = max(0, cursor-1)
		case action == "D":
			cursor = max(0, cursor-max(1, int(n)))
		case action == "G":
			cursor = min(len(cells), max(0, int(n)-1))
		case action == "K" && n == 0:
			cells = cells[:cursor]
		case action == "K" && n == 1:
			cells = cells[cursor:]
			cursor = 0
		case action == "K":
			cells = nil
			cursor = 0
		case len(token) > 1 && token[0] == '\x1b':
		case cursor < len(cells):
			cells[cursor] = token
			cursor++
		default:
			cells = append(cells, token)
			cursor++
		}
	}
	return strings.Join(cells, "")
}
