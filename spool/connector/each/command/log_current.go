package command

import (
	"bytes"
	"slices"
	"strings"
)

// CurrentLine returns the latest line of either stream that is not blank, even if it is incomplete. A carriage return
// ends a line too, as in a progress display. Of a long line it returns the end, with the limit of [Log.LastLine].
func (l *Log) CurrentLine() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := l.last
	if l.omitted == 0 {
		text = slices.Concat(l.first, l.last)
	}
	text = bytes.TrimSpace(text)
	text = text[max(0, len(text)-maxLastLineBytes):]
	line := text[bytes.LastIndexAny(text, "\r\n")+1:]
	return strings.ToValidUTF8(string(bytes.TrimSpace(line)), "?")
}
