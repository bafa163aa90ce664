package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestOutcomeOfEveryAnswer(t *testing.T) {
	t.Parallel()
	problem := func(err error) *httpapi.Problem { return httpapi.ProblemOf(err) }
	page := func(status int) *httpapi.Problem {
		return httpapi.ReadProblem(status, http.Header{}, []byte("<html>nginx</html>"))
	}
	cases := map[string]struct {
		p            *httpapi.Problem
		unsent, sent Outcome
	}{
		"bad name":        {problem(spool.ErrName), Permanent, Permanent},
		"digest mismatch": {problem(spool.ErrDigest), Passing, Passing},
		"digest conflict": {problem(spool.ErrDigestConflict), Permanent, Permanent},
		"name taken":      {problem(spool.ErrNameTaken), Permanent, Permanent},
		"too large":       {problem(httpapi.ErrTooLarge), Permanent, Permanent},
		"encoded body":    {problem(httpapi.ErrEncodedBody), Permanent, Permanent},
		"bad header":      {problem(httpapi.ErrBadHeader), Permanent, Permanent},
		"too many hops":   {problem(httpapi.ErrTooManyHops), Permanent, Permanent},
		"full":            {problem(spool.ErrFull), Refused, Refused},
		"busy":            {problem(httpapi.ErrBusy), Refused, Refused},
		"unavailable":     {problem(httpapi.ErrUnavailable), Refused, Refused},
		"under way":       {problem(spool.ErrUnderWay), Unknown, Unknown},
		"wrong cluster":   {problem(httpapi.ErrWrongCluster), Refused, Refused},
		"io":              {problem(spool.ErrIO), Passing, Passing},
		"too slow":        {problem(httpapi.ErrTooSlow), Passing, Passing},
		"short body":      {problem(httpapi.ErrShort), Passing, Passing},
		"offset":          {problem(&spool.OffsetError{Have: 7}), Passing, Passing},
		"not found":       {problem(httpapi.ErrNotFound), Passing, Passing},
		"internal":        {problem(io.ErrClosedPipe), Refused, Unknown},
		"in doubt":        {problem(errors.Join(spool.ErrIO, spool.ErrInDoubt)), Unknown, Unknown},

		"page 101": {page(101), Passing, Passing}, "page 301": {page(301), Passing, Unknown},
		"page 304": {page(304), Passing, Unknown}, "page 307": {page(307), Passing, Unknown},
		"page 400": {page(400), Passing, Passing}, "page 401": {page(401), Passing, Passing},
		"page 403": {page(403), Passing, Passing}, "page 404": {page(404), Passing, Passing},
		"page 405": {page(405), Passing, Passing}, "page 409": {page(409), Unknown, Unknown},
		"page 413": {page(413), Permanent, Permanent}, "page 422": {page(422), Permanent, Permanent},
		"page 429": {page(429), Refused, Unknown}, "page 500": {page(500), Refused, Unknown},
		"page 501": {page(501), Passing, Passing}, "page 502": {page(502), Refused, Unknown},
		"page 503": {page(503), Refused, Unknown}, "page 504": {page(504), Refused, Unknown},
		"page 507": {page(507), Refused, Unknown}, "page 508": {page(508), Permanent, Unknown},
		"page 599": {page(599), Refused, Unknown}, "page 408": {page(408), Passing, Unknown},
		"page 499":         {page(499), Passing, Unknown},
		"a gateway's JSON": {httpapi.ReadProblem(503, http.Header{}, []byte(`{"code":"unavailable"}`)), Refused, Unknown},
	}
	for name, c := range cases {
		if got := judge(c.p, false); got != c.unsent {
			t.Errorf("%s, nothing sent: %v, want %v", name, got, c.unsent)
		}
		if got := judge(c.p, true); got != c.sent {
			t.Errorf("%s, sent: %v, want %v", name, got, c.sent)
		}
	}
}

