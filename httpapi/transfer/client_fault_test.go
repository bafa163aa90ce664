package transfer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestOutcomeOfEveryResponse(t *testing.T) {
	t.Parallel()
	problem := func(err error) *httpapi.Problem { return httpapi.ProblemOf(err) }
	page := func(status int) *httpapi.Problem {
		return httpapi.ReadProblem(status, http.Header{}, []byte("<html>nginx</html>"))
	}
	cases := map[string]struct {
		p            *httpapi.Problem
		unsent, sent link.Outcome
	}{
		"bad name":        {problem(spool.ErrName), link.Permanent, link.Permanent},
		"digest mismatch": {problem(spool.ErrDigest), link.Transient, link.Transient},
		"digest conflict": {problem(spool.ErrDigestConflict), link.Permanent, link.Permanent},
		"name taken":      {problem(spool.ErrNameTaken), link.Permanent, link.Permanent},
		"too large":       {problem(httpapi.ErrTooLarge), link.Permanent, link.Permanent},
		"encoded body":    {problem(httpapi.ErrEncodedBody), link.Permanent, link.Permanent},
		"bad header":      {problem(httpapi.ErrBadHeader), link.Permanent, link.Permanent},
		"too many hops":   {problem(httpapi.ErrTooManyHops), link.Permanent, link.Permanent},
		"full":            {problem(spool.ErrFull), link.Refused, link.Refused},
		"busy":            {problem(httpapi.ErrBusy), link.Refused, link.Refused},
		"unavailable":     {problem(httpapi.ErrUnavailable), link.Refused, link.Refused},
		"under way":       {problem(spool.ErrInFlight), link.Unknown, link.Unknown},
		"wrong cluster":   {problem(httpapi.ErrWrongCluster), link.Refused, link.Refused},
		"io":              {problem(spool.ErrIO), link.Transient, link.Transient},
		"too slow":        {problem(httpapi.ErrTooSlow), link.Transient, link.Transient},
		"short body":      {problem(httpapi.ErrShort), link.Transient, link.Transient},
		"offset":          {problem(&spool.OffsetError{Have: 7}), link.Transient, link.Transient},
		"not found":       {problem(httpapi.ErrNotFound), link.Transient, link.Transient},
		"internal":        {problem(io.ErrClosedPipe), link.Refused, link.Unknown},
		"in doubt":        {problem(errors.Join(spool.ErrIO, spool.ErrInDoubt)), link.Unknown, link.Unknown},

		"page 101": {page(101), link.Transient, link.Transient}, "page 301": {page(301), link.Transient, link.Unknown},
		"page 304": {page(304), link.Transient, link.Unknown}, "page 307": {page(307), link.Transient, link.Unknown},
		"page 400": {page(400), link.Transient, link.Transient}, "page 401": {page(401), link.Transient, link.Transient},
		"page 403": {page(403), link.Transient, link.Transient}, "page 404": {page(404), link.Transient, link.Transient},
		"page 405": {page(405), link.Transient, link.Transient}, "page 409": {page(409), link.Unknown, link.Unknown},
		"page 413": {page(413), link.Permanent, link.Permanent}, "page 422": {page(422), link.Permanent, link.Permanent},
		"page 429": {page(429), link.Refused, link.Unknown}, "page 500": {page(500), link.Refused, link.Unknown},
		"page 501": {page(501), link.Transient, link.Transient}, "page 502": {page(502), link.Refused, link.Unknown},
		"page 503": {page(503), link.Refused, link.Unknown}, "page 504": {page(504), link.Refused, link.Unknown},
		"page 507": {page(507), link.Refused, link.Unknown}, "page 508": {page(508), link.Permanent, link.Unknown},
		"page 599": {page(599), link.Refused, link.Unknown}, "page 408": {page(408), link.Transient, link.Unknown},
		"page 499":         {page(499), link.Transient, link.Unknown},
		"a gateway's JSON": {httpapi.ReadProblem(503, http.Header{}, []byte(`{"code":"unavailable"}`)), link.Refused, link.Unknown},
	}
	for name, c := range cases {
		if got := outcomeOf(c.p, false); got != c.unsent {
			t.Errorf("%s, nothing sent: %v, want %v", name, got, c.unsent)
		}
		if got := outcomeOf(c.p, true); got != c.sent {
			t.Errorf("%s, sent: %v, want %v", name, got, c.sent)
		}
	}
}

