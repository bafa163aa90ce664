package console

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

const (
	drawEvery  = 100 * time.Millisecond // on a terminal
	printEvery = 5 * time.Second        // in other output, such as a log
)

// Line is a progress line. It is safe for concurrent use. It runs no goroutine and draws only when
// its methods are called.
type Line struct {
	mu       sync.Mutex // guards the fields below and the output
	w        io.Writer
	terminal bool
	width    int       // of the terminal, in columns
	drawn    int       // runes of the line that is on the screen
	last     time.Time // when it was drawn or printed
}

// NewLine returns a Line that writes to w. The first Show draws immediately on a terminal. Other
// output gets its first line after a few seconds.
func NewLine(w io.Writer) *Line {
	l := &Line{w: w}
	l.width, l.terminal = Width(w)
	if !l.terminal {
		l.last = time.Now()
	}
	return l
}

// Show replaces the line's text, unless it was updated too recently. On a terminal the text follows
// a progress bar whose filled fraction is the argument share, from 0 to 1. A negative value omits
// the bar.
func (l *Line) Show(share float64, text func() string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	every := printEvery
	if l.terminal {
		every = drawEvery
	}
	if time.Since(l.last) < every {
		return
	}
	l.last = time.Now()
	if !l.terminal {
		fmt.Fprintln(l.w, text())
		return
	}
	runes := []rune(l.bar(share) + text())
	runes = runes[:min(len(runes), max(l.width-1, 0))]
	fmt.Fprint(Raw(l.w), "\r")
	fmt.Fprint(l.w, string(runes)+strings.Repeat(" ", max(l.drawn-len(runes), 0)))
	l.drawn = max(l.drawn, len(runes))
}

// bar returns a progress bar that is a quarter of the line wide.
func (l *Line) bar(share float64) string {
	if share < 0 {
		return ""
	}
	cells := max(l.width/4, 10)
	return fmt.Sprintf("[%-*.*s] ", cells, cells, strings.Repeat("=", int(float64(cells)*min(share, 1)))+">")
}

// Above prints a permanent line of text to w, which may be another stream of the same terminal. The
// next Show redraws the progress line below it.
func (l *Line) Above(w io.Writer, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.eraseLocked()
	fmt.Fprintln(w, text)
	if l.terminal {
		l.last = time.Time{}
	}
}

// Erase removes the line from the terminal.
func (l *Line) Erase() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.eraseLocked()
}

func (l *Line) eraseLocked() {
	if l.drawn > 0 {
		fmt.Fprint(Raw(l.w), "\r"+strings.Repeat(" ", l.drawn)+"\r")
		l.drawn = 0
	}
}
