package manager

import (
	"io"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestLogSpansRestarts(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "say", "one\nno end")}})
	eventuallyPrints(t, m, "a", "one\n")
	mustChange(t, m, Restart, "a")
	nodetest.Eventually(t, "output of both runs", func() (bool, string) { return m.Log("a") == "one\nno end\none\n", m.Log("a") })
	if got := m.LastRunLog("a"); got != "one\n" {
		t.Errorf("LastRunLog = %q, want only the second run", got)
	}
}

func TestLogOfAFloodIsBounded(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "flood")}})
	got := eventuallyPrints(t, m, "a", "ready\n")
	if len(got) > maxLogBytes || len(got) < maxLogBytes-100 || !strings.HasPrefix(got, "line ") || !strings.HasSuffix(got, "line 39999 of a flood\nready\n") {
		t.Errorf("%d bytes, from %.20q to %q", len(got), got, got[len(got)-40:])
	}
}

func TestUnterminatedLineIsBounded(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "say", strings.Repeat("x", 3*maxLineBytes))}})
	eventuallyPrints(t, m, "a", "x\n") // it is still running
}

func TestMergedLogHasNamesBeforeWholeLines(t *testing.T) {
	var out buffer
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "flood"), spec("long", "flood"), spec("say", "say", "one\nno end")}, Output: &out})
	eventuallyPrints(t, m, "say", "one\n")
	eventuallyPrints(t, m, "a", "ready\n")
	eventuallyPrints(t, m, "long", "ready\n")
	m.Close()
	text := out.String()
	for line := range strings.Lines(text) {
		rest, fromA := strings.CutPrefix(line, "a    | ")
		rest, fromLong := strings.CutPrefix(rest, "long | ")
		whole := rest == "ready\n" || strings.HasPrefix(rest, "line ") && strings.HasSuffix(rest, " of a flood\n")
		if (!fromA && !fromLong || !whole) && line != "say  | one\n" && line != "say  | no end\n" {
			t.Fatalf("%q is not a complete line from one process", line)
		}
	}
	if !strings.Contains(text, "a    | line ") || !strings.Contains(text, "long | line ") {
		t.Errorf("a process is missing in %d bytes", len(text))
	}
}

func TestMergedLogHasColors(t *testing.T) {
	var out buffer
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "say", "one\n"), spec("b", "say", "two\n")}, Output: &out, Color: true})
	eventuallyPrints(t, m, "a", "one")
	eventuallyPrints(t, m, "b", "two")
	m.Close()
	for _, want := range []string{"\x1b[36ma | \x1b[0mone\n", "\x1b[33mb | \x1b[0mtwo\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q lacks %q", out.String(), want)
		}
	}
}

// A paused terminal or an unread pipe blocks neither the processes nor Close.
func TestBlockedOutputDoesNotBlockProcesses(t *testing.T) {
	reader, blocked := io.Pipe()
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "flood")}, Output: blocked})
	eventuallyPrints(t, m, "a", "ready")
	m.Close()
	mustDo(t, reader.Close()) // unblocks the pending write with an error
	<-m.merged.done
}
