package transfer

import (
	"context"
	"io"
	"log"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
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
		wantSendError(t, <-result, Unknown, CodeCanceled)
		waitForKept(t, in, o.Key)
		if _, published := in.file("a"); published {
			t.Error("it is published")
		}
	}
}
