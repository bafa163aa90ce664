package command

import (
	"strings"
	"testing"
)

func TestCurrentLine(t *testing.T) {
	long := strings.Repeat("x", 4*KeptBytes)
	for output, want := range map[string]string{
		"":                           "",
		"a\nb":                       "b",
		"banner\nframe=1\rframe=2\r": "frame=2",
		"a\r\nb\r\n\r\n  \n":         "b",
		"done: 10%\b\b\b55%":         "done: 55%",
		"a long line\r\x1b[Kshort":   "short",
		"\x1b[32mgreen\x1b[0m":       "green",
		"caf\xe9\n":                  "caf?",
		long + "\nend\n":             "end",
		long[:KeptBytes-2] + "\nend": "end",
		"a\n" + long:                 long[:maxLastLineBytes],
	} {
		var log Log
		log.add([]byte(output), false)
		if got := log.CurrentLine(); got != want {
			t.Errorf("after %d bytes: got %q, want %q", len(output), got, want)
		}
	}
}
