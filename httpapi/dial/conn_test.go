package dial

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

const testStall = 5 * time.Second

// piped returns a connection without kernel support whose handshake took roundTrip, and its far end.
func piped(t *testing.T, p *paths, roundTrip time.Duration) (*Conn, net.Conn) {
	near, far := net.Pipe()
	c := newConn(near, "peer:1", roundTrip, testStall, p)
	t.Cleanup(func() { _, _ = c.Close(), far.Close() })
	return c, far
}

func TestStallTimeoutGrowsWithTheRoundTrip(t *testing.T) {
	t.Parallel()
	for roundTrip, want := range map[time.Duration]time.Duration{
		time.Millisecond:      testStall,
		60 * time.Millisecond: testStall + 60*time.Millisecond,
		2 * time.Second:       24 * time.Second,
		time.Minute:           maxPatience,
	} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := piped(t, new(paths), roundTrip)
			start := time.Now()
			_, err := c.Write([]byte("x"))
			if took := time.Since(start); !errors.Is(err, os.ErrDeadlineExceeded) || took != want || !c.Stalled() {
				t.Errorf("round trip %v: got %v after %v, want a timeout after %v", roundTrip, err, took, want)
			}
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("a read after the stall got %v, want the timeout", err)
			}
		})
	}
}

func TestLongWriteTimesOutAfterItsLastProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, far := piped(t, new(paths), time.Millisecond)
		lastRead := make(chan time.Time, 1)
		go func() {
			for range 30 {
				<-time.After(testStall * 3 / 4)
				_, _ = io.CopyN(io.Discard, far, 1000)
			}
			lastRead <- time.Now()
		}()
		n, err := c.ReadFrom(io.LimitReader(zeros{}, 1<<20))
		if after := time.Since(<-lastRead); n != 30_000 || !errors.Is(err, os.ErrDeadlineExceeded) || after < testStall || after > testStall*11/10 {
			t.Errorf("wrote %d bytes and failed %v after the last read with %v; want 30000 bytes and one stall timeout", n, after, err)
		}
	})
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

func TestStallRetiresSilentConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := new(paths)
		stalled, _ := piped(t, p, time.Millisecond)
		silent, _ := piped(t, p, time.Millisecond)
		live, peer := piped(t, p, time.Millisecond)
		<-time.After(time.Minute)
		go func() {
			<-time.After(time.Second)
			go func() { _, _ = peer.Write([]byte("x")) }()
			_, _ = live.Read(make([]byte, 1))
		}()
		_, _ = stalled.Write([]byte("x"))
		later, _ := piped(t, p, time.Millisecond)
		if !silent.retired() || live.retired() || later.retired() {
			t.Errorf("retired: silent %v, live %v, later %v; want only the silent connection", silent.retired(), live.retired(), later.retired())
		}
	})
}

// Without kernel support, a write that has returned may still be in the socket buffer.
func TestUnobservedDataGetsTimeToArrive(t *testing.T) {
	t.Parallel()
	for roundTrip, want := range map[time.Duration]time.Duration{
		time.Millisecond:      time.Second,
		50 * time.Millisecond: 31*time.Second + 50*time.Millisecond,
	} {
		synctest.Test(t, func(t *testing.T) {
			c, far := piped(t, new(paths), roundTrip)
			go func() { _, _ = io.Copy(io.Discard, far) }()
			_, err := c.Write(make([]byte, 30*assumedRate))
			if got := c.Remaining(time.Second, time.Now()); err != nil || got.Round(time.Millisecond) != want {
				t.Errorf("round trip %v: %v remaining, %v; want %v", roundTrip, got, err, want)
			}
		})
	}
}
