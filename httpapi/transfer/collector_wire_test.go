package transfer

import (
	"context"
	"crypto/sha256"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The collector must not ask for the body before the inbox has accepted the file.
func TestContinueComesAfterTheDecision(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.begin = func(a spool.Arrival) error {
			return map[string]error{"full": spool.ErrFull, "bad": spool.ErrName}[a.Name]
		}
		in.receipts["known"] = spool.Receipt{ID: "known", Name: "a", Size: 5}
		in.limit = 100
		s := serveCollector(t, in, nil)
		for _, tc := range []struct {
			line   string
			header string
			status int
		}{
			{"PUT /a HTTP/1.1", "Idempotency-Key: known\r\nContent-Length: 5\r\nRepr-Digest: " + formatDigest(spool.Digest{}), 200},
			{"PUT /full HTTP/1.1", "Content-Length: 5", 507},
			{"PUT /bad HTTP/1.1", "Content-Length: 5", 422},
			{"PUT /a%2fb HTTP/1.1", "Content-Length: 5", 422},
			{"PUT /a HTTP/1.1", "Content-Length: 101", 413},
			{"PUT /a HTTP/1.1", "Content-Encoding: gzip\r\nContent-Length: 5", 415},
			{"PUT /a HTTP/1.1", "Relay-Cluster: other\r\nContent-Length: 5", 409},
			{"POST / HTTP/1.1", "Content-Type: text/plain\r\nContent-Length: 5", 400},
			{"PUT /new HTTP/1.1", "Content-Length: 5", 100},
		} {
			c := wiretest.Dial(t, s.addr)
			c.Send("", tc.line, "Host: x", "Expect: 100-continue", tc.header)
			resp, _ := c.ReadResponse()
			if resp.StatusCode != tc.status {
				t.Errorf("%s, %s: %d, want %d", tc.line, tc.header, resp.StatusCode, tc.status)
			}
			if tc.status == 100 {
				c.Send("hello")
				if resp, _ := c.ReadResponse(); resp.StatusCode != 201 {
					t.Errorf("after 100: %d", resp.StatusCode)
				}
			}
		}
	})
}

func TestTruncatedBody(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		header string
		ending string
	}{
		"keyed":          {"Idempotency-Key: k\r\nContent-Length: 10", "keep"},
		"plain":          {"Content-Length: 10", "drop"},
		"keyed, chunked": {"Idempotency-Key: k\r\nTransfer-Encoding: chunked", "keep"},
		"plain, chunked": {"Transfer-Encoding: chunked", "drop"},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			in := newFakeInbox(t)
			s := serveCollector(t, in, nil)
			c := wiretest.Dial(t, s.addr)
			body := "hello"
			if strings.Contains(tc.header, "chunked") {
				body = "5\r\nhello\r\n"
			}
			c.Send(body, "PUT /a HTTP/1.1", "Host: x", tc.header)
			c.CloseWrite()
			resp, response := c.ReadResponse()
			wantProblem(t, resp.StatusCode, response, 400, "short-body")
			if diff := cmp.Diff([]string{tc.ending}, in.endings()); diff != "" {
				t.Error(diff)
			}
			if tc.ending == "keep" && string(in.kept["k"]) != "hello" {
				t.Errorf("kept %q", in.kept["k"])
			}
			if _, ok := in.file("a"); ok {
				t.Error("the file was published")
			}
		})
	}
}

// contextRecorder sends the context of each request to ctx and then calls next.
type contextRecorder struct {
	next http.Handler
	ctx  chan context.Context
}

func (h contextRecorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.ctx <- r.Context()
	h.next.ServeHTTP(w, r)
}

// A complete file is published even if its sender has disconnected, so that a retry gets the
// receipt.
func TestFileIsPublishedAfterTheSenderDisconnects(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		requests := make(chan context.Context, 1)
		s := serveHandler(t, contextRecorder{newTestCollector(in), requests})
		seen := make(chan struct{})
		in.publish = func(spool.Arrival) error {
			<-(<-requests).Done() // net/http has detected the disconnect
			close(seen)
			return nil
		}
		c := wiretest.Dial(t, s.addr)
		c.Send("hello", "PUT /a HTTP/1.1", "Host: x", "Idempotency-Key: k", "Content-Length: 5")
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-seen:
		case <-time.After(time.Minute):
			t.Fatal("the file was not published")
		}
	})
}

func TestSlowBodyTimesOut(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		c := wiretest.Dial(t, s.addr)
		c.Send("hello", "PUT /a HTTP/1.1", "Host: x", "Idempotency-Key: k", "Content-Length: 10")
		start := time.Now()
		resp, body := c.ReadResponse() // send nothing more
		wantElapsed(t, start, bodyTimeout)
		wantProblem(t, resp.StatusCode, body, 408, "too-slow")
		if string(in.kept["k"]) != "hello" {
			t.Errorf("kept %q", in.kept["k"])
		}
	})
}

