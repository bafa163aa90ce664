package transfer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestPutSendsTheFileWithItsHeaders(t *testing.T) {
	t.Parallel()
	names := []string{
		"a.json", "a b.json", `quo"te'.txt`, "grüße.log", "日本語", "100%", "%2e%2e%2f", "a?b#c", "a;b&c=d+e",
		"~x", "a:b@c", `back\slash`, strings.Repeat("n", 200),
	}
	for _, name := range names {
		simnet.Run(t, fmt.Sprintf("%.20s", name), func(t *testing.T) {
			checkPutOnWire(t, name, []byte("content"))
		})
	}
	for _, size := range []int{0, 1, expectAbove, expectAbove + 1, 3 << 20} {
		simnet.Run(t, fmt.Sprint(size), func(t *testing.T) {
			checkPutOnWire(t, "a.json", bytesOf(size))
		})
	}
}

func checkPutOnWire(t *testing.T, name string, content []byte) {
	t.Helper()
	o := offerOf(name, content)
	o.MTime = time.Date(2026, 7, 1, 12, 0, 0, 123, time.UTC)
	o.Cluster, o.Hops, o.PossibleDuplicate = "cluster1", "n1, n2", true
	o.Settled = []spool.Watermark{{Epoch: 0xc0ffee, Seq: 40}}
	to := serveFunc(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == methodWho {
			_ = httpapi.WriteProblem(w, r, httpapi.ErrMethod)
			return
		}
		got, err := unescapeName(r.URL.EscapedPath())
		if err != nil || got != name || r.Method != http.MethodPut {
			t.Errorf("got %s %q (name %q, %v), want PUT of %q", r.Method, r.URL.EscapedPath(), got, err, name)
		}
		m, err := parseOffer(r.Header)
		want := link.Offer{
			Arrival: spool.Arrival{Key: testID, Digest: o.Digest, MTime: o.MTime, Hops: "n1, n2, n3", PossibleDuplicate: true},
			Cluster: "cluster1", Settled: o.Settled,
		}
		if diff := cmp.Diff(offerHeaders{Offer: want}, m, compareHeaders...); diff != "" || err != nil {
			t.Errorf("headers (-want +got):\n%s%v", diff, err)
		}
		if announced := r.Header.Get("Expect") != ""; announced != (len(content) > expectAbove) {
			t.Errorf("%d bytes: Expect %q", len(content), r.Header.Get("Expect"))
		}
		body, err := io.ReadAll(r.Body)
		if err != nil || !bytes.Equal(body, content) || r.ContentLength != o.Size {
			t.Errorf("got %d bytes (%v), Content-Length %d, want %d", len(body), err, r.ContentLength, o.Size)
		}
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write(mustJSON(t, receiptOf(o)))
	})
	s := newTestClient(t)
	s.nodeID = "n3"
	got, err := s.Put(t.Context(), to, o)
	if diff := cmp.Diff(receiptOf(o), got); diff != "" || err != nil {
		t.Errorf("receipt (-want +got):\n%s%v", diff, err)
	}
}

func TestMalformedHopsAreReplaced(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		o := offerOf("a", []byte("x"))
		o.Hops = "what\r\nEvil: 1"
		to := serveFunc(t, func(w http.ResponseWriter, r *http.Request) {
			if got := r.Header.Get(headerHops); got != "n3" || r.Header.Get("Evil") != "" {
				t.Errorf("got hops %q, Evil %q", got, r.Header.Get("Evil"))
			}
			_, _ = w.Write(mustJSON(t, receiptOf(o)))
		})
		s := newTestClient(t)
		s.nodeID = "n3"
		if _, err := s.Put(t.Context(), to, o); err != nil {
			t.Fatal(err)
		}
	})
}

func TestBodyOfADuplicateIsNotSent(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		o := offerOf("big", bytesOf(1<<20))
		to := serveFunc(t, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(mustJSON(t, receiptOf(o))) // 200 without reading the body
		})
		reads := &countingReader{r: o.Body}
		o.Body = reads
		r, err := newTestClient(t).Put(t.Context(), to, o)
		if err != nil || !r.Duplicate {
			t.Fatalf("got %+v, %v, want a receipt of a duplicate", r, err)
		}
		if n := reads.n.Load(); n != 0 {
			t.Errorf("%d bytes of the body were sent", n)
		}
	})
}

