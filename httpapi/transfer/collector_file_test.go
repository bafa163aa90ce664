package transfer

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// servePublished starts a collector that has published "hello" as "a" under an idempotency key.
func servePublished(t *testing.T, key string) *collectorServer {
	t.Helper()
	s := serveCollector(t, newFakeInbox(t), nil)
	status, _, body := s.do("PUT", "/a", strings.NewReader("hello"), headerKey, formatKey(key))
	wantReceipt(t, status, body, 201, key, "a", "hello")
	return s
}

// piped hides the size of a body, so that it is sent in chunks.
func piped(content string) io.Reader { return io.MultiReader(strings.NewReader(content)) }

func TestRepeatWithoutDigestIsComparedByItsBody(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, key := range []string{"k", testID} {
			s := servePublished(t, key)
			for _, content := range []string{"hello world", "hell", "jello", "", "hello"} {
				for _, body := range []io.Reader{piped(content), strings.NewReader(content)} {
					status, _, response := s.do("PUT", "/a", body, headerKey, formatKey(key))
					if content == "hello" {
						wantReceipt(t, status, response, 200, key, "a", "hello")
					} else {
						wantProblem(t, status, response, 422, "digest-conflict")
					}
				}
			}
		}
	})
}

// A sender such as curl reads the response only after it has written the body.
func TestLongerRepeatIsReadToItsEnd(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const size = 4 << 20
		conn := wiretest.Dial(t, servePublished(t, "k").addr)
		body := fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", size, strings.Repeat("x", size))
		conn.Send(body, "PUT /a HTTP/1.1", "Host: x", "Idempotency-Key: k", "Transfer-Encoding: chunked")
		if resp, _ := conn.ReadResponse(); resp.StatusCode != http.StatusUnprocessableEntity || resp.Close {
			t.Errorf("got %d, want 422 on an open connection", resp.StatusCode)
		}
	})
}

func TestRepeatedPieceMustFitThePublishedFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := servePublished(t, "k")
		for _, c := range []struct {
			method, offset, content, complete string
			status                            int
		}{
			{"PUT", "0", "hel", "?0", 200},
			{"PUT", "0", "jello", "?0", 422},
			{"PATCH", "3", "l", "?0", 200},
			{"PATCH", "3", "lo", "?1", 200},
			{"PATCH", "5", "", "?1", 200},
			{"PATCH", "3", "l", "?1", 422},
			{"PATCH", "3", "lo world", "?0", 422},
			{"PATCH", "5", " world", "?1", 422},
			{"PATCH", "9", "", "?1", 422},
		} {
			status, _, body := s.do(c.method, "/a", piped(c.content),
				headerKey, "k", "Content-Type", partialType, headerOffset, c.offset, headerComplete, c.complete)
			if status != c.status {
				t.Errorf("%+v: got %d %s", c, status, body)
			}
		}
	})
}

func TestRepeatedPartWithoutDigestIsComparedByItsBody(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const repeat = "Content-Location: /a\r\nIdempotency-Key: k\r\n\r\n"
		body := rawBatch(repeat+"hello world", repeat+"hell", repeat+"jello", repeat+"hello", "Content-Location: /b\r\n\r\nnew")
		results := servePublished(t, "k").post(rawType, strings.NewReader(body), 5)
		want := []string{"digest-conflict", "digest-conflict", "digest-conflict", "200", "201"}
		if diff := cmp.Diff(want, outcomes(results)); diff != "" {
			t.Error(diff)
		}
	})
}

func TestBodyOfARepeatIsRequestedOnlyToCompareIt(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			key, header string
			status      int
		}{
			{"k", "Repr-Digest: " + formatDigest(sha256.Sum256([]byte("hello"))), http.StatusOK},
			{testID, "Relay-Digest-Follows: ?1", http.StatusOK},
			{"k", "Relay-Digest-Follows: ?1", http.StatusContinue},
			{"k", "Upload-Length: 5", http.StatusContinue},
		} {
			conn := wiretest.Dial(t, servePublished(t, c.key).addr)
			conn.Send("", "PUT /a HTTP/1.1", "Host: x", "Expect: 100-continue", "Transfer-Encoding: chunked", "Idempotency-Key: "+c.key, c.header)
			if resp, _ := conn.ReadResponse(); resp.StatusCode != c.status {
				t.Errorf("%+v: got %d", c, resp.StatusCode)
			}
		}
	})
}

// A 422 would tell the sender to give up a file that may well be the published one.
func TestInterruptedRepeatCanBeRetried(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		conn := wiretest.Dial(t, servePublished(t, "k").addr)
		conn.Send("hel", "PUT /a HTTP/1.1", "Host: x", "Idempotency-Key: k", "Content-Length: 5")
		if resp, _ := conn.ReadResponse(); resp.StatusCode != http.StatusRequestTimeout {
			t.Errorf("got %d, want 408", resp.StatusCode)
		}
	})
}
