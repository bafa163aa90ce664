package membership

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

// drain writes the queued records.
func (q *logQueue) drain() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	q.writeLoop(ctx)
}

func TestLibraryLinesAreLoggedAtDebugLevel(t *testing.T) {
	for in, want := range map[string]string{
		"[WARN] memberlist: Refuting a suspect message": "Refuting a suspect message",
		"[ERR] memberlist: Push/Pull with a failed: x":  "Push/Pull with a failed: x",
		"Err: Could not set the deadline: x":            "Err: Could not set the deadline: x",
		"[":                                             "[",
		"":                                              "",
	} {
		var out bytes.Buffer
		heard := "nothing"
		b := newLogQueue(slog.New(slog.NewTextHandler(&out, nil)))
		b.onLibraryLine = func(text string) { heard = text }
		b.library().Print(in)
		if b.drain(); heard != want || out.Len() > 0 {
			t.Errorf("%q: callback got %q, log got %q", in, heard, &out)
		}
	}
}

// An attribute named like one of slog's own would break tools that read the log by attribute name.
func TestAttributesDoNotCollideWithSlog(t *testing.T) {
	var out bytes.Buffer
	b := newLogQueue(slog.New(slog.NewJSONHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
	b.library().Printf("[WARN] memberlist: time=1 level=2 msg=3 source=4")
	b.add(slog.LevelInfo, "member is alive", memberAttrs(Member{Meta: fullMeta()})...)
	b.drain()
	for text := range strings.SplitSeq(strings.TrimSpace(out.String()), "\n") {
		var line map[string]any
		if err := json.Unmarshal([]byte(text), &line); err != nil {
			t.Fatal(err)
		}
		for _, key := range []string{"time", "level", "msg", "source"} {
			if n := strings.Count(text, `"`+key+`":`); n > 1 {
				t.Errorf("%q %d times in %s", key, n, text)
			}
		}
	}
}

// memberlist logs while it holds its locks, so a blocked logger must not block it.
func TestBlockedLoggerDoesNotBlockGossip(t *testing.T) {
	var out bytes.Buffer
	b := newLogQueue(slog.New(slog.NewTextHandler(&out, nil)))
	for i := range maxLines + 10 {
		b.add(slog.LevelInfo, "member is alive", slog.Int("i", i)) // the queue is not being drained
	}
	b.drain()
	if n := strings.Count(out.String(), "member is alive"); n != maxLines {
		t.Errorf("%d lines were written, want maxLines", n)
	}
}

func TestLongLineIsTruncated(t *testing.T) {
	var out bytes.Buffer
	b := newLogQueue(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})))
	b.library().Printf("[WARN] memberlist: %s", strings.Repeat("x", 10*maxLine))
	b.drain()
	if out.Len() < maxLine || out.Len() > maxLine+200 {
		t.Errorf("the line has %d bytes", out.Len())
	}
}

func TestLibraryErrorsBecomeOneLine(t *testing.T) {
	err := fmt.Errorf("1 error occurred:\n\t* failed to join a: refused\n\n\n2 errors occurred:\n\t* b\n\t* c\n")
	if got := errorLine(err); got != "failed to join a: refused; b; c" {
		t.Errorf("got %q", got)
	}
	err = fmt.Errorf("failed to join [::1]:1: dial tcp [::1]:1: connect: connection refused")
	if got, want := errorLine(err), "failed to join [::1]:1: connection refused"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := errorLine(fmt.Errorf("%s", strings.Repeat("ü", 1000))); len(got) > 410 {
		t.Errorf("the line has %d bytes", len(got))
	}
}
