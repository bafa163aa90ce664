package compress

import (
	"bytes"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var discard = slog.New(slog.DiscardHandler)

func near() bool { return false }

func TestWhichLinksAreCompressed(t *testing.T) {
	const lan, lte = false, true
	for name, c := range map[string]struct {
		mode       Mode
		distant    bool
		slow, want bool
	}{
		"LAN":                   {Auto, lan, false, false},
		"zero mode on a LAN":    {"", lan, false, false},
		"distant":               {Auto, lte, false, true},
		"near but slow":         {Auto, lan, true, true},
		"never":                 {Never, lte, true, false},
		"always":                {Always, lan, false, true},
		"low rate":              {Auto.WithRate(100_000), lan, false, true},
		"high rate":             {Auto.WithRate(100_000_000), lan, false, false},
		"no rate":               {Auto.WithRate(0), lan, false, false},
		"never with a low rate": {Never.WithRate(100_000), lan, false, false},
	} {
		p := NewPeer(c.mode, func() bool { return c.distant }, discard)
		if c.slow {
			p.RecordSlow()
		}
		if _, got := Unwrap(p.Wrap(nil)); got != c.want {
			t.Errorf("%s: compressed is %v, want %v", name, got, c.want)
		}
	}
}

func TestDeclinesPauseCompressionForLongerEachTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		p := NewPeer(Always, near, slog.New(slog.NewTextHandler(&log, nil)))
		wantPause := func(least, most time.Duration) {
			t.Helper()
			p.recordDeclined("test")
			p.recordDeclined("test") // a concurrent connection
			<-time.After(least)
			before := p.Wanted()
			<-time.After(most - least)
			if before || !p.Wanted() {
				t.Fatalf("the pause did not last between %v and %v", least, most)
			}
		}
		for _, minutes := range []time.Duration{18, 35, 69, 137, 274, 360, 360} {
			wantPause(minutes*time.Minute*2/3, minutes*time.Minute)
		}
		if n := strings.Count(log.String(), "\n"); n != 1 {
			t.Errorf("logged %d lines, want 1", n)
		}
		p.recordAccepted()
		wantPause(12*time.Minute, 18*time.Minute)
	})
}

// delayedReader waits before each read.
type delayedReader struct {
	io.Reader
	delay time.Duration
}

func (r delayedReader) Read(p []byte) (int, error) {
	<-time.After(r.delay)
	return r.Reader.Read(p)
}

func TestMeterCountsOnlyTheWaitForTheSender(t *testing.T) {
	for name, c := range map[string]struct {
		link, disk time.Duration // per 32 KiB
		want       bool
	}{
		"slow link":            {link: 100 * time.Millisecond, want: true},
		"fast link":            {link: 10 * time.Millisecond},
		"fast link, slow disk": {link: time.Millisecond, disk: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := Meter{Body: delayedReader{bytes.NewReader(make([]byte, 4<<20)), c.link}}
			_, _ = io.Copy(struct{ io.Writer }{io.Discard}, delayedReader{&m, c.disk})
			if m.Slow() != c.want {
				t.Errorf("%s: Slow is %v", name, m.Slow())
			}
		})
	}
}
