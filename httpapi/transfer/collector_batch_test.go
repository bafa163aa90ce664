package transfer

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// part returns an offer with its digest.
func part(key, name, content string) link.Offer {
	digest := spool.Digest(sha256.Sum256([]byte(content)))
	return link.Offer{
		Arrival: spool.Arrival{Key: key, Name: name, Size: int64(len(content)), Digest: &digest}, Body: strings.NewReader(content),
	}
}

// parts returns n offers named f0, f1, ….
func parts(n int) []link.Offer {
	ps := make([]link.Offer, n)
	for i := range ps {
		ps[i] = part(fmt.Sprintf("k%d", i), fmt.Sprintf("f%d", i), fmt.Sprintf("content %d", i))
	}
	return ps
}

func batchOf(ps ...link.Offer) *batch { return newBatch(ps) }

// postParts sends the offers as a batch and returns the results.
func (s *collectorServer) postParts(ps ...link.Offer) []spool.Result {
	s.t.Helper()
	b := batchOf(ps...)
	return s.post(b.contentType(), b.body(), len(ps))
}

// post sends an encoded batch of n parts and returns the results.
func (s *collectorServer) post(contentType string, body io.Reader, n int) []spool.Result {
	s.t.Helper()
	status, h, response := s.do("POST", "/", body, "Content-Type", contentType)
	if status != 200 || h.Get("Content-Type") != resultsType {
		s.t.Fatalf("%d %s: %s", status, h.Get("Content-Type"), response)
	}
	results, err := decodeResults(bytes.NewReader(response), n)
	if err != nil {
		s.t.Fatalf("%v: %s", err, response)
	}
	return results
}

// outcome returns the status of a receipt or the code of a problem.
func outcome(a spool.Result) string {
	if p, ok := errors.AsType[*httpapi.Problem](a.Err); ok {
		return p.Code
	}
	return fmt.Sprint(statusOf(a.Receipt))
}

func outcomes(results []spool.Result) []string {
	var words []string
	for _, a := range results {
		words = append(words, outcome(a))
	}
	return words
}

func TestBatch(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		ps := []link.Offer{part(testID, "a", "one"), part("k1", "ü b", ""), part("", "plain", "x\r\n--y\r\n")}
		mtime := time.Date(1999, 12, 31, 23, 59, 59, 1, time.UTC)
		ps[0].MTime, ps[0].Hops, ps[0].Cluster = mtime, "n7", "cluster1"
		ps[0].Settled = []spool.Watermark{{Epoch: 1, Seq: 2}}
		results := s.postParts(ps...)
		if diff := cmp.Diff([]string{"201", "201", "201"}, outcomes(results)); diff != "" {
			t.Fatal(diff)
		}
		for name, want := range map[string]string{"a": "one", "ü b": "", "plain": "x\r\n--y\r\n"} {
			if got, ok := in.file(name); !ok || got != want {
				t.Errorf("%s: %q", name, got)
			}
		}
		if a := in.arrivals[0]; !a.MTime.Equal(mtime) || a.Hops != "n7" || a.Size != 3 || a.Key != testID {
			t.Errorf("arrival %+v", a)
		}
		if id, _ := spool.ParseID(testID); len(in.marks[id.Spool]) != 1 {
			t.Error("the watermarks did not reach the inbox")
		}
		if r := results[1].Receipt; r.ID != "k1" || r.Name != "ü b" || r.Collector != "c1" || r.Durability != DurabilityGroup {
			t.Errorf("receipt %+v", r)
		}
		if diff := cmp.Diff([]string{"200", "201"}, outcomes(s.postParts(part(testID, "a", "one"), part("k2", "c", "new")))); diff != "" {
			t.Error(diff)
		}
	})
}

// rawBatch joins parts, each with its headers, with the boundary "b".
func rawBatch(parts ...string) string {
	var s strings.Builder
	for i, p := range parts {
		if i > 0 {
			s.WriteString("\r\n")
		}
		s.WriteString("--b\r\n" + p)
	}
	return s.String() + "\r\n--b--\r\n"
}

const rawType = "multipart/mixed; boundary=b"

