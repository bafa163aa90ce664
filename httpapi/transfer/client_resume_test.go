package transfer

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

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
