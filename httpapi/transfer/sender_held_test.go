package transfer

import (
	"context"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"
)

// heldPut sends a file whose end is held back, directly or through a proxy. It returns when the inbox has all bytes.
func heldPut(ctx context.Context, t *testing.T, o Offer, proxy bool) (*fakeInbox, <-chan error) {
	t.Helper()
	in, written, result := newFakeInbox(t), make(chan int, 1), make(chan error, 1)
	in.write = func(p []byte) error { written <- len(p); return nil }
	peer := Peer{Base: serveCollector(t, in, nil).url}
	if proxy {
		to, err := url.Parse(peer.Base)
		if err != nil {
			t.Fatal(err)
		}
		between := httputil.NewSingleHostReverseProxy(to)
		between.ErrorLog = log.New(io.Discard, "", 0)
		server := httptest.NewServer(between)
		t.Cleanup(server.Close)
		peer.Base = server.URL
	}
	s := newTestSender(t)
	go func() {
		_, err := s.Put(ctx, peer, o)
		result <- err
	}()
	select {
	case n := <-written:
		if int64(n) != o.Size {
			t.Fatalf("the inbox got %d of %d bytes at once", n, o.Size)
		}
	case err := <-result:
		t.Fatalf("the request ended before its release: %v", err)
	}
	return in, result
}

func TestHeldFileIsPublishedWhenItIsReleased(t *testing.T) {
	t.Parallel()
	for _, proxy := range []bool{false, true} {
		for _, size := range []int{1, expectAbove} {
			o, release := offerOf("a", bytesOf(size)), make(chan struct{})
			o.Release = release
			in, result := heldPut(t.Context(), t, o, proxy)
			close(release)
			if err := <-result; err != nil {
				t.Fatal(err)
			}
			if got, _ := in.file("a"); got != string(bytesOf(size)) {
				t.Errorf("%d bytes arrived as %d", size, len(got))
			}
		}
	}
}

func TestHeldFileThatIsNotReleasedIsNotPublished(t *testing.T) {
	t.Parallel()
	for _, proxy := range []bool{false, true} {
		o := offerOf("a", []byte("text"))
		o.Release = make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		in, result := heldPut(ctx, t, o, proxy)
		cancel()
		wantSendError(t, <-result, Refused, CodeCanceled)
		waitForKept(t, in, o.Key)
		if _, published := in.file("a"); published {
			t.Error("it is published")
		}
	}
}

// Before the release another collector may have the file at once; after it nobody knows.
func TestCollectorThatLeavesAHeldFile(t *testing.T) {
	t.Parallel()
	for _, outcome := range []Outcome{Refused, Unknown} {
		w := newWire(t, func(c *wireConn) {
			if outcome == Unknown {
				_ = c.readWhole()
			} else if r, err := c.readHead(); err == nil {
				_, _ = io.ReadFull(r.Body, make([]byte, 4))
			}
		})
		o, release := offerOf("a", []byte("text")), make(chan struct{})
		o.Release = release
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
			go func() {
				if outcome == Refused {
					awaitClosed(c.Conn)
				}
				close(release)
			}()
		}})
		_, err := newTestSender(t).Put(ctx, w.peer(), o)
		wantSendError(t, err, outcome, CodeCut)
	}
}

// awaitClosed returns when a connection was closed on this side.
func awaitClosed(c net.Conn) {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for c.SetReadDeadline(time.Time{}) == nil {
		<-tick.C
	}
}