func TestAnswersOnTheWire(t *testing.T) {
	t.Parallel()
	full := mustJSON(t, httpapi.ProblemOf(spool.ErrFull))
	cases := map[string]struct {
		status  int
		header  map[string]string
		body    []byte
		outcome Outcome
		code    string
		retry   time.Duration
	}{
		"full":             {507, map[string]string{"Retry-After": "7"}, full, Refused, "full", 7 * time.Second},
		"page of a proxy":  {502, nil, []byte("<html>"), Unknown, "http", 0},
		"redirect":         {307, map[string]string{"Location": "http://127.0.0.1:1/"}, nil, Unknown, CodeRedirect, 0},
		"date to come":     {503, map[string]string{"Retry-After": "Fri, 31 Dec 2199 23:59:59 GMT"}, nil, Unknown, "http", 0},
		"year to wait":     {503, map[string]string{"Retry-After": "31536000"}, nil, Unknown, "http", time.Hour},
		"conflict":         {422, nil, mustJSON(t, httpapi.ProblemOf(spool.ErrDigestConflict)), Permanent, "digest-conflict", 0},
		"endless document": {500, nil, bytes.Repeat([]byte("x"), 1<<20), Unknown, "http", 0},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			peer := answering(t, c.status, c.header, c.body)
			_, err := newTestSender(t).Put(t.Context(), peer, offerOf("a", []byte("x")))
			e := mustSendError(t, err, c.outcome, c.code)
			if e.Status != c.status || e.RetryAfter != c.retry || e.Detail == "" {
				t.Errorf("got %+v, want status %d, retry after %v and words", e, c.status, c.retry)
			}
		})
	}
}

func TestFullCollectorIsToldApartBeforeTheBody(t *testing.T) {
	t.Parallel()
	peer := httpPeer(t, func(w http.ResponseWriter, r *http.Request) { _ = httpapi.WriteProblem(w, r, spool.ErrFull) })
	reads := &countingReader{r: zeros{}}
	_, err := newTestSender(t).Put(t.Context(), peer, Offer{Arrival: spool.Arrival{Key: testID, Name: "a", Size: 1 << 30, Digest: &spool.Digest{}}, Body: reads})
	wantSendError(t, err, Refused, "full")
	if n := reads.n.Load(); n != 0 {
		t.Errorf("%d bytes of the body were sent", n)
	}
}

func TestNobodyListening(t *testing.T) {
	t.Parallel()
	w := newWire(t, func(*wireConn) {})
	peer := w.peer()
	w.close()
	for _, size := range []int{0, 10, 1 << 20} {
		_, err := newTestSender(t).Put(t.Context(), peer, offerOf("a", bytesOf(size)))
		wantSendError(t, err, Refused, CodeUnreachable)
	}
	_, err := newTestSender(t).Put(t.Context(), Peer{Base: "ftp://x"}, offerOf("a", nil))
	wantSendError(t, err, Refused, CodeUnreachable)
}

func TestCuts(t *testing.T) {
	t.Parallel()
	big := offerOf("a", bytesOf(4<<20))
	small := offerOf("a", []byte("content"))
	halfReceipt := string(mustJSON(t, receiptOf(small))[:50])
	cases := map[string]struct {
		offer   Offer
		script  func(c *wireConn)
		outcome Outcome
		code    string
	}{
		"reset within the headers": {big, func(c *wireConn) {
			_, _ = c.br.ReadByte()
			c.reset()
		}, Refused, CodeCut},
		"reset after the headers, body not begun": {big, func(c *wireConn) {
			_, _ = c.readHead()
			c.reset()
		}, Refused, CodeCut},
		"reset after half of the body": {big, func(c *wireConn) {
			_, _ = c.readHead()
			c.say(100, nil)
			_, _ = io.CopyN(io.Discard, c.br, 2<<20)
			c.reset()
		}, Unknown, CodeCut},
		"reset after the whole body": {small, func(c *wireConn) {
			_ = c.readWhole()
			c.reset()
		}, Unknown, CodeCut},
		"closed after an empty file": {offerOf("a", nil), func(c *wireConn) { _ = c.readWhole() }, Unknown, CodeCut},
		"half an answer": {small, func(c *wireConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "HTTP/1.1 201 Created\r\nContent-Length: 500\r\n\r\n"+halfReceipt)
		}, Unknown, CodeBadReceipt},
		"half a status line": {small, func(c *wireConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "HTTP/1.1 20")
		}, Unknown, CodeCut},
		"no HTTP": {small, func(c *wireConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "220 mail.example ESMTP\r\n")
		}, Unknown, CodeCut},
		"endless headers": {small, func(c *wireConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "HTTP/1.1 201 Created\r\nX: "+strings.Repeat("x", 64<<10+1))
		}, Unknown, CodeCut},
		"half a refusal": {small, func(c *wireConn) {
			_ = c.readWhole()
			_, _ = io.WriteString(c, "HTTP/1.1 507 Full\r\nContent-Length: 500\r\n\r\n{")
		}, Unknown, httpapi.CodeNoProblem},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWire(t, c.script)
			within(t, time.Minute, func() {
				_, err := newTestSender(t).Put(t.Context(), w.peer(), c.offer)
				wantSendError(t, err, c.outcome, c.code)
			})
			if n := w.accepted(); n != 1 {
				t.Errorf("%d connections: an attempt on a new connection is not repeated", n)
			}
		})
	}
}

