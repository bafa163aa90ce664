package manager

import (
	"bytes"
	"io"
	"strings"
	"sync"
	"time"
)

const (
	bothStreams    = "log"     // beside "stdout" and "stderr", as in the paths of the API
	maxLogBytes    = 256 << 10 // of the last lines of a process
	maxLineBytes   = 16 << 10  // a longer line becomes several
	maxQueuedLines = 10_000    // lines for a slow Output
)

// colors are of the names in the merged log, as parameters of an ANSI sequence.
var colors = []string{"36", "33", "32", "35", "34", "31", "96", "93", "92", "95", "94", "91"}

// processLog holds the last lines that one process printed, over all its runs.
type processLog struct {
	prefix string // in the merged log
	merged *merged

	mu    sync.Mutex
	lines []line
	first int           // number of lines that were before lines[0]
	run   int           // number of the first line of the latest run
	bytes int           // of lines
	more  chan struct{} // closed with the next line
}

type line struct{ stream, text string } // with its end

func (l *processLog) add(stream, text string) {
	l.merged.add(l.prefix + text)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, line{stream, text})
	for l.bytes += len(text); l.bytes > maxLogBytes; l.first++ {
		l.bytes -= len(l.lines[0].text)
		l.lines = l.lines[1:]
	}
	close(l.more)
	l.more = make(chan struct{})
}

// beginRun marks the next line as the first line of a new run.
func (l *processLog) beginRun() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.run = l.first + len(l.lines)
}

// lastRun returns the retained lines of the latest run.
func (l *processLog) lastRun() string {
	l.mu.Lock()
	run := l.run
	l.mu.Unlock()
	text, _, _ := l.since(run, bothStreams)
	return text
}

// since returns the lines of a stream from the one of a number on, as far as they
// are still there, the number to go on from, and a channel that closes with the
// next line.
func (l *processLog) since(number int, stream string) (text string, next int, more <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var b strings.Builder
	for _, line := range l.lines[max(0, number-l.first):] {
		if stream == bothStreams || stream == line.stream {
			b.WriteString(line.text)
		}
	}
	return b.String(), l.first + len(l.lines), l.more
}

// lineWriter cuts what one run prints to a stream into lines.
type lineWriter struct {
	log    *processLog
	stream string
	rest   []byte // the beginning of a line
}

// Write takes the next bytes, of any number of lines. It never fails.
func (w *lineWriter) Write(b []byte) (int, error) {
	w.rest = append(w.rest, b...)
	for {
		text, after, whole := bytes.Cut(w.rest, []byte("\n"))
		if !whole && len(text) < maxLineBytes {
			return len(b), nil
		}
		w.log.add(w.stream, string(text)+"\n")
		w.rest = after
	}
}

// flush adds a last line that has no end.
func (w *lineWriter) flush() {
	if len(w.rest) > 0 {
		w.log.add(w.stream, string(w.rest)+"\n")
	}
}

// merged writes the lines of all processes to one Output.
type merged struct {
	lines chan string
	done  chan struct{} // closed when all are written
}

func newMerged(out io.Writer) *merged {
	m := &merged{lines: make(chan string, maxQueuedLines), done: make(chan struct{})}
	go func() { // close waits for it
		defer close(m.done)
		for line := range m.lines {
			if out != nil {
				_, _ = io.WriteString(out, line) // may be closed, which is no reason to stop the processes
			}
		}
	}()
	return m
}

// add never makes a process wait.
func (m *merged) add(line string) {
	select {
	case m.lines <- line:
	default:
	}
}

// close waits until all is written, or out has had its time for it. Nothing may be
// added any more.
func (m *merged) close() {
	close(m.lines)
	select {
	case <-m.done:
	case <-time.After(flushTimeout):
	}
}
