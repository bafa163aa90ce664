package transfer

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// The retry comes before bodyTimeout, so only the takeover can end the first request.
func TestRetryTakesOverAStalledUpload(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		wiretest.Dial(t, s.addr).Send("hello", "PUT /a HTTP/1.1", "Host: x", "Idempotency-Key: k", "Content-Length: 10")
		nodetest.Eventually(t, "the upload begins", func() (bool, string) { return len(in.endings()) == 1, "" })
		time.Sleep(takeoverAfter)
		start := time.Now()
		if status, h, _ := s.do(http.MethodHead, "/a", nil, headerKey, "k"); h.Get(headerOffset) != "5" {
			t.Errorf("got %d with the offset %q, want the 5 bytes that were received", status, h.Get(headerOffset))
		}
		wantElapsed(t, start, 0)
	})
}

func TestRetryTakesOverAStalledBatch(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		wiretest.Dial(t, s.addr).Send("--b\r\nContent-Location: /a\r\nIdempotency-Key: k\r\n\r\none\r\n--b\r\nContent-Location: /b\r\n\r\n"+strings.Repeat("x", 2*maxPartHeader),
			"POST / HTTP/1.1", "Host: x", "Content-Type: "+rawType, "Content-Length: 1000000")
		nodetest.Eventually(t, "both parts begin", func() (bool, string) { return len(in.endings()) == 2, "" })
		time.Sleep(takeoverAfter)
		start := time.Now()
		if status, _, _ := s.do(http.MethodHead, "/a", nil, headerKey, "k"); status != http.StatusOK {
			t.Errorf("got %d, want 200 for the complete part", status)
		}
		wantElapsed(t, start, 0)
	})
}

func TestBatchArrivesWhileStalledSendersHoldAllSlots(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		c := newTestCollector(newFakeInbox(t))
		c.slots = make(chan struct{}, 2)
		s := serveHandler(t, c)
		for range cap(c.slots) {
			wiretest.Dial(t, s.addr).Send("--b\r\nContent-Location: /stalled\r\n\r\n"+strings.Repeat("x", 2*maxPartHeader),
				"POST / HTTP/1.1", "Host: x", "Content-Type: "+rawType, "Content-Length: 1000000")
		}
		nodetest.Eventually(t, "all slots are held", func() (bool, string) { return len(c.slots) == cap(c.slots), "" })
		for i, r := range s.postParts(parts(20)...) {
			if r.Err != nil {
				t.Errorf("part %d: %v", i, r.Err)
			}
		}
		if len(c.slots) != cap(c.slots) {
			t.Error("the batch waited until a stalled sender timed out, or released a slot that it did not hold")
		}
	})
}

func TestRequestToALegacyCollectorIsNotReplayed(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, content := range []string{"", "content"} {
			w := newRawServer(t, func(c *rawConn) {
				_ = c.readWhole()
				c.respond(http.StatusOK, []byte(legacySuccess))
				if head, err := c.readHead(); err == nil && head.Header.Get(headerKey) == "" {
					t.Error("the request has no idempotency key, which a Go collector at this address would need")
				}
			}, func(*rawConn) { t.Error("the request was sent again") })
			s, o := newTestClient(t), offerOf("naïve name", []byte(content))
			if _, err := s.PutLegacy(t.Context(), w.endpoint(), o); err != nil {
				t.Fatal(err)
			}
			_, err := s.PutLegacy(t.Context(), w.endpoint(), o)
			wantLinkError(t, err, link.Unknown, link.CodeCut)
		}
	})
}