func TestErrorResponsesOnTheWire(t *testing.T) {
	t.Parallel()
	full := mustJSON(t, httpapi.ProblemOf(spool.ErrFull))
	cases := map[string]struct {
		status  int
		header  map[string]string
		body    []byte
		outcome link.Outcome
		code    string
		retry   time.Duration
	}{
		"full":             {507, map[string]string{"Retry-After": "7"}, full, link.Refused, "full", 7 * time.Second},
		"page of a proxy":  {502, nil, []byte("<html>"), link.Unknown, "http", 0},
		"redirect":         {307, map[string]string{"Location": "http://127.0.0.1:1/"}, nil, link.Unknown, link.CodeRedirect, 0},
		"future date":      {503, map[string]string{"Retry-After": "Fri, 31 Dec 2199 23:59:59 GMT"}, nil, link.Unknown, "http", 0},
		"wait of a year":   {503, map[string]string{"Retry-After": "31536000"}, nil, link.Unknown, "http", time.Hour},
		"conflict":         {422, nil, mustJSON(t, httpapi.ProblemOf(spool.ErrDigestConflict)), link.Permanent, "digest-conflict", 0},
		"endless document": {500, nil, bytes.Repeat([]byte("x"), 1<<20), link.Unknown, "http", 0},
	}
	for name, c := range cases {
		simnet.Run(t, name, func(t *testing.T) {
			to := respondingWith(t, c.status, c.header, c.body)
			_, err := newTestClient(t).Put(t.Context(), to, offerOf("a", []byte("x")))
			e := mustLinkError(t, err, c.outcome, c.code)
			if e.Status != c.status || e.RetryAfter != c.retry || e.Detail == "" {
				t.Errorf("got %+v, want status %d, retry after %v and a detail", e, c.status, c.retry)
			}
		})
	}
}

func TestFullCollectorRejectsBeforeTheBody(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		to := serveFunc(t, func(w http.ResponseWriter, r *http.Request) { _ = httpapi.WriteProblem(w, r, spool.ErrFull) })
		reads := &countingReader{r: zeros{}}
		_, err := newTestClient(t).Put(t.Context(), to, link.Offer{Arrival: spool.Arrival{Key: testID, Name: "a", Size: 1 << 30, Digest: &spool.Digest{}}, Body: reads})
		wantLinkError(t, err, link.Refused, "full")
		if n := reads.n.Load(); n != 0 {
			t.Errorf("%d bytes of the body were sent", n)
		}
	})
}

func TestClosedPortIsRefused(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newRawServer(t, func(*rawConn) {})
		to := w.endpoint()
		w.close()
		for _, size := range []int{0, 10, 1 << 20} {
			_, err := newTestClient(t).Put(t.Context(), to, offerOf("a", bytesOf(size)))
			e := mustLinkError(t, err, link.Refused, link.CodeUnreachable)
			if want := "unreachable: " + syscall.ECONNREFUSED.Error() + " (" + to.Address + ")"; e.Error() != want {
				t.Errorf("got the text %q, want %q", e, want)
			}
		}
		_, err := newTestClient(t).Put(t.Context(), link.Endpoint{Address: "127.0.0.1:99999"}, offerOf("a", nil))
		wantLinkError(t, err, link.Refused, link.CodeUnreachable)
	})
}

