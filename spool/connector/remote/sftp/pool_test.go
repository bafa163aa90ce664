package sftp

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

type countedConn struct {
	net.Conn
	open *atomic.Int32
}

func (c countedConn) Close() error {
	c.open.Add(-1)
	return nil
}

func TestPoolLogsOutWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logins, open atomic.Int32
		p := &pool{dial: func(context.Context) (*conn, error) {
			logins.Add(1)
			open.Add(1)
			return &conn{tcp: countedConn{open: &open}}, nil
		}}
		get := func() *conn {
			c, err := p.get(t.Context())
			must(t, err)
			return c
		}
		want := func(wantLogins, wantOpen int32) {
			t.Helper()
			if synctest.Wait(); logins.Load() != wantLogins || open.Load() != wantOpen {
				t.Fatalf("%d logins and %d connections, want %d and %d", logins.Load(), open.Load(), wantLogins, wantOpen)
			}
		}
		for _, c := range []*conn{get(), get(), get()} {
			p.put(c, true)
		}
		for range 60 { // frequent rounds keep one connection
			time.Sleep(time.Second)
			p.put(get(), true)
		}
		want(3, 1)
		busy := get()
		time.Sleep(time.Hour)
		want(3, 1)
		p.put(busy, true)
		time.Sleep(maxIdle)
		want(3, 0)
	})
}

// The server refuses a second login as if the credentials were wrong.
func TestPoolLogsInAgainAfterALimitAndALogout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var open atomic.Int32
		p := &pool{dial: func(context.Context) (*conn, error) {
			if !open.CompareAndSwap(0, 1) {
				return nil, &remote.Failure{Cause: remote.Credentials, CredentialsChanged: func() bool { return false }}
			}
			return &conn{tcp: countedConn{open: &open}}, nil
		}}
		for range 2 {
			for range 3 {
				go func() {
					c, err := p.get(t.Context())
					if err != nil {
						t.Error(err)
						return
					}
					time.Sleep(time.Second)
					p.put(c, true)
				}()
			}
			time.Sleep(time.Hour)
		}
	})
}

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