func TestBadPartDoesNotAffectOthers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.begin = func(a spool.Arrival) error {
			return map[string]error{"taken": spool.ErrNameTaken, "full": spool.ErrFull}[a.Name]
		}
		in.publish = func(a spool.Arrival) error { return map[string]error{"eio": spool.ErrIO}[a.Name] }
		s := serveCollector(t, in, nil)
		digest := formatDigest(sha256.Sum256([]byte("other")))
		good := "Content-Location: /good\r\n\r\ngood"
		for _, tc := range []struct{ want, part string }{
			{"name-taken", "Content-Location: /taken\r\n\r\nx"},
			{"full", "Content-Location: /full\r\n\r\nx"},
			{"io", "Content-Location: /eio\r\n\r\nx"},
			{"bad-name", "Content-Location: /a/b\r\n\r\nx"},
			{"bad-name", "Content-Location: /%zz\r\n\r\nx"},
			{"bad-header", "Content-Length: 1\r\n\r\nx"},
			{"bad-header", "\r\nx"},
			{"bad-header", "Content-Location: /a\r\nContent-Location: /b\r\n\r\nx"},
			{"bad-header", "Content-Location: /a\r\nContent-Length: -1\r\n\r\nx"},
			{"bad-header", "Content-Location: /a\r\nRelay-Mtime: now\r\n\r\nx"},
			{"bad-header", "Content-Location: /a\r\nRelay-Digest-Follows: ?1\r\n\r\nx"},
			{"bad-header", "no header\r\n\r\nx"},
			{"bad-header", "Content-Location: /no-empty-line"},
			{"bad-header", "Content-Location: /a\r\nX-Long: " + strings.Repeat("x", maxPartHeader) + "\r\n\r\nx"},
			{"short-body", "Content-Location: /a\r\nContent-Length: 2\r\n\r\nx"},
			{"short-body", "Content-Location: /a\r\nContent-Length: 1\r\n\r\nxx"},
			{"digest-mismatch", "Content-Location: /a\r\nRepr-Digest: " + digest + "\r\n\r\nx"},
			{"encoded-body", "Content-Location: /a\r\nContent-Encoding: gzip\r\n\r\nx"},
			{"encoded-body", "Content-Location: /a\r\nContent-Transfer-Encoding: base64\r\n\r\neA=="},
			{"too-large", "Content-Location: /a\r\nContent-Length: 8388609\r\n\r\nx"},
			{"too-large", "Content-Location: /a\r\n\r\n" + strings.Repeat("x", maxBatchPartBytes+1)},
			{"wrong-cluster", "Content-Location: /a\r\nRelay-Cluster: cluster2\r\n\r\nx"},
			{"too-many-hops", "Content-Location: /a\r\nRelay-Hops: " + strings.Repeat("n,", 16) + "n\r\n\r\nx"},
		} {
			results := s.post(rawType, strings.NewReader(rawBatch(good, tc.part, good)), 3)
			if diff := cmp.Diff([]string{"201", tc.want, "201"}, outcomes(results)); diff != "" {
				t.Errorf("%.60q: %s", tc.part, diff)
			}
		}
	})
}

func TestBrokenTailOfABatch(t *testing.T) {
	t.Parallel()
	whole := "--b\r\nContent-Location: /a\r\n\r\none\r\n--b\r\nContent-Location: /b\r\n\r\ntwo"
	for name, tc := range map[string]struct {
		tail string
		want []string
	}{
		"cut in a part":        {"", []string{"201", "short-body"}},
		"cut in a header":      {"\r\n--b\r\nContent-Loc", []string{"201", "201", "short-body"}},
		"cut after a boundary": {"\r\n--b\r\n", []string{"201", "201", "short-body"}},
		"no boundary":          {"\r\n--bx", []string{"201", "short-body"}},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			in := newFakeInbox(t)
			s := serveCollector(t, in, nil)
			results := s.post(rawType, strings.NewReader(whole+tc.tail), 3)
			if diff := cmp.Diff(tc.want, outcomes(results)); diff != "" {
				t.Error(diff)
			}
			if got, _ := in.file("a"); got != "one" {
				t.Errorf("the complete part has the content %q", got)
			}
		})
	}
	s := serveCollector(t, newFakeInbox(t), nil)
	if diff := cmp.Diff([]string{"bad-header"}, outcomes(s.post(rawType, strings.NewReader("preamble"), 1))); diff != "" {
		t.Error(diff)
	}
	if results := s.post(rawType, strings.NewReader("--b--\r\n"), 0); len(results) != 0 {
		t.Errorf("empty batch: %v", outcomes(results))
	}
}

