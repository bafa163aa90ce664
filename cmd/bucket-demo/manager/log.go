package manager

import (
	"bytes"
	"io"
	"strings"
	"sync"
	"time"
)

const (
	bothStreams    = "log"     // stream name for stdout and stderr together, as in the API paths
	maxLogBytes    = 256 << 10 // output retained per process
	maxLineBytes   = 16 << 10  // longer lines are split
	maxQueuedLines = 10_000    // lines queued for a slow Config.Output
)

// colors are the ANSI color codes for the names in the merged log.
var colors = []string{"36", "33", "32", "35", "34", "31", "96", "93", "92", "95", "94", "91"}

// processLog holds the most recent output of one process, across restarts.
type processLog struct {
	prefix string // in the merged log
	merged *merged

	mu    sync.Mutex
	lines []line
	first int           // number of lines discarded before lines[0]
	run   int           // number of the first line of the latest run
	bytes int           // total size of lines
	more  chan struct{} // closed when a line is added
}

type line struct{ stream, text string } // text includes the newline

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

// since returns the retained lines of a stream, starting at line number. It also returns the
// number for the next call, and a channel that is closed when a line is added.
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

// lineWriter splits one output stream of one run into lines.
type lineWriter struct {
	log    *processLog
	stream string
	rest   []byte // incomplete last line
}

// Write adds the complete lines in b to the log. It never fails.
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

// flush adds a final line that has no newline.
func (w *lineWriter) flush() {
	if len(w.rest) > 0 {
		w.log.add(w.stream, string(w.rest)+"\n")
	}
}

// merged writes the lines of all processes to one Output.
type merged struct {
	lines chan string
	done  chan struct{} // closed when all lines are written
}

func newMerged(out io.Writer) *merged {
	m := &merged{lines: make(chan string, maxQueuedLines), done: make(chan struct{})}
	go func() { // close waits for it
		defer close(m.done)
		for line := range m.lines {
			if out != nil {
				_, _ = io.WriteString(out, line) // a closed output must not stop the processes
			}
		}
	}()
	return m
}

// add queues a line without blocking. It drops the line if the queue is full.
func (m *merged) add(line string) {
	select {
	case m.lines <- line:
	default:
	}
}

// close waits up to flushTimeout for the queued lines to be written. add must not be called
// afterwards.
func (m *merged) close() {
	close(m.lines)
	select {
	case <-m.done:
	case <-time.After(flushTimeout):
	}
}