func TestBrokenConnections(t *testing.T) {
	t.Parallel()
	big := offerOf("a", bytesOf(4<<20))
	small := offerOf("a", []byte("content"))
	halfReceipt := string(mustJSON(t, receiptOf(small))[:50])
	cases := map[string]struct {
		offer   link.Offer
		script  func(c *rawConn)
		outcome link.Outcome
		code    string
	}{
		"reset within the headers": {big, func(c *rawConn) {
			_, _ = c.br.ReadByte()
			c.reset()
		}, link.Refused, link.CodeCut},
		"reset after the headers, body not begun": {big, func(c *rawConn) {
			_, _ = c.readHead()
			c.reset()
		}, link.Refused, link.CodeCut},
		"reset after half of the body": {big, func(c *rawConn) {
			_, _ = c.readHead()
			c.respond(100, nil)
			_, _ = io.CopyN(io.Discard, c.br, 2<<20)
			c.reset()
		}, link.Unknown, link.CodeCut},
		"reset after the whole body": {small, func(c *rawConn) {
			_ = c.readWhole()
			c.reset()
		}, link.Unknown, link.CodeCut},
		"closed after an empty file": {offerOf("a", nil), func(c *rawConn) { _ = c.readWhole() }, link.Unknown, link.CodeCut},
		"truncated response": {small, func(c *rawConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "HTTP/1.1 201 Created\r\nContent-Length: 500\r\n\r\n"+halfReceipt)
		}, link.Unknown, link.CodeBadReceipt},
		"half a status line": {small, func(c *rawConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "HTTP/1.1 20")
		}, link.Unknown, link.CodeCut},
		"no HTTP": {small, func(c *rawConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "220 mail.example ESMTP\r\n")
		}, link.Unknown, link.CodeCut},
		"endless headers": {small, func(c *rawConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "HTTP/1.1 201 Created\r\nX: "+strings.Repeat("x", 64<<10+1))
		}, link.Unknown, link.CodeCut},
		"truncated rejection": {small, func(c *rawConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "HTTP/1.1 507 Full\r\nContent-Length: 500\r\n\r\n{")
		}, link.Unknown, httpapi.CodeNoProblem},
	}
	for name, c := range cases {
		simnet.Run(t, name, func(t *testing.T) {
			w := newRawServer(t, c.script)
			within(t, time.Minute, func() {
				_, err := newTestClient(t).Put(t.Context(), w.endpoint(), c.offer)
				wantLinkError(t, err, c.outcome, c.code)
			})
			if n := w.accepted(); n != 1 {
				t.Errorf("%d connections: want 1, because a request on a new connection is not retried", n)
			}
		})
	}
}

func TestResponseTimeouts(t *testing.T) {
	t.Parallel()
	o := offerOf("a", []byte("content"))
	cases := map[string]struct{ response, code string }{
		"no response":            {"", link.CodeNoAnswer},
		"only interim responses": {"HTTP/1.1 102 Processing\r\n\r\n", link.CodeNoAnswer},
		"truncated response":     {"HTTP/1.1 201 Created\r\nContent-Length: 500\r\n\r\n{", link.CodeBadReceipt},
	}
	for name, c := range cases {
		simnet.Run(t, name, func(t *testing.T) {
			w := newRawServer(t, func(conn *rawConn) {
				_ = conn.readWhole()
				_, _ = io.WriteString(conn, c.response)
				conn.untilClosed()
			})
			start := time.Now()
			_, err := newTestClient(t).Put(t.Context(), w.endpoint(), o)
			e := mustLinkError(t, err, link.Unknown, c.code)
			if want := "no-answer: no response for 5s (" + w.endpoint().Address + ")"; c.code == link.CodeNoAnswer && e.Error() != want {
				t.Errorf("got the text %q, want %q", e, want)
			}
			wantElapsed(t, start, receiptTimeout(o.Size))
			w.wantAccepted(t, 1)
		})
	}
}

func TestBlackHoleCostsTheDialTimeout(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		to, start := closedEndpoint(t), time.Now()
		simnet.Of(t).Isolate(to.Address)
		_, err := newTestClient(t).Put(t.Context(), to, offerOf("a", []byte("x")))
		wantLinkError(t, err, link.Refused, link.CodeUnreachable)
		wantElapsed(t, start, dialTimeout)
	})
}