func TestMismatchedReceiptIsUnknown(t *testing.T) {
	t.Parallel()
	o := offerOf("a.json", []byte("content"))
	change := func(f func(r *spool.Receipt)) []byte {
		r := receiptOf(o)
		f(&r)
		return mustJSON(t, r)
	}
	cases := map[string]struct {
		status int
		body   []byte
	}{
		"another id":        {201, change(func(r *spool.Receipt) { r.ID = "other" })},
		"another size":      {201, change(func(r *spool.Receipt) { r.Size++ })},
		"another digest":    {201, change(func(r *spool.Receipt) { r.SHA256[0]++ })},
		"no digest":         {201, change(func(r *spool.Receipt) { r.SHA256 = spool.Digest{} })},
		"half an object":    {201, mustJSON(t, receiptOf(o))[:40]},
		"two objects":       {201, bytes.Repeat(mustJSON(t, receiptOf(o)), 2)},
		"nothing":           {200, nil},
		"a page":            {200, []byte("<html>welcome</html>")},
		"more than 64 KiB":  {201, append(mustJSON(t, receiptOf(o)), bytes.Repeat([]byte(" "), 64<<10)...)},
		"accepted":          {202, mustJSON(t, receiptOf(o))},
		"no content":        {204, nil},
		"success with 201":  {201, []byte("success")},
		"success and more":  {200, []byte("success\n")},
		"Success":           {200, []byte("Success")},
		"success as string": {200, []byte(`"success"`)},
	}
	for name, c := range cases {
		simnet.Run(t, name, func(t *testing.T) {
			_, err := newTestClient(t).Put(t.Context(), respondingWith(t, c.status, nil, c.body), o)
			if e := mustLinkError(t, err, link.Unknown, link.CodeBadReceipt); e.Status != c.status {
				t.Errorf("got status %d, want %d", e.Status, c.status)
			}
		})
	}
}

func TestLegacyCollectorIsRecognizedByItsResponse(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, size := range []int{0, 7, 1 << 20} {
			o := offerOf("a.json", bytesOf(size))
			r, err := newTestClient(t).Put(t.Context(), respondingWith(t, 200, nil, []byte("success")), o)
			if err != nil || !r.Legacy || r.ID != o.Key {
				t.Fatalf("%d bytes: got %+v, %v, want a legacy receipt", size, r, err)
			}
		}
	})
}

func TestSuccessBeforeTheBodyIsUnknown(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newRawServer(t, func(c *rawConn) {
			if _, err := c.readHead(); err == nil {
				c.respond(200, []byte("success"))
				<-t.Context().Done()
			}
		})
		// The file is larger than the socket buffers, so it cannot have been sent.
		o := link.Offer{Arrival: spool.Arrival{Key: testID, Name: "a", Size: 1 << 30, Digest: &spool.Digest{}}, Body: zeros{}}
		within(t, time.Minute, func() {
			_, err := newTestClient(t).Put(t.Context(), w.endpoint(), o)
			wantLinkError(t, err, link.Unknown, link.CodeBadReceipt)
		})
	})
}

func TestSettledReceiptHasItsOwnOutcome(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		o := offerOf("a.json", []byte("content"))
		settled := mustJSON(t, spool.Receipt{ID: testID, Name: "a.json", Collector: "c1", Durability: DurabilityGroup, Settled: true})
		_, err := newTestClient(t).Put(t.Context(), respondingWith(t, 200, nil, settled), o)
		wantLinkError(t, err, link.Settled, link.CodeSettled)
		o.Key = "another.id"
		_, err = newTestClient(t).Put(t.Context(), respondingWith(t, 200, nil, settled), o)
		wantLinkError(t, err, link.Unknown, link.CodeBadReceipt)
	})
}

func TestBodyIsNotReadAfterPutReturns(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		o := offerOf("a.json", nil)
		w := newRawServer(t, func(c *rawConn) {
			if _, err := c.readHead(); err != nil {
				return
			}
			c.respond(100, nil)
			if _, err := io.CopyN(io.Discard, c.br, 1<<20); err == nil {
				c.respond(507, nil)
				time.Sleep(time.Millisecond) // otherwise the body would flow until the client has read the response
				c.untilClosed()
			}
		})
		file := &closableReader{r: zeros{}}
		o.Size, o.Body = 1<<30, file
		within(t, time.Minute, func() {
			_, err := newTestClient(t).Put(t.Context(), w.endpoint(), o)
			file.closed.Store(true)
			wantLinkError(t, err, link.Unknown, httpapi.CodeNoProblem)
		})
		w.close()
		if file.late.Load() {
			t.Error("the file was read after Put had returned")
		}
	})
}