// If the sender's connection breaks, the complete parts are still published.
func TestInterruptedBatchPublishesCompleteParts(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		c := wiretest.Dial(t, s.addr)
		c.Send("--b\r\nContent-Location: /a\r\nIdempotency-Key: k\r\n\r\none\r\n--b\r\nContent-Location: /b\r\n\r\ntw",
			"POST / HTTP/1.1", "Host: x", "Content-Type: "+rawType, "Content-Length: 1000")
		c.CloseWrite()
		resp, body := c.ReadResponse()
		results, err := decodeResults(bytes.NewReader(body), 2)
		if err != nil || resp.StatusCode != 200 {
			t.Fatalf("%d %v", resp.StatusCode, err)
		}
		if diff := cmp.Diff([]string{"201", "short-body"}, outcomes(results)); diff != "" {
			t.Error(diff)
		}
	})
}

func TestSlowBatchTimesOut(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		c := wiretest.Dial(t, s.addr)
		c.Send("--b\r\nContent-Location: /a\r\n\r\none\r\n--b\r\nContent-Location: /b\r\n\r\ntw",
			"POST / HTTP/1.1", "Host: x", "Content-Type: "+rawType, "Content-Length: 1000")
		start := time.Now()
		_, body := c.ReadResponse() // send nothing more
		wantElapsed(t, start, bodyTimeout)
		results, err := decodeResults(bytes.NewReader(body), 2)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]string{"201", "too-slow"}, outcomes(results)); diff != "" {
			t.Error(diff)
		}
	})
}

// All parts must be in Publish at the same time, so that they share one group commit.
func TestPartsArePublishedTogether(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const n = publishGroup
		in := newFakeInbox(t)
		arrived, all := make(chan struct{}, n), make(chan struct{})
		in.publish = func(spool.Arrival) error {
			arrived <- struct{}{}
			select {
			case <-all:
				return nil
			case <-time.After(time.Minute):
				return errors.New("the parts were not published together")
			}
		}
		go func() {
			for range n {
				<-arrived
			}
			close(all)
		}()
		s := serveCollector(t, in, nil)
		for i, a := range s.postParts(parts(n)...) {
			if a.Err != nil || a.Receipt.Name != fmt.Sprintf("f%d", i) {
				t.Fatalf("part %d: %v %v", i, a.Receipt, a.Err)
			}
		}
	})
}

// A group of parts is published before the rest of the batch is read. That limits the open files of
// a batch and leaves slots for other batches.
func TestGroupIsPublishedBeforeTheRest(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for group, slots := range map[int]struct{ all, taken int }{publishGroup: {maxStagedParts, 0}, 64: {256, 0}, 32: {256, 192}} {
			in := newFakeInbox(t)
			published := make(chan struct{}, group+1)
			in.publish = func(spool.Arrival) error { published <- struct{}{}; return nil }
			in.begin = func(a spool.Arrival) error {
				if a.Name == fmt.Sprintf("f%d", group) {
					select {
					case <-published:
					case <-time.After(time.Minute):
						return errors.New("the first group was not published")
					}
				}
				return nil
			}
			c := newTestCollector(in)
			c.slots = make(chan struct{}, slots.all)
			for range slots.taken {
				c.slots <- struct{}{}
			}
			s := serveHandler(t, c)
			for i, a := range s.postParts(parts(group + 1)...) {
				if a.Err != nil {
					t.Fatalf("part %d: %v", i, a.Err)
				}
			}
		}
	})
}