func TestCollectorThatStopsReadingTimesOut(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newRawServer(t, func(c *rawConn) {
			if _, err := c.readHead(); err == nil {
				c.respond(100, nil)
				<-t.Context().Done()
			}
		})
		start := time.Now()
		_, err := newTestClient(t).Put(t.Context(), w.endpoint(), link.Offer{Arrival: spool.Arrival{Key: testID, Name: "a", Size: 1 << 30, Digest: &spool.Digest{}}, Body: zeros{}})
		wantLinkError(t, err, link.Unknown, link.CodeStalled)
		wantElapsed(t, start, stallTimeout)
	})
}

// endless is an infinite stream of zeros.
type endless struct{}

func (endless) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// slowReader pauses before every read but the first, like a slow disk. It counts the reads in
// progress.
type slowReader struct {
	pause   time.Duration
	reading atomic.Int32
}

func (r *slowReader) ReadAt(p []byte, off int64) (int, error) {
	r.reading.Add(1)
	defer r.reading.Add(-1)
	if off > 0 {
		time.Sleep(r.pause)
	}
	clear(p)
	return len(p), nil
}

func TestSlowLocalDiskDoesNotTimeOut(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		o := offerOf("a", make([]byte, expectAbove+64<<10*2))
		o.Body = &slowReader{pause: receiptTimeout(o.Size) + stallTimeout}
		w := newRawServer(t, func(c *rawConn) { serveOnce(t, c, o) })
		if _, err := newTestClient(t).Put(t.Context(), w.endpoint(), o); err != nil {
			t.Error(err)
		}
		w.wantAccepted(t, 1)
	})
}

// slowConn takes 900 ms to write each 16 KiB. It hides the [dial.Conn], whose progress would restart the response timeout.
type slowConn struct{ net.Conn }

func dialSlowly(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
	conn, err := d.Dial(ctx, address)
	return slowConn{conn}, err
}

func (c slowConn) Write(p []byte) (sent int, _ error) {
	for piece := range slices.Chunk(p, 16<<10) {
		time.Sleep(900 * time.Millisecond)
		n, err := c.Conn.Write(piece)
		if sent += n; err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// On a slow network, the last bytes are written long after they were read. The response timeout must
// start only then, regardless of when the timer fires. That also holds for a request that is retried
// because its first connection was closed.
func TestSlowNetworkDoesNotTimeOut(t *testing.T) {
	tier.Quick(t, "Any link")
	t.Parallel()
	for size := 2 * expectAbove; size <= 4*expectAbove; size += 8 << 10 {
		first, o := offerOf("a", bytesOf(1)), offerOf("b", bytesOf(size))
		for repeated, connections := range map[bool]int{false: 1, true: 2} {
			simnet.Test(t, func(t *testing.T) {
				receive := func(c *rawConn) {
					if head, err := c.readHead(); err == nil {
						c.respond(100, nil)
						_, _ = io.Copy(io.Discard, head.Body)
						c.respond(201, mustJSON(t, receiptOf(o)))
					}
				}
				w := newRawServer(t, func(c *rawConn) {
					if serveOnce(t, c, first); repeated {
						_, _ = c.readHead()
						return
					}
					receive(c)
				}, receive)
				s := newClientWith(t, ClientConfig{Access: httpapi.Access{Route: dialSlowly}})
				for _, o := range []link.Offer{first, o} {
					if _, err := s.Put(t.Context(), w.endpoint(), o); err != nil {
						t.Errorf("%d bytes, repeated %v: %v", o.Size, repeated, err)
					}
				}
				w.wantAccepted(t, connections)
			})
		}
	}
}

func TestPutWaitsForItsLastRead(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newRawServer(t, func(c *rawConn) {
			if _, err := c.readHead(); err != nil {
				return
			}
			c.respond(100, nil)
			if _, err := io.CopyN(io.Discard, c.br, 64<<10); err == nil {
				c.respond(507, nil) // while the client waits for its disk
				c.untilClosed()
			}
		})
		file := &slowReader{pause: 100 * time.Millisecond}
		_, err := newTestClient(t).Put(t.Context(), w.endpoint(), link.Offer{Arrival: spool.Arrival{Key: testID, Name: "a", Size: 1 << 30, Digest: &spool.Digest{}}, Body: file})
		if n := file.reading.Load(); n != 0 {
			t.Error("the file was being read when Put returned")
		}
		wantLinkError(t, err, link.Unknown, httpapi.CodeNoProblem)
	})
}