func TestUnreadableSourceIsALocalError(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, size := range []int64{10, expectAbove + 10, 4 << 20} {
			to := respondingWith(t, 201, nil, []byte("{}"))
			broken := offerOf("a", bytesOf(int(size)))
			broken.Body = failingReader{good: size / 2}
			_, err := newTestClient(t).Put(t.Context(), to, broken)
			if e := mustLinkError(t, err, link.Transient, link.CodeSource); !errors.Is(e, os.ErrPermission) {
				t.Errorf("%d bytes: cause %v, want the reader's", size, e.Err)
			}
			short := offerOf("a", bytesOf(int(size)))
			short.Body = bytes.NewReader(bytesOf(int(size) - 1))
			_, err = newTestClient(t).Put(t.Context(), to, short)
			wantLinkError(t, err, link.Transient, link.CodeSource)
		}
	})
}

func TestInvalidOffersArePermanent(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		good := offerOf("a", []byte("x"))
		for name, change := range map[string]func(o *link.Offer){
			"no id":                func(o *link.Offer) { o.Key = "" },
			"long id":              func(o *link.Offer) { o.Key = strings.Repeat("i", 129) },
			"id with a line break": func(o *link.Offer) { o.Key = "a\r\nb" },
			"no name":              func(o *link.Offer) { o.Name = "" },
			"no body":              func(o *link.Offer) { o.Body = nil },
			"size":                 func(o *link.Offer) { o.Size = -1 },
		} {
			o := good
			change(&o)
			_, err := newTestClient(t).Put(t.Context(), closedEndpoint(t), o)
			if e, ok := errors.AsType[*link.Error](err); !ok || e.Outcome != link.Permanent || e.Code != link.CodeBadOffer {
				t.Errorf("%s: got %v, want a bad offer", name, err)
			}
		}
	})
}

func TestConcurrentPutsLeakNoGoroutines(t *testing.T) {
	simnet.Test(t, func(t *testing.T) {
		defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
		srv := simnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if err != nil {
				t.Error(err)
			}
			name, _ := unescapeName(r.URL.EscapedPath())
			o := offerOf(name, body)
			o.Key = strings.Trim(r.Header.Get(headerKey), `"`)
			w.WriteHeader(http.StatusCreated)
			_, _ = w.Write(mustJSON(t, receiptOf(o)))
		}))
		defer srv.Close()
		s := newClientWith(t, ClientConfig{MaxIdle: 4})
		defer s.Close()
		var wg sync.WaitGroup
		for i := range 8 {
			wg.Go(func() {
				for j := range 10 {
					o := offerOf(fmt.Sprintf("f%d-%d", i, j), bytesOf(j*20<<10))
					o.Key = fmt.Sprintf("id.%d.%d", i, j)
					if _, err := s.Put(t.Context(), link.Endpoint{Address: srv.Listener.Addr().String()}, o); err != nil {
						t.Errorf("%s: %v", o.Name, err)
					}
				}
			})
		}
		wg.Wait()
	})
}

// countingReader counts the bytes that are read.
type countingReader struct {
	r io.ReaderAt
	n atomic.Int64
}

func (c *countingReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.r.ReadAt(p, off)
	c.n.Add(int64(n))
	return n, err
}

// zeros is a file of any size that contains only zeros.
type zeros struct{}

func (zeros) ReadAt(p []byte, _ int64) (int, error) {
	clear(p)
	return len(p), nil
}

// closableReader records whether it was read after closed was set.
type closableReader struct {
	r            io.ReaderAt
	closed, late atomic.Bool
}

func (c *closableReader) ReadAt(p []byte, off int64) (int, error) {
	if c.closed.Load() {
		c.late.Store(true)
	}
	return c.r.ReadAt(p, off)
}

// failingReader returns zeros up to the offset good, and then an error.
type failingReader struct{ good int64 }

func (f failingReader) ReadAt(p []byte, off int64) (int, error) {
	if off >= f.good {
		return 0, os.ErrPermission
	}
	n := min(int64(len(p)), f.good-off)
	clear(p[:n])
	if n < int64(len(p)) {
		return int(n), os.ErrPermission
	}
	return int(n), nil
}