func TestSilences(t *testing.T) {
	t.Parallel()
	o := offerOf("a", []byte("content"))
	cases := map[string]struct{ answer, code string }{
		"no answer":            {"", CodeNoAnswer},
		"only interim answers": {"HTTP/1.1 102 Processing\r\n\r\n", CodeNoAnswer},
		"half an answer":       {"HTTP/1.1 201 Created\r\nContent-Length: 500\r\n\r\n{", CodeBadReceipt},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newPipedSender(t, nil, func(conn *wireConn) {
					_ = conn.readWhole()
					_, _ = io.WriteString(conn, c.answer)
					conn.untilClosed()
				})
				_, err := s.Put(t.Context(), piped, o)
				wantSendError(t, err, Unknown, c.code)
			})
		})
	}
}

func TestPeerThatTakesNothingIsCut(t *testing.T) {
	t.Parallel()
	over := make(chan struct{})
	w := newWire(t, func(c *wireConn) {
		if _, err := c.readHead(); err == nil {
			c.say(100, nil)
			<-over
		}
	})
	t.Cleanup(func() { close(over) }) // before the wire waits for its script
	within(t, time.Minute, func() {
		s := newTestSender(t, func(p *patience) { p.stall = 100 * time.Millisecond })
		_, err := s.Put(t.Context(), w.peer(), Offer{Arrival: spool.Arrival{Key: testID, Name: "a", Size: 1 << 30, Digest: &spool.Digest{}}, Body: zeros{}})
		wantSendError(t, err, Unknown, CodeStalled)
	})
}

// endless gives zeros for ever.
type endless struct{}

func (endless) Read(p []byte) (int, error) { clear(p); return len(p), nil }

// pausing waits at the beginning of a read in the midst of a file, as a disk
// may. It notes whether a read is under way.
type pausing struct {
	pause   time.Duration
	reading atomic.Int32
}

func (r *pausing) ReadAt(p []byte, off int64) (int, error) {
	r.reading.Add(1)
	defer r.reading.Add(-1)
	if off > 0 {
		<-time.After(r.pause)
	}
	clear(p)
	return len(p), nil
}

func TestSlowDiskIsNoSilenceOfTheCollector(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := offerOf("a", make([]byte, expectAbove+64<<10*2))
		o.Body = &pausing{pause: 600 * time.Millisecond}
		s := newPipedSender(t, func(p *patience) { p.firstByte, p.goodput = 500*time.Millisecond, 1<<40 },
			func(c *wireConn) { serveOnce(t, c, o) })
		if _, err := s.Put(t.Context(), piped, o); err != nil {
			t.Error(err)
		}
	})
}

// The end of a file is read some time before a slow way has taken it. The time for the answer
// counts from then on, whenever the clock looks in between, and also for a request that is
// repeated because its first connection was closed.
func TestSlowWayIsNoSilenceOfTheCollector(t *testing.T) {
	t.Parallel()
	for size := 2 * expectAbove; size <= 4*expectAbove; size += 8 << 10 {
		for _, repeated := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				first, o := offerOf("a", bytesOf(1)), offerOf("b", bytesOf(size))
				slow := func(c *wireConn) {
					head, err := c.readHead()
					c.say(100, nil)
					for ; err == nil; _, err = io.CopyN(io.Discard, head.Body, 16<<10) {
						<-time.After(900 * time.Millisecond)
					}
					c.say(201, mustJSON(t, receiptOf(o)))
				}
				s := newPipedSender(t, func(p *patience) { p.firstByte, p.goodput = 5*time.Second, 1<<40 }, func(c *wireConn) {
					if serveOnce(t, c, first); repeated {
						_, _ = c.readHead()
						return
					}
					slow(c)
				}, slow)
				for _, o := range []Offer{first, o} {
					if _, err := s.Put(t.Context(), piped, o); err != nil {
						t.Errorf("%d bytes, repeated %v: %v", o.Size, repeated, err)
					}
					<-time.After(time.Second) // until the collector is done
				}
			})
		}
	}
}