// Once the response has begun, a slow local disk no longer suspends the response timeout.
func TestStalledResponseDuringTheBodyTimesOut(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newRawServer(t, func(c *rawConn) {
			if _, err := c.readHead(); err != nil {
				return
			}
			c.respond(100, nil)
			if _, err := c.br.Peek(1); err == nil {
				_, _ = io.WriteString(c, "HTTP/1.1 507 X\r\nContent-Length: 10\r\n\r\n")
				c.untilClosed()
			}
		})
		const size = 1 << 30
		body, start := &slowReader{pause: 2 * receiptTimeout(size)}, time.Now()
		_, err := newTestClient(t).Put(t.Context(), w.endpoint(), link.Offer{Arrival: spool.Arrival{Key: testID, Name: "a", Size: size, Digest: &spool.Digest{}}, Body: body})
		wantLinkError(t, err, link.Unknown, httpapi.CodeNoProblem)
		wantElapsed(t, start, body.pause) // Put waits for the read in progress
		w.wantAccepted(t, 1)
	})
}

func TestEndlessResponseIsNotRead(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const plenty = 64 << 20
		written := make(chan int64, 1)
		w := newRawServer(t, func(c *rawConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "HTTP/1.1 201 Created\r\n\r\n")
			n, _ := io.CopyN(c, endless{}, plenty)
			written <- n
		})
		_, err := newTestClient(t).Put(t.Context(), w.endpoint(), offerOf("a", []byte("x")))
		wantLinkError(t, err, link.Unknown, link.CodeBadReceipt)
		if n := <-written; n == plenty {
			t.Errorf("the client read all %d bytes of the response", n)
		}
	})
}

func TestCanceledContext(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		arrived := make(chan struct{})
		w := newRawServer(t, func(c *rawConn) {
			_ = c.readWhole()
			close(arrived)
			c.untilClosed()
		})
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			<-arrived
			cancel()
		}()
		_, err := newTestClient(t).Put(ctx, w.endpoint(), offerOf("a", []byte("x")))
		wantLinkError(t, err, link.Unknown, link.CodeCanceled)
		_, err = newTestClient(t).Put(ctx, w.endpoint(), offerOf("a", []byte("x")))
		wantLinkError(t, err, link.Refused, link.CodeCanceled)
	})
}

func TestHungCollectorDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		silent := newRawServer(t, func(c *rawConn) { c.untilClosed() })
		o := offerOf("a", []byte("x"))
		healthy := respondingWith(t, 201, nil, mustJSON(t, receiptOf(o)))
		s := newTestClient(t)
		ctx, cancel := context.WithCancel(t.Context())
		var stuck atomic.Int32
		done := make(chan struct{})
		for range 40 {
			stuck.Add(1)
			go func() {
				_, _ = s.Put(ctx, silent.endpoint(), o)
				if stuck.Add(-1) == 0 {
					close(done)
				}
			}()
		}
		within(t, time.Minute, func() {
			for range 20 {
				if _, err := s.Put(t.Context(), healthy, o); err != nil {
					t.Errorf("healthy: %v", err)
				}
			}
		})
		if stuck.Load() == 0 {
			t.Error("no request was still blocked, so the test proves nothing")
		}
		cancel()
		<-done
	})
}

func TestTransportUsesNoProxy(t *testing.T) {
	t.Parallel()
	// net/http never uses a proxy for loopback addresses, so a request would prove nothing.
	if httpapi.NewTransport(httpapi.DialConfig{}).Proxy != nil {
		t.Error("the transport has a Proxy function")
	}
}