// A rejection is sent even if the announced body never arrives, although net/http tries to read the
// body first.
func TestRejectionDoesNotWaitForTheBody(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := serveCollector(t, newFakeInbox(t), nil)
		for _, line := range []string{"PUT /a%2fb HTTP/1.1", "HEAD /a HTTP/1.1", "GET / HTTP/1.1", "DELETE /a HTTP/1.1"} {
			c := wiretest.Dial(t, s.addr)
			c.Send("", line, "Host: x", "Content-Length: 1000")
			if _, err := http.ReadResponse(c.In, nil); err != nil {
				t.Errorf("%s: %v", line, err)
			}
		}
	})
}

// The body's read deadline must be cleared at its end. Publishing may take longer, and net/http
// would then treat the connection as broken.
func TestSlowPublishKeepsTheConnection(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		requests := make(chan context.Context, 2)
		s := serveHandler(t, contextRecorder{newTestCollector(in), requests})
		in.publish = func(spool.Arrival) error {
			select {
			case <-(<-requests).Done():
				t.Error("the request was cancelled")
			case <-time.After(2 * bodyTimeout):
			}
			return nil
		}
		c := wiretest.Dial(t, s.addr)
		for range 2 {
			c.Send("hello", "PUT /a HTTP/1.1", "Host: x", "Content-Length: 5")
			if resp, body := c.ReadResponse(); resp.StatusCode != 201 {
				t.Fatalf("%d %s", resp.StatusCode, body)
			}
		}
	})
}

func TestUploadInPieces(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		digest := sha256.Sum256([]byte("hello world"))
		key := []string{"Idempotency-Key", `"k"`, "Repr-Digest", formatDigest(digest)}
		piece := func(method, body, offset, complete string) (int, http.Header, []byte) {
			return s.do(method, "/a", strings.NewReader(body), append([]string{
				"Content-Type", partialType, headerOffset, offset, headerComplete, complete, headerLength, "11",
			}, key...)...)
		}

		if status, _, _ := s.do("HEAD", "/a", nil, key...); status != 404 {
			t.Errorf("HEAD of an unknown upload: %d", status)
		}
		status, h, _ := piece("PUT", "hel", "0", "?0")
		if status != 204 || h.Get(headerOffset) != "3" {
			t.Errorf("PUT: %d, offset %q", status, h.Get(headerOffset))
		}
		status, h, _ = s.do("HEAD", "/a", nil, key...)
		if status != 204 || h.Get(headerOffset) != "3" || h.Get(headerComplete) != "?0" || h.Get("Cache-Control") != "no-store" {
			t.Errorf("HEAD: %d %v", status, h)
		}
		status, h, body := piece("PATCH", "lo", "2", "?0")
		wantProblem(t, status, body, 409, "offset-mismatch")
		if h.Get(headerOffset) != "3" || h.Get("Retry-After") != "" {
			t.Errorf("offset mismatch: %v", h)
		}
		status, h, _ = piece("PATCH", "lo ", "3", "?0")
		if status != 204 || h.Get(headerOffset) != "6" {
			t.Errorf("PATCH: %d, offset %q", status, h.Get(headerOffset))
		}
		status, _, body = piece("PATCH", "world", "6", "?1")
		wantReceipt(t, status, body, 201, "k", "a", "hello world")
		status, h, _ = s.do("HEAD", "/a", nil, key...)
		if status != 200 || h.Get(headerComplete) != "?1" || h.Get(headerOffset) != "11" || h.Get(headerLength) != "11" {
			t.Errorf("HEAD when done: %d %v", status, h)
		}
	})
}

// If the inbox discards a small piece, the offset does not include it.
func TestOffsetComesFromTheInbox(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, inboxWithoutProgress{in}, nil)
		status, h, _ := s.do("PUT", "/a", strings.NewReader("hel"), "Idempotency-Key", "k", headerComplete, "?0")
		if status != 204 || h.Get(headerOffset) != "0" {
			t.Errorf("%d, offset %q", status, h.Get(headerOffset))
		}
	})
}

type inboxWithoutProgress struct{ *fakeInbox }

func (inboxWithoutProgress) Progress(string) (spool.Progress, error) {
	return spool.Progress{}, spool.ErrUnknown
}

func TestUnderWay(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.begin = func(spool.Arrival) error { return spool.ErrInFlight }
		s := serveCollector(t, in, nil)
		status, h, body := s.do("PUT", "/a", strings.NewReader("x"), "Idempotency-Key", "k")
		wantProblem(t, status, body, 409, "under-way")
		if h.Get("Retry-After") != "1" {
			t.Errorf("Retry-After %q", h.Get("Retry-After"))
		}
	})
}