func TestPutWaitsForItsLastRead(t *testing.T) {
	t.Parallel()
	w := newWire(t, func(c *wireConn) {
		if _, err := c.readHead(); err != nil {
			return
		}
		c.say(100, nil)
		if _, err := io.CopyN(io.Discard, c.br, 64<<10); err == nil {
			c.say(507, nil) // while the sender waits for its disk
			c.untilClosed()
		}
	})
	file := &pausing{pause: 100 * time.Millisecond}
	_, err := newTestSender(t).Put(t.Context(), w.peer(), Offer{Arrival: spool.Arrival{Key: testID, Name: "a", Size: 1 << 30, Digest: &spool.Digest{}}, Body: file})
	if n := file.reading.Load(); n != 0 {
		t.Error("the file was being read when Put returned")
	}
	wantSendError(t, err, Unknown, httpapi.CodeNoProblem)
}

func TestAnswerThatStopsWhileTheBodyRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newPipedSender(t, func(p *patience) { p.goodput = 1 << 60 }, func(c *wireConn) {
			if _, err := c.readHead(); err != nil {
				return
			}
			_, _ = io.WriteString(c, "HTTP/1.1 100 X\r\n\r\nHTTP/1.1 507 X\r\nContent-Length: 10\r\n\r\n")
			c.untilClosed()
		})
		body := &pausing{pause: 100 * time.Millisecond} // else no time would pass
		within(t, time.Minute, func() {
			_, err := s.Put(t.Context(), piped, Offer{Arrival: spool.Arrival{Key: testID, Name: "a", Size: 1 << 50, Digest: &spool.Digest{}}, Body: body})
			wantSendError(t, err, Unknown, httpapi.CodeNoProblem)
		})
	})
}

func TestEndlessAnswerIsNotRead(t *testing.T) {
	t.Parallel()
	const plenty = 64 << 20
	written := make(chan int64, 1)
	w := newWire(t, func(c *wireConn) {
		_ = c.readWhole()
		_, _ = io.WriteString(c, "HTTP/1.1 201 Created\r\n\r\n")
		n, _ := io.CopyN(c, endless{}, plenty)
		written <- n
	})
	_, err := newTestSender(t).Put(t.Context(), w.peer(), offerOf("a", []byte("x")))
	wantSendError(t, err, Unknown, CodeBadReceipt)
	if n := <-written; n == plenty {
		t.Errorf("all of %d bytes were taken", n)
	}
}

func TestCallerWhoGivesUp(t *testing.T) {
	t.Parallel()
	arrived := make(chan struct{})
	w := newWire(t, func(c *wireConn) {
		_ = c.readWhole()
		close(arrived)
		c.untilClosed()
	})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-arrived
		cancel()
	}()
	_, err := newTestSender(t).Put(ctx, w.peer(), offerOf("a", []byte("x")))
	wantSendError(t, err, Unknown, CodeCanceled)
	_, err = newTestSender(t).Put(ctx, w.peer(), offerOf("a", []byte("x")))
	wantSendError(t, err, Refused, CodeCanceled)
}

// serveOnce answers one request properly and keeps the connection.
func serveOnce(t *testing.T, c *wireConn, o Offer) {
	if err := c.readWhole(); err == nil {
		c.say(201, mustJSON(t, receiptOf(o)))
	}
}

func TestDeadIdleConnectionIsNoFailure(t *testing.T) {
	t.Parallel()
	for name, size := range map[string]int{"empty": 0, "small": 100, "announced": 4 << 20} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first, second := offerOf("a", []byte("x")), offerOf("b", bytesOf(size))
			w := newWire(t, func(c *wireConn) {
				serveOnce(t, c, first)
				_, _ = c.br.Peek(1) // the second request is on its way
			}, func(c *wireConn) {
				head, err := c.readHead()
				if err != nil {
					return
				}
				if head.Header.Get("Expect") != "" {
					c.say(100, nil)
				}
				_, _ = io.Copy(io.Discard, head.Body)
				c.say(201, mustJSON(t, receiptOf(second)))
			})
			s := newTestSender(t)
			for _, o := range []Offer{first, second} {
				if _, err := s.Put(t.Context(), w.peer(), o); err != nil {
					t.Fatalf("%s: %v", o.Name, err)
				}
			}
			if n := w.accepted(); n != 2 {
				t.Errorf("%d connections, want 2", n)
			}
		})
	}
}