func TestBatchOfTooManyParts(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		results := s.postParts(parts(maxBatchParts + 2)...)
		if len(results) != maxBatchParts+1 {
			t.Fatalf("%d results", len(results))
		}
		for i, a := range results {
			want := "201"
			if i == maxBatchParts {
				want = "too-large"
			}
			if outcome(a) != want {
				t.Fatalf("part %d: %s", i, outcome(a))
			}
		}
	})
}

// The rest of the body exceeds the socket buffers, so the collector must drain it before the client
// reads the response.
func TestPartlyProcessedBatchGetsItsResponse(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		rest := strings.Repeat("x", 8*simnet.BufferBytes)
		one := "Content-Location: /f\r\n\r\n1"
		for what, tc := range map[string]struct {
			batch string
			lines int
		}{
			"too many parts":    {strings.Repeat("--b\r\n"+one+"\r\n", maxBatchParts+1) + rest, maxBatchParts + 1},
			"more than a batch": {rawBatch(one) + rest, 1},
		} {
			s := serveCollector(t, newFakeInbox(t), nil)
			conn := wiretest.Dial(t, s.addr)
			conn.Send(tc.batch, "POST / HTTP/1.1", "Host: "+s.addr, "Content-Type: "+rawType, // most clients write the whole request before they read
				fmt.Sprint("Content-Length: ", len(tc.batch)))
			_, response := conn.ReadResponse()
			results, err := decodeResults(bytes.NewReader(response), tc.lines)
			if err != nil || len(results) != tc.lines || outcome(results[0]) != "201" {
				t.Errorf("%s: %d results, %v", what, len(results), err)
			}
		}
	})
}

// A batch that runs out of slots publishes its staged parts and continues.
func TestBatchWithFewerSlotsThanParts(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		c := newTestCollector(in)
		c.slots = make(chan struct{}, 2)
		s := serveHandler(t, c)
		for i, a := range s.postParts(parts(7)...) {
			if a.Err != nil {
				t.Errorf("part %d: %v", i, a.Err)
			}
		}
		if len(c.slots) != 0 {
			t.Errorf("%d slots were not released", len(c.slots))
		}
	})
}

// A panic in the inbox aborts the request but does not crash the process.
func TestPanicWhilePublishing(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.published = func() { panic("publish") }
		c := newTestCollector(in)
		s := serveHandler(t, c)
		raw := wiretest.Dial(t, s.addr)
		body := rawBatch("Content-Location: /a\r\n\r\nx", "Content-Location: /b\r\n\r\nx")
		raw.Send(body, "POST / HTTP/1.1", "Host: x", "Content-Type: "+rawType, fmt.Sprint("Content-Length: ", len(body)))
		if _, err := raw.In.ReadByte(); err == nil {
			t.Error("got a response, want a closed connection")
		}
		if len(c.slots) != 0 {
			t.Errorf("%d slots were not released", len(c.slots))
		}
	})
}

func TestPanicInABatchReleasesStagedFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t) // checks that every staging ended
		in.write = func(p []byte) error {
			if string(p) == "content 2" {
				panic("write")
			}
			return nil
		}
		c := newTestCollector(in)
		s := serveHandler(t, c)
		b := batchOf(parts(4)...)
		body, err := io.ReadAll(b.body())
		if err != nil {
			t.Fatal(err)
		}
		raw := wiretest.Dial(t, s.addr)
		raw.Send(string(body), "POST / HTTP/1.1", "Host: x", "Content-Type: "+b.contentType(), fmt.Sprint("Content-Length: ", len(body)))
		if _, err := raw.In.ReadByte(); err == nil {
			t.Error("got a response, want a closed connection")
		}
		if len(c.slots) != 0 {
			t.Errorf("%d slots were not released", len(c.slots))
		}
	})
}

func TestBatchesLeaveMostOfTheOpenFilesToOthers(t *testing.T) {
	for limit, want := range map[int]int{0: maxStagedParts, 3: 1, 1024: 256, 65536: maxStagedParts} {
		if got := cap(NewCollector(CollectorConfig{MaxOpenFiles: limit}).slots); got != want {
			t.Errorf("limit %d: %d parts may be open, want %d", limit, got, want)
		}
	}
}
