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

// acceptedPipe returns the server's end of a connection from a distant client, and the client's end.
func acceptedPipe(t *testing.T) (*ServerConn, net.Conn) {
	server, client := net.Pipe()
	t.Cleanup(func() { _, _ = server.Close(), client.Close() })
	return Accepted(server), client
}

func TestReadDeadlineCountsFromTheLastProgress(t *testing.T) {
	t.Parallel()
	const timeout, pause = 5 * time.Second, 7 * time.Second
	for piece, want := range map[int]time.Duration{
		1:           timeout + minGrace,
		MinProgress: 10*pause + timeout + minGrace,
	} {
		synctest.Test(t, func(t *testing.T) {
			server, client := acceptedPipe(t)
			go func() {
				for range 10 {
					select {
					case <-time.After(pause):
						_, _ = client.Write(make([]byte, piece))
					case <-t.Context().Done():
					}
				}
			}()
			start := time.Now()
			_ = server.SetReadDeadline(start.Add(timeout))
			_, err := io.Copy(io.Discard, server)
			if took := time.Since(start); !errors.Is(err, os.ErrDeadlineExceeded) || took != want {
				t.Errorf("pieces of %d bytes: got %v after %v, want a timeout after %v", piece, err, took, want)
			}
		})
	}
}

// net/http ends its background read in this way.
func TestOldDeadlineInterruptsARead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, client := acceptedPipe(t)
		_ = server.SetReadDeadline(time.Now().Add(time.Hour))
		go func() {
			_, _ = client.Write(make([]byte, MinProgress))
			_ = server.SetReadDeadline(time.Unix(1, 0))
		}()
		start := time.Now()
		if _, err := io.Copy(io.Discard, server); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) > 0 {
			t.Errorf("got %v after %v, want a timeout at once", err, time.Since(start))
		}
	})
}

func TestWriteContinuesWhileTheClientReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, client := acceptedPipe(t)
		go func() {
			for range 30 {
				<-time.After(10 * time.Second)
				_, _ = io.CopyN(io.Discard, client, 1000)
			}
		}()
		_ = server.SetWriteDeadline(time.Now().Add(time.Second))
		if n, err := server.Write(make([]byte, 1<<20)); n != 30_000 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("wrote %d bytes, %v; want 30000 bytes and then a timeout", n, err)
		}
	})
}