func TestRepeatThatFindsNobodyStaysUnknown(t *testing.T) {
	t.Parallel()
	o := offerOf("a", []byte("x"))
	var w *wire
	w = newWire(t, func(c *wireConn) {
		serveOnce(t, c, o)
		_ = c.readWhole() // published, for all that anyone knows
		_ = w.ln.Close()
	})
	s := newTestSender(t)
	if _, err := s.Put(t.Context(), w.peer(), o); err != nil {
		t.Fatal(err)
	}
	_, err := s.Put(t.Context(), w.peer(), o)
	wantSendError(t, err, Unknown, CodeUnreachable)
}

func TestLargeBodyIsNotRepeatedUnasked(t *testing.T) {
	t.Parallel()
	first, big := offerOf("a", []byte("x")), offerOf("b", bytesOf(8<<20))
	w := newWire(t, func(c *wireConn) {
		serveOnce(t, c, first)
		if _, err := c.readHead(); err == nil { // no go-ahead, so not a byte of an answer
			_, _ = io.CopyN(io.Discard, c.br, 1<<20)
			c.reset()
		}
	}, func(c *wireConn) {
		t.Error("the body was sent again from its beginning, where it should have been resumed")
	})
	s := newTestSender(t)
	if _, err := s.Put(t.Context(), w.peer(), first); err != nil {
		t.Fatal(err)
	}
	_, err := s.Put(t.Context(), w.peer(), big)
	wantSendError(t, err, Unknown, CodeCut)
}

func TestOnePeerInTroubleHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	silent := newWire(t, func(c *wireConn) { c.untilClosed() })
	o := offerOf("a", []byte("x"))
	healthy := answering(t, 201, nil, mustJSON(t, receiptOf(o)))
	s := newTestSender(t)
	ctx, cancel := context.WithCancel(t.Context())
	var stuck atomic.Int32
	done := make(chan struct{})
	for range 40 {
		stuck.Add(1)
		go func() {
			_, _ = s.Put(ctx, silent.peer(), o)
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
		t.Error("nobody was stuck: the test shows nothing")
	}
	cancel()
	<-done
}

func TestNoProxyIsAsked(t *testing.T) {
	t.Parallel()
	// net/http never asks one for loopback, so a request would show nothing.
	if httpapi.NewTransport(httpapi.DialConfig{}).Proxy != nil {
		t.Error("the transport asks for a proxy")
	}
}

// The collector may have published the file before it died. Its successor rejects the second try, and
// another collector must not get the file as if nobody had it.
func TestRefusalOfARepeatedRequestTellsNothingOfTheFirst(t *testing.T) {
	t.Parallel()
	o := offerOf("a", []byte("text"))
	put := func(s *Sender, to Peer) error {
		_, err := s.Put(t.Context(), to, o)
		return err
	}
	putBatch := func(s *Sender, to Peer) error {
		results, _ := s.PutBatch(t.Context(), to, []Offer{o})
		return results[0].Err
	}
	busy := func(c *wireConn) {
		c.say(http.StatusServiceUnavailable, mustJSON(t, httpapi.ProblemOf(httpapi.ErrBusy)))
	}
	for name, c := range map[string]struct {
		send   func(*Sender, Peer) error
		answer func(*wireConn)
	}{
		"503":           {put, busy},
		"404":           {put, func(c *wireConn) { c.say(http.StatusNotFound, nil) }},
		"503 for batch": {putBatch, busy},
		"503 in a line": {putBatch, func(c *wireConn) {
			line := encodeResults([]Result{{Err: spool.ErrUnavailable}})
			_, _ = fmt.Fprintf(c, "HTTP/1.1 200 OK\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s", answersType, len(line), line)
		}},
	} {
		w := newWire(t, func(conn *wireConn) {
			_ = conn.readWhole()
			c.answer(conn)
			_ = conn.readWhole()
		}, func(conn *wireConn) {
			_ = conn.readWhole()
			c.answer(conn)
		})
		s := newTestSender(t)
		for try := range 2 {
			e, _ := errors.AsType[*SendError](c.send(s, w.peer()))
			if repeated := w.accepted() == 2; e == nil || (e.Outcome == Unknown) != repeated {
				t.Errorf("%s, request %d, repeated %v: %+v", name, try, repeated, e)
			}
		}
	}
}
