package sftp

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

var packet = []byte{0, 0, 0, 3, 1, 2, 3}

func TestPacketsAreCountedWhereverTheStreamIsSplit(t *testing.T) {
	for size := 1; size <= 3*len(packet); size++ {
		var c packetCounter
		var begun, ended int
		for p := range slices.Chunk(bytes.Repeat(packet, 3), size) {
			b, e := c.add(p)
			begun, ended = begun+b, ended+e
		}
		if begun != 3 || ended != 3 {
			t.Errorf("pieces of %d bytes: %d packets begin and %d end", size, begun, ended)
		}
	}
}

type discarder struct{ io.WriteCloser }

func (discarder) Write(p []byte) (int, error) { return len(p), nil }

func TestWatchdogEndsOnlyASessionWithoutProgress(t *testing.T) {
	const timeout, never = defaultProgressTimeout, 100 * time.Hour
	for name, c := range map[string]struct {
		ping, perByte time.Duration
		firesAfter    time.Duration // 0 if it must not fire
	}{
		"hung":                   {0, never, timeout},
		"hung without a pong":    {never, never, (1 + pingPatience) * timeout},
		"slow server":            {0, timeout - time.Second, 0},
		"slow link":              {2 * timeout, 2 * timeout, 0},
		"hung behind a slow one": {timeout, never, 2 * timeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			closed, aborted := make(chan struct{}), make(chan struct{})
			defer close(closed)
			wait := func(d time.Duration, end chan struct{}) bool {
				select {
				case <-time.After(d):
					return true
				case <-end:
					return false
				}
			}
			w := newWatchdog(timeout, func() { wait(c.ping, closed) }, func() { close(aborted) })
			go w.watchLoop(closed)
			time.Sleep(time.Hour + time.Second) // an idle session is not hung
			began, responses := time.Now(), &responseReader{Reader: bytes.NewReader(packet), watchdog: w}
			_, err := (&requestWriter{WriteCloser: discarder{}, watchdog: w}).Write(packet)
			must(t, err)
			for i := 0; i < len(packet) && wait(c.perByte, aborted); i++ {
				_, err := responses.Read(make([]byte, 1))
				must(t, err)
			}
			var firedAfter time.Duration
			if !wait(time.Hour, aborted) {
				firedAfter = time.Since(began)
			}
			if firedAfter != c.firesAfter {
				t.Errorf("%s: fired after %s, want %s", name, firedAfter, c.firesAfter)
			}
		})
	}
}
