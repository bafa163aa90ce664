package dial

import (
	"bytes"
	"errors"
	"io"
	"net"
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

// A write may span many chunks. The timeout counts from the last complete chunk, so a peer cannot
// keep the connection open by reading a few bytes at a time.
func TestLongWriteTimesOutAfterItsLastCompleteChunk(t *testing.T) {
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
			t.Errorf("wrote %d bytes and failed %v after the last chunk with %v; want 3 chunks and one stall timeout", n, after, err)
		}
	})
}

func TestSlowPeerThatReadsEveryChunkDoesNotTimeOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		c := &stallConn{Conn: near, stall: 500 * time.Millisecond}
		received := make(chan int64, 1)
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
			received <- n
		}()
		n, err := c.ReadFrom(io.LimitReader(bytes.NewReader(make([]byte, 16*writeChunk)), 16*writeChunk))
		if got := <-received; err != nil || n != 16*writeChunk || got != n {
			t.Errorf("sent %d (%v), received %d, want %d", n, err, got, 16*writeChunk)
		}
		_ = near.Close()
		_ = far.Close()
	})
}
