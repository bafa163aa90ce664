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
	printEvery = 5 * time.Second        // elsewhere: a line in a log
)

// Line shows how far something is. It is safe for concurrent use, and needs no
// goroutine: nothing is drawn but when something happens.
type Line struct {
	mu       sync.Mutex // guards what follows, and the writing
	w        io.Writer
	terminal bool
	width    int       // of the terminal, in columns
	drawn    int       // runes of the line that is on the screen
	last     time.Time // when it was drawn or printed
}

// NewLine returns a line on w. At first it is time for one on a terminal, and
// elsewhere only after some seconds.
func NewLine(w io.Writer) *Line {
	l := &Line{w: w}
	if l.width, l.terminal = Width(w); !l.terminal {
		l.last = time.Now()
	}
	return l
}

// Show puts a text in the place of the one before it, if it is time for one. On a
// terminal the text begins with a bar that is so full, from 0 to 1; none if share is negative.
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

// bar is "[======>      ] ", a quarter of the line wide.
func (l *Line) bar(share float64) string {
	if share < 0 {
		return ""
	}
	cells := max(l.width/4, 10)
	return fmt.Sprintf("[%-*.*s] ", cells, cells, strings.Repeat("=", int(float64(cells)*min(share, 1)))+">")
}

// Above prints a text that stays, to w, which may be another stream of the same
// terminal. The line comes back below it with the next Show.
func (l *Line) Above(w io.Writer, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.eraseLocked()
	fmt.Fprintln(w, text)
	if l.terminal {
		l.last = time.Time{}
	}
}

// Erase takes the line away.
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
