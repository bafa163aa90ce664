package transfer

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/compress"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// serveCompressed is serveFunc for a server that accepts compressed connections.
func serveCompressed(t *testing.T, h http.Handler) link.Endpoint {
	srv := simnet.NewServer(t, h)
	srv.Listener = compress.NewListener(srv.Listener, compress.DefaultLimit, slog.New(slog.DiscardHandler))
	srv.Start()
	return link.Endpoint{Address: srv.Listener.Addr().String()}
}

// wiretap records what a client writes in place of TLS.
type wiretap struct {
	mu   sync.Mutex
	sent []byte
}

type tappedConn struct {
	net.Conn
	tap *wiretap
}

func (w *wiretap) secure(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
	conn, err := dial(ctx, address)
	return tappedConn{conn, w}, err
}

func (c tappedConn) Write(p []byte) (int, error) {
	c.tap.mu.Lock()
	c.tap.sent = append(c.tap.sent, p...)
	c.tap.mu.Unlock()
	return c.Conn.Write(p)
}

// The token would compress well, so it can appear verbatim only if it bypasses the compressor.
func TestTokenIsNotCompressedButCheckedForEveryRequest(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		token, tap := strings.Repeat("secret", 50), new(wiretap)
		collector, checks := newTestCollector(newFakeInbox(t)), make(chan string, 10)
		collector.cfg.Authorize = func(r *http.Request, _ httpapi.Right, _ string) error {
			checks <- r.Header.Get("Authorization")
			return nil
		}
		to := serveCompressed(t, collector)
		c := newClientWith(t, ClientConfig{Compress: compress.Always, Access: httpapi.Access{Secure: tap.secure, Token: func(string) string { return token }}})
		offers := slices.Concat(numberedOffers(1, 10), []link.Offer{offerOf(strings.Repeat("é", 120), make([]byte, 1<<20))})
		for _, o := range offers {
			if _, err := c.Put(t.Context(), to, o); err != nil {
				t.Fatal(err)
			}
			if got := <-checks; got != "Bearer "+token {
				t.Errorf("%s arrived with the token %q", o.Name, got)
			}
		}
		tap.mu.Lock()
		defer tap.mu.Unlock()
		tokens, connections := bytes.Count(tap.sent, []byte(token)), bytes.Count(tap.sent, []byte("RELAY-COMPRESS"))
		if tokens != connections || tokens == 0 || len(tap.sent) > 10_000 {
			t.Errorf("the token was sent %d times on %d connections, in %d bytes", tokens, connections, len(tap.sent))
		}
	})
}

func TestLoopbackIsNotCompressed(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const size = 1 << 20
		c, to := newTestClient(t), serveCompressed(t, newTestCollector(newFakeInbox(t)))
		if _, err := c.Put(t.Context(), to, offerOf("zeros", make([]byte, size))); err != nil || c.WireBytes(to.Address) < size {
			t.Errorf("sent %d bytes for a file of %d: %v", c.WireBytes(to.Address), size, err)
		}
	})
}

func TestCollectorLimitsApplyToCompressedBodies(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.limit = 1 << 20
		c := newClientWith(t, ClientConfig{Compress: compress.Always})
		_, err := c.Put(t.Context(), serveCompressed(t, newTestCollector(in)), offerOf("zeros", make([]byte, 2<<20)))
		wantLinkError(t, err, link.Permanent, "too-large")
	})
}

// A declined connection carried the file, but the server did not process it.
func TestDeclinedCompressionLeavesNoDoubt(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.begin = func(spool.Arrival) error { return spool.ErrFull }
		c := newClientWith(t, ClientConfig{Compress: compress.Always})
		_, err := c.Put(t.Context(), serveFunc(t, newTestCollector(in).ServeHTTP), offerOf("a", []byte("a")))
		wantLinkError(t, err, link.Refused, "full")
	})
}

// pacedBody is a link.PacedBody that records its longest read.
type pacedBody struct {
	io.ReaderAt
	longest *atomic.Int64
}

func (pacedBody) MaxRead() int { return 4 << 10 }

func (b pacedBody) ReadAt(p []byte, offset int64) (int, error) {
	b.longest.Store(max(b.longest.Load(), int64(len(p))))
	return b.ReaderAt.ReadAt(p, offset)
}

// Under a low rate, filling a large buffer takes so long that the collector sees a stalled sender.
func TestRateLimitedBatchIsReadInShortPieces(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		c, to := newTestClient(t), serveCompressed(t, newTestCollector(newFakeInbox(t)))
		all := numberedOffers(4, expectAbove)
		for i, format := range []string{"multipart", "compact"} {
			offers, body := all[2*i:2*i+2], pacedBody{longest: new(atomic.Int64)}
			for j := range offers {
				body.ReaderAt = offers[j].Body
				offers[j].Body = body
			}
			if _, err := c.PutBatch(t.Context(), to, offers); err != nil || body.longest.Load() > int64(body.MaxRead()) {
				t.Errorf("%s: read %d bytes at once, want at most %d: %v", format, body.longest.Load(), body.MaxRead(), err)
			}
		}
	})
}
