package console

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"
)

func fixedText(text string) func() string { return func() string { return text } }

func TestLineIsRedrawnInPlaceOnATerminal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out, term bytes.Buffer
		l := &Line{w: &term, terminal: true, width: 40}
		l.Show(0.5, fixedText("half"))
		l.Show(0.6, fixedText("too soon"))
		time.Sleep(drawEvery)
		l.Show(1, fixedText("all"))
		time.Sleep(drawEvery)
		l.Show(-1, fixedText("no bar"))
		if want := "\r[=====>    ] half\r[==========] all \rno bar" + strings.Repeat(" ", 11); term.String() != want {
			t.Errorf("drew %q\nwant %q", term.String(), want)
		}
		term.Reset()
		l.Above(&out, "stays")
		if want := "\r" + strings.Repeat(" ", 17) + "\r"; out.String() != "stays\n" || term.String() != want {
			t.Errorf("printed %q and drew %q", out.String(), term.String())
		}
		term.Reset()
		l.Show(-1, fixedText(strings.Repeat("ü", 50))) // drawn immediately, below the permanent line
		if n := utf8.RuneCountInString(strings.TrimPrefix(term.String(), "\r")); n != 39 {
			t.Errorf("%d runes on 40 columns: %q", n, term.String())
		}
	})
}

func TestLineIsPrintedPeriodicallyWithoutATerminal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		l := NewLine(&log)
		for range 12 {
			time.Sleep(time.Second)
			l.Show(0.5, func() string { return time.Now().UTC().Format("05") })
		}
		l.Erase()
		if want := "05\n10\n"; log.String() != want {
			t.Errorf("printed %q, want %q", log.String(), want)
		}
	})
}
