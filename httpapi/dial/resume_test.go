package dial

import (
	"errors"
	"io"
	"net"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// miscountingConn reports too few bytes for a write that has timed out, as a socket on Windows can.
type miscountingConn struct{ net.Conn }

func (c miscountingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		n /= 2
	}
	return n, err
}

// readSlowly reads 2,000 bytes a second, and then sends the total.
func readSlowly(conn net.Conn) <-chan int64 {
	result := make(chan int64, 1)
	go func() {
		for total := int64(0); ; <-time.After(time.Second) {
			n, err := io.CopyN(io.Discard, conn, 2000)
			total += n
			if err != nil {
				result <- total
				return
			}
		}
	}()
	return result
}

func TestOnlyASocketOnWindowsCannotResumeAWrite(t *testing.T) {
	if canResumeWrite(&net.TCPConn{}) == (runtime.GOOS == "windows") || !canResumeWrite(miscountingConn{}) {
		t.Error("the wrong connections resume a write")
	}
}

func TestSlowWriteOnWindowsRepeatsNothing(t *testing.T) {
	for _, roundTrip := range []time.Duration{time.Millisecond, 100 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c, far := piped(t, new(paths), roundTrip)
			c.Conn = miscountingConn{c.Conn}
			c.canResume = false
			received := readSlowly(far)
			n, err := c.Write(make([]byte, 100_000))
			err = errors.Join(err, c.Close())
			if got := <-received; err != nil || n != 100_000 || got != 100_000 {
				t.Errorf("round trip %v: wrote %d bytes, and %d arrived: %v", roundTrip, n, got, err)
			}
		})
	}
}

func TestStalledWriteOnWindowsEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := piped(t, new(paths), time.Millisecond)
		c.canResume = false
		start := time.Now()
		if _, err := c.Write([]byte("x")); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != testStall {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}

func TestServerOnWindowsDoesNotResumeAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := acceptedPipe(t)
		server.canResume = false
		received := readSlowly(client)
		_ = server.SetWriteDeadline(time.Now().Add(time.Second))
		if _, err := server.Write(make([]byte, 100_000)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
		_ = server.Close()
		<-received
	})
}