// resumingCollector is a collector with a partial upload of one file.
type resumingCollector struct {
	uploadState
	t     *testing.T
	offer link.Offer
	mu    sync.Mutex
	calls []string // the method of each request, and its offset if it has one
}

// uploadState describes the partial upload and how the collector reports it.
type uploadState struct {
	have        []byte
	complete    bool
	offsetError int64 // added to the offset in the response to a PUT
	forgets     bool  // the partial upload is discarded after the first request
}

func (h *resumingCollector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.mu.Lock()
	defer h.mu.Unlock()
	call, offset := r.Method, r.Header.Get(headerOffset)
	if offset != "" {
		call += " " + offset
	}
	h.calls = append(h.calls, call)
	switch {
	case h.complete:
		_, _ = w.Write(mustJSON(h.t, receiptOf(h.offer)))
	case r.Method == http.MethodPatch && h.have == nil:
		_ = httpapi.WriteProblem(w, r, spool.ErrUnknown)
	case r.Method == http.MethodPatch:
		h.resume(w, r)
	case offset != "" && len(h.have) > 0:
		h.mismatch(w, r, int64(len(h.have))+h.offsetError)
		if h.forgets {
			h.have = nil
		}
	default:
		h.have = nil
		h.store(w, r)
	}
}

func (h *resumingCollector) mismatch(w http.ResponseWriter, r *http.Request, have int64) {
	w.Header().Set(headerOffset, strconv.FormatInt(have, 10))
	_ = httpapi.WriteProblem(w, r, &spool.OffsetError{Have: have})
}

func (h *resumingCollector) resume(w http.ResponseWriter, r *http.Request) {
	var up delivery
	if err := up.readUpload(r.Header, r.ContentLength); err != nil || r.Header.Get(headerComplete) != "?1" ||
		r.Header.Get(headerLength) != formatCount(h.offer.Size) || r.Header.Get("Content-Type") != partialType {
		h.t.Errorf("PATCH %+v, %v, Content-Length %d", r.Header, err, r.ContentLength)
	}
	if m, err := parseOffer(r.Header); err != nil || m.Key != h.offer.Key || *m.Digest != *h.offer.Digest {
		h.t.Errorf("PATCH lacks the headers of the offer: %+v, %v", m, err)
	}
	if up.offset != int64(len(h.have)) {
		h.mismatch(w, r, int64(len(h.have)))
		return
	}
	h.store(w, r)
}

func (h *resumingCollector) store(w http.ResponseWriter, r *http.Request) {
	rest, err := io.ReadAll(r.Body)
	if err != nil {
		h.t.Error(err)
	}
	h.have = append(h.have, rest...)
	want := make([]byte, h.offer.Size)
	if _, err := h.offer.Body.ReadAt(want, 0); err != nil || !bytes.Equal(h.have, want) {
		h.t.Errorf("the file arrived with different content (%v)", err)
	}
	w.WriteHeader(http.StatusCreated)
	_, _ = w.Write(mustJSON(h.t, receiptOf(h.offer)))
}

func TestResume(t *testing.T) {
	t.Parallel()
	content := bytesOf(3 << 20)
	offer := offerOf("big", content)
	offer.Resume = true
	const mid = 1 << 20
	cases := map[string]struct {
		h     uploadState
		calls []string
	}{
		"no partial upload":           {uploadState{}, []string{"PUT 0"}},
		"partial upload":              {uploadState{have: content[:mid]}, []string{"PUT 0", "PATCH 1048576"}},
		"complete but not published":  {uploadState{have: content}, []string{"PUT 0", "PATCH 3145728"}},
		"published":                   {uploadState{have: content, complete: true}, []string{"PUT 0"}},
		"offset changed meanwhile":    {uploadState{have: content[:mid], offsetError: 7}, []string{"PUT 0", "PATCH 1048583", "PATCH 1048576"}},
		"upload grew beyond the size": {uploadState{have: append(bytes.Clone(content), 'x'), offsetError: -2}, []string{"PUT 0", "PATCH 3145727", "PUT"}},
		"offset beyond the size":      {uploadState{have: content, offsetError: 1}, []string{"PUT 0", "PUT"}},
		"upload discarded meanwhile":  {uploadState{have: content[:mid], forgets: true}, []string{"PUT 0", "PATCH 1048576", "PUT 0"}},
	}
	for name, c := range cases {
		simnet.Run(t, name, func(t *testing.T) {
			h := &resumingCollector{t: t, offer: offer, uploadState: c.h}
			h.have = bytes.Clone(c.h.have)
			r, err := newTestClient(t).Put(t.Context(), serveFunc(t, h.ServeHTTP), offer)
			if err != nil || r.Duplicate != c.h.complete {
				t.Fatalf("got %+v, %v", r, err)
			}
			if got, want := h.calls, c.calls; !slices.Equal(got, want) {
				t.Errorf("got calls %q, want %q", got, want)
			}
		})
	}
}

