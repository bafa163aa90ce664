package httpapi

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWritesHaveADeadline(t *testing.T) {
	t.Parallel()
	near, far := net.Pipe()
	defer func() { _ = far.Close() }()
	c := &stallConn{Conn: near, stall: 50 * time.Millisecond}
	n, err := c.Write(make([]byte, 3*writeChunk))
	if n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %d, %v, want nothing written before the deadline", n, err)
	}
}

// One write may be of many chunks. The stall counts from the last chunk that was taken, and
// a peer that only sips does not keep the connection.
func TestALongWriteIsCutOneStallAfterItsLastChunk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const stall = 5 * time.Second
		near, far := net.Pipe()
		var peer sync.WaitGroup
		var lastChunk time.Time
		peer.Go(func() {
			for range 3 {
				<-time.After(stall * 3 / 4)
				_, _ = io.CopyN(io.Discard, far, writeChunk)
				lastChunk = time.Now()
			}
			for err := error(nil); err == nil; _, err = io.CopyN(io.Discard, far, 1000) {
				<-time.After(time.Second)
			}
		})
		n, err := (&stallConn{Conn: near, stall: stall}).Write(make([]byte, 8*writeChunk))
		cut := time.Now()
		_ = near.Close()
		peer.Wait()
		if after := cut.Sub(lastChunk); n/writeChunk != 3 || !errors.Is(err, os.ErrDeadlineExceeded) || after < stall || after > stall*11/10 {
			t.Errorf("%d bytes, and %v after the last chunk: %v", n, after, err)
		}
	})
}

func TestWhoDoesNotProveHimselfIsGivenUp(t *testing.T) {
	t.Parallel()
	bounded := make(chan bool, 1)
	transport := NewTransport(DialConfig{Access: Access{Secure: func(ctx context.Context, _ string, _ Dial) (net.Conn, error) {
		_, ends := ctx.Deadline()
		bounded <- ends
		return nil, ErrPlainOnly
	}}})
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://127.0.0.1:1/", nil)
	if err != nil {
		t.Fatal(err)
	}
	if resp, err := transport.RoundTrip(req); !errors.Is(err, ErrPlainOnly) {
		t.Errorf("%v, %v", resp, err)
	}
	if !<-bounded {
		t.Error("a node that hangs holds the connection for ever")
	}
}

func TestPeerThatIsSlowButTakesEveryChunkIsNotCut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		c := &stallConn{Conn: near, stall: 500 * time.Millisecond}
		taken := make(chan int64, 1)
		go func() {
			tick := time.NewTicker(50 * time.Millisecond)
			defer tick.Stop()
			n := int64(0)
			for range 16 { // 0.8 s in all
				<-tick.C
				m, err := io.CopyN(io.Discard, far, writeChunk)
				n += m
				if err != nil {
					break
				}
			}
			taken <- n
		}()
		n, err := c.ReadFrom(io.LimitReader(zeros{}, 16*writeChunk))
		if got := <-taken; err != nil || n != 16*writeChunk || got != n {
			t.Errorf("sent %d (%v), taken %d, want %d", n, err, got, 16*writeChunk)
		}
		_ = near.Close()
		_ = far.Close()
	})
}