// offsetTenResponse responds to a PUT at offset 0 that the collector already has ten bytes.
const offsetTenResponse = "HTTP/1.1 409 X\r\nUpload-Offset: 10\r\nContent-Length: 26\r\n\r\n" + `{"code":"offset-mismatch"}`

func TestResumeOutcomes(t *testing.T) {
	t.Parallel()
	offer := offerOf("big", bytesOf(1<<20))
	offer.Resume = true
	put := func(response string) func(c *rawConn) {
		return func(c *rawConn) {
			_, _ = c.readHead()
			_, _ = io.WriteString(c, response)
			c.untilClosed()
		}
	}
	cases := map[string]struct {
		scripts []func(c *rawConn)
		outcome link.Outcome
		code    string
	}{
		"under way": {[]func(c *rawConn){
			put("HTTP/1.1 409 X\r\nContent-Length: 20\r\n\r\n" + `{"code":"under-way"}`),
		}, link.Unknown, "under-way"},
		"503 before the body": {[]func(c *rawConn){put("HTTP/1.1 503 X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")}, link.Refused, httpapi.CodeNoProblem},
		"reset during the PATCH": {[]func(c *rawConn){
			put(offsetTenResponse),
			func(c *rawConn) {
				_, _ = c.readHead()
				c.respond(100, nil)
				_, _ = io.CopyN(io.Discard, c.br, 1000)
				c.reset()
			},
		}, link.Unknown, link.CodeCut},
	}
	for name, c := range cases {
		simnet.Run(t, name, func(t *testing.T) {
			w := newRawServer(t, c.scripts...)
			within(t, time.Minute, func() {
				_, err := newTestClient(t).Put(t.Context(), w.endpoint(), offer)
				wantLinkError(t, err, c.outcome, c.code)
			})
		})
	}
}

func TestResumeTimesOutWithout100Continue(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		offer := offerOf("big", bytesOf(1<<20))
		offer.Resume = true
		patched := make(chan time.Time, 1)
		w := newRawServer(t,
			func(c *rawConn) {
				_, _ = c.readHead()
				_, _ = io.WriteString(c, offsetTenResponse)
				c.untilClosed()
			},
			func(c *rawConn) {
				patched <- time.Now()
				c.untilClosed()
			})
		_, err := newTestClient(t).Put(t.Context(), w.endpoint(), offer)
		wantLinkError(t, err, link.Refused, link.CodeNoAnswer)
		wantElapsed(t, <-patched, receiptTimeout(offer.Size))
		w.wantAccepted(t, 2)
	})
}

// A collector rereads its partial upload before it asks for the rest, which takes longer for a
// larger file. That must not count as a stall.
func TestResumeWaitsFor100Continue(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		offer := offerOf("big", bytesOf(1<<20))
		offer.Resume = true
		asked := make(chan struct{})
		w := newRawServer(t,
			func(c *rawConn) {
				_, _ = c.readHead()
				_, _ = io.WriteString(c, offsetTenResponse)
				c.untilClosed()
			},
			func(c *rawConn) {
				r, err := c.readHead()
				if err != nil {
					return
				}
				// Wait longer than an ordinary PUT would. No body may arrive in that time.
				_ = c.SetReadDeadline(time.Now().Add(continueTimeout + 200*time.Millisecond))
				if _, err := c.br.Peek(1); err == nil {
					t.Error("the body was sent before 100 Continue")
				}
				_ = c.SetReadDeadline(time.Time{})
				close(asked)
				c.respond(100, nil)
				_, _ = io.Copy(io.Discard, r.Body)
				c.respond(201, mustJSON(t, receiptOf(offer)))
			})
		within(t, time.Minute, func() {
			if _, err := newTestClient(t).Put(t.Context(), w.endpoint(), offer); err != nil {
				t.Error(err)
			}
			<-asked
		})
	})
}
