package transfer

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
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

func TestPutDelivers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		s := serveCollector(t, in, nil)
		digest := spool.Digest(sha256.Sum256([]byte("hello")))
		mtime := time.Date(2026, 7, 1, 12, 0, 0, 123456789, time.UTC)
		m := link.Offer{
			Arrival: spool.Arrival{Key: testID, Digest: &digest, MTime: mtime, Hops: "n8, n9", PossibleDuplicate: true}, Cluster: "cluster1",
			Settled: []spool.Watermark{{Epoch: 0xc0ffee, Seq: 7}},
		}
		h := http.Header{}
		offerHeaders{Offer: m}.each(h.Set)
		var pairs []string
		for k := range h {
			pairs = append(pairs, k, h.Get(k))
		}
		status, _, body := s.do("PUT", escapeName("ein Wort ü.txt"), strings.NewReader("hello"), pairs...)
		wantReceipt(t, status, body, 201, testID, "ein Wort ü.txt", "hello")
		want := spool.Arrival{
			Key: testID, Name: "ein Wort ü.txt", Size: 5, Digest: &digest, MTime: mtime, Hops: "n8, n9", PossibleDuplicate: true,
			Collector: "c1",
		}
		if diff := cmp.Diff(want, in.arrivals[0]); diff != "" {
			t.Errorf("arrival (-want +got):\n%s", diff)
		}
		id, _ := spool.ParseID(testID)
		if diff := cmp.Diff(m.Settled, in.marks[id.Spool]); diff != "" {
			t.Errorf("marks (-want +got):\n%s", diff)
		}

		status, _, body = s.do("PUT", escapeName("ein Wort ü.txt"), strings.NewReader("hello"), pairs...)
		wantReceipt(t, status, body, 200, testID, "ein Wort ü.txt", "hello")
	})
}

func TestPlainPut(t *testing.T) {
	t.Parallel()
	for name, body := range map[string]string{"small": "hello", "empty": "", "large": strings.Repeat("0123456789", 100_000)} {
		simnet.Run(t, name, func(t *testing.T) {
			in := newFakeInbox(t)
			s := serveCollector(t, in, nil)
			status, _, response := s.do("PUT", "/known%20size", strings.NewReader(body))
			wantReceipt(t, status, response, 201, "plain", "known size", body)
			status, _, response = s.do("PUT", "/chunked", io.MultiReader(strings.NewReader(body))) // of unknown size
			wantReceipt(t, status, response, 201, "plain", "chunked", body)
			if got, _ := in.file("chunked"); got != body {
				t.Errorf("%d bytes published, want %d", len(got), len(body))
			}
			if in.arrivals[0].Size != int64(len(body)) {
				t.Errorf("size %d", in.arrivals[0].Size)
			}
		})
	}
}

// The Node.js uploader closes the connection without reading the response.
func TestLegacyUploaderDisconnectsBeforeTheResponse(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		done := make(chan struct{})
		in.publish = func(spool.Arrival) error { close(done); return nil }
		s := serveCollector(t, in, nil)
		c := wiretest.Dial(t, s.addr)
		c.Send("hello", "PUT /a.json HTTP/1.1", "Host: "+s.addr, "Connection: close", "Content-Length: 5")
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-done:
		case <-time.After(time.Minute):
			t.Fatal("the file was not published")
		}
	})
}

func TestRejectedRequests(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		method, path string
		headers      []string
		status       int
		code         string
		retry        bool
	}{
		"slash in the name":    {"PUT", "/a/b", nil, 422, "bad-name", false},
		"escaped slash":        {"PUT", "/..%2fb", nil, 422, "bad-name", false},
		"no name":              {"PUT", "/", nil, 422, "bad-name", false},
		"query":                {"PUT", "/a?b", nil, 422, "bad-name", false},
		"empty query":          {"PUT", "/a?", nil, 422, "bad-name", false},
		"encoded":              {"PUT", "/a", []string{"Content-Encoding", "gzip"}, 415, "encoded-body", false},
		"too large":            {"PUT", "/a", []string{"X-Fill", "11"}, 413, "too-large", false},
		"range":                {"PUT", "/a", []string{"Content-Range", "bytes 1-2/3"}, 400, "bad-header", false},
		"offset":               {"PUT", "/a", []string{"Upload-Offset", "3"}, 400, "bad-header", false},
		"length":               {"PUT", "/a", []string{"Upload-Length", "3"}, 400, "bad-header", false},
		"incomplete, no key":   {"PUT", "/a", []string{"Upload-Complete", "?0"}, 400, "bad-header", false},
		"bad digest":           {"PUT", "/a", []string{"Repr-Digest", "sha-256=:AA==:"}, 400, "bad-header", false},
		"bad key":              {"PUT", "/a", []string{"Idempotency-Key", `"`}, 400, "bad-header", false},
		"bad file id":          {"PUT", "/a", []string{"Relay-File-Seed", "4711"}, 400, "bad-header", false},
		"two keys":             {"PUT", "/a", []string{"Idempotency-Key", "a", "Idempotency-Key", "b"}, 400, "bad-header", false},
		"marks without key":    {"PUT", "/a", []string{"Relay-Settled", "0000000000000001=1"}, 400, "bad-header", false},
		"other cluster":        {"PUT", "/a", []string{"Relay-Cluster", "cluster2"}, 409, "wrong-cluster", true},
		"hops":                 {"PUT", "/a", []string{"Relay-Hops", strings.Repeat("n1, ", 16) + "n1"}, 508, "too-many-hops", false},
		"cross origin":         {"PUT", "/a", []string{"Sec-Fetch-Site", "cross-site"}, 403, "cross-origin", false},
		"patch without type":   {"PATCH", "/a", nil, 400, "bad-header", false},
		"patch without key":    {"PATCH", "/a", []string{"Content-Type", partialType}, 400, "bad-header", false},
		"patch without offset": {"PATCH", "/a", []string{"Content-Type", partialType, "Idempotency-Key", "k"}, 400, "bad-header", false},
		"patch of an unknown upload": {"PATCH", "/a", []string{
			"Content-Type", partialType, "Idempotency-Key", "k", "Upload-Offset", "3", "Upload-Complete", "?1",
		}, 404, "unknown-upload", false},
		"get a file":               {"GET", "/a", nil, 405, "method", false},
		"delete":                   {"DELETE", "/a", nil, 405, "method", false},
		"post to a file":           {"POST", "/a", nil, 405, "method", false},
		"patch the root":           {"PATCH", "/", nil, 405, "method", false},
		"post, no batch":           {"POST", "/", nil, 400, "bad-header", false},
		"batch, encoded":           {"POST", "/", []string{"Content-Type", "multipart/mixed; boundary=b", "Content-Encoding", "br"}, 415, "encoded-body", false},
		"batch without a boundary": {"POST", "/", []string{"Content-Type", "multipart/mixed"}, 400, "bad-header", false},
		"batch, wrong cluster": {"POST", "/", []string{
			"Content-Type", "multipart/mixed; boundary=b", "Relay-Cluster", "cluster2",
		}, 409, "wrong-cluster", true},
	} {
		simnet.Run(t, name, func(t *testing.T) {
			in := newFakeInbox(t)
			in.limit = 10
			s := serveCollector(t, in, nil)
			body := "0123"
			if len(tc.headers) > 0 && tc.headers[0] == "X-Fill" {
				body = "0123456789+"
			}
			status, h, response := s.do(tc.method, tc.path, strings.NewReader(body), tc.headers...)
			wantProblem(t, status, response, tc.status, tc.code)
			if got := h.Get("Content-Type"); got != "application/problem+json" {
				t.Errorf("Content-Type %q", got)
			}
			if got := h.Get("Retry-After") != ""; got != tc.retry {
				t.Errorf("Retry-After %q", h.Get("Retry-After"))
			}
			if len(in.stagings) > 0 {
				t.Error("the inbox staged the file")
			}
		})
	}
}

func TestInboxErrorsBecomeProblems(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		err    error
		status int
		code   string
		retry  bool
	}{
		{spool.ErrName, 422, "bad-name", false},
		{spool.ErrDigest, 422, "digest-mismatch", false},
		{spool.ErrDigestConflict, 422, "digest-conflict", false},
		{spool.ErrNameTaken, 422, "name-taken", false},
		{spool.ErrNewer, 422, "newer-there", false},
		{httpapi.ErrTooLarge, 413, "too-large", false},
		{spool.ErrFull, 507, "full", true},
		{spool.ErrInFlight, 409, "under-way", true},
		{httpapi.ErrUnavailable, 503, "unavailable", true},
		{spool.ErrIO, 500, "io", false},
		{httpapi.ErrShort, 400, "short-body", false},
		{errors.Join(spool.ErrIO, spool.ErrInDoubt), 500, "in-doubt", true},
		{errors.New("/srv/secret: no such file"), 500, "internal", false},
	} {
		simnet.Run(t, tc.code, func(t *testing.T) {
			in := newFakeInbox(t)
			wrapped := fmt.Errorf("stage /srv/secret: %w", tc.err)
			in.begin = func(a spool.Arrival) error {
				if a.Name == "begin" {
					return wrapped
				}
				return nil
			}
			in.write = func(p []byte) error {
				if string(p) == "write" {
					return wrapped
				}
				return nil
			}
			in.publish = func(spool.Arrival) error { return wrapped }
			s := serveCollector(t, in, nil)
			for _, where := range []string{"begin", "write", "publish"} {
				status, h, body := s.do("PUT", "/"+where, strings.NewReader(where), "Idempotency-Key", "k")
				p := wantProblem(t, status, body, tc.status, tc.code)
				if got := h.Get("Retry-After") != ""; got != tc.retry {
					t.Errorf("%s: Retry-After %q", where, h.Get("Retry-After"))
				}
				if p.Detail != "" && !revealsDetail(tc.err) {
					t.Errorf("%s: the response reveals %q", where, p.Detail)
				}
			}
			if diff := cmp.Diff([]string{"drop", "publish"}, in.endings()); diff != "" && !isInterrupted(tc.err) {
				t.Error(diff)
			}
		})
	}
}

func revealsDetail(err error) bool {
	return errors.Is(err, spool.ErrName) || errors.Is(err, httpapi.ErrTooLarge)
}

func TestAllowHeaderListsTheMethods(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := serveCollector(t, newFakeInbox(t), nil)
		for path, want := range map[string]string{"/": "GET, HEAD, POST", "/a": "HEAD, PATCH, PUT"} {
			if _, h, _ := s.do("DELETE", path, nil); h.Get("Allow") != want {
				t.Errorf("%s: Allow %q, want %q", path, h.Get("Allow"), want)
			}
		}
	})
}

func TestRootDescribesTheCollector(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := serveCollector(t, newFakeInbox(t), nil)
		status, _, body := s.do("GET", "/", nil)
		if status != 200 || !strings.Contains(string(body), "collector c1") || bytes.Count(body, []byte("\n")) != 1 {
			t.Errorf("%d %q", status, body)
		}
		if status, _, _ := s.do("HEAD", "/", nil); status != 200 {
			t.Errorf("HEAD: %d", status)
		}
	})
}

func TestSettledDuplicate(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.begin = func(a spool.Arrival) error {
			return &spool.SettledError{ID: a.Key}
		}
		s := serveCollector(t, in, nil)
		status, _, body := s.do("PUT", "/a", strings.NewReader("x"), "Idempotency-Key", testID)
		r, err := parseReceipt(status, body)
		if err != nil || status != 200 || !r.Settled || r.ID != testID || r.Name != "a" || r.Collector != "c1" {
			t.Errorf("%d %+v %v", status, r, err)
		}
		if err := matchReceipt(r, link.Offer{Arrival: spool.Arrival{Key: testID, Size: 1}}); err != nil {
			t.Error(err)
		}
	})
}

func TestTooLargeWithoutDeclaredSize(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		in.limit = 10
		s := serveCollector(t, in, nil)
		status, _, body := s.do("PUT", "/a", io.MultiReader(strings.NewReader("0123456789+")))
		wantProblem(t, status, body, 413, "too-large")
		if diff := cmp.Diff([]string{"drop"}, in.endings()); diff != "" {
			t.Error(diff)
		}
	})
}

func TestPanicReleasesTheStagedFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t) // checks that the staging ended
		in.write = func([]byte) error { panic("write") }
		s := serveCollector(t, in, nil)
		c := wiretest.Dial(t, s.addr)
		c.Send("hello", "PUT /a HTTP/1.1", "Host: x", "Content-Length: 5")
		if _, err := c.In.ReadByte(); err == nil {
			t.Error("got a response, want a closed connection")
		}
		status, _, body := s.do("GET", "/", nil)
		if status != 200 {
			t.Errorf("the server failed after the panic: %d %s", status, body)
		}
	})
}

func TestWarningsAreRareAndNameTheRequest(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		in := newFakeInbox(t)
		in.begin = func(a spool.Arrival) error {
			return map[string]error{"full": spool.ErrFull, "way": spool.ErrInFlight}[a.Name]
		}
		c := newTestCollector(in)
		c.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		s := serveHandler(t, c)
		_, _, body := s.do("PUT", "/full", strings.NewReader("x"))
		p := wantProblem(t, 507, body, 507, "full")
		for range 3 {
			s.do("PUT", "/full", strings.NewReader("x"))
			s.do("PUT", "/way", strings.NewReader("x"), "Idempotency-Key", "k")
		}
		if got := strings.Count(log.String(), "\n"); got != 1 || !strings.Contains(log.String(), p.RequestID) {
			t.Errorf("%d lines, want one with request id %s:\n%s", got, p.RequestID, log.String())
		}
		time.Sleep(warningPause)
		s.do("PUT", "/full", strings.NewReader("x"))
		if got := strings.Count(log.String(), "\n"); got != 2 {
			t.Errorf("%d lines after a minute", got)
		}
	})
}

func TestContradictorySizes(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		offset, length int64
		complete       bool
		body           int64
		want           int64
		err            error
	}{
		{-1, -1, true, 5, 5, nil},
		{-1, -1, true, -1, -1, nil},
		{-1, 5, true, -1, 5, nil},
		{3, -1, true, 5, 8, nil},
		{3, 8, true, 5, 8, nil},
		{3, 9, true, 5, 0, httpapi.ErrBadHeader},
		{3, 9, false, 5, 9, nil},
		{3, 8, false, 5, 8, nil},
		{3, 7, false, 5, 0, httpapi.ErrBadHeader},
		{3, -1, false, 5, -1, nil},
		{maxCount, -1, true, 1 << 62, 0, httpapi.ErrTooLarge},
	} {
		h := http.Header{headerComplete: {formatBool(tc.complete)}}
		if tc.offset >= 0 {
			h.Set(headerOffset, formatCount(tc.offset))
		}
		if tc.length >= 0 {
			h.Set(headerLength, formatCount(tc.length))
		}
		var d delivery
		if err := d.readUpload(h, tc.body); !errors.Is(err, tc.err) || err == nil && d.Size != tc.want {
			t.Errorf("%+v: %d, %v", tc, d.Size, err)
		}
	}
}

func TestThreatUnauthorizedRequestHasNoEffect(t *testing.T) {
	c := NewCollector(CollectorConfig{
		ID: "invoicing", Cluster: "orders", Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler),
		Inbox: func() Inbox { t.Error("the inbox was accessed"); return newFakeInbox(t) },
		Authorize: func(_ *http.Request, right httpapi.Right, cluster string) error {
			if right != httpapi.RightDeliver || cluster != "orders" {
				t.Errorf("Authorize got the right %s for cluster %q", right, cluster)
			}
			return httpapi.ErrNoToken
		},
	})
	for _, what := range []string{"PUT /f", "PATCH /f", "HEAD /f", "GET /f", "POST /", "GET /"} {
		method, path, _ := strings.Cut(what, " ")
		body := strings.NewReader("content")
		w := httptest.NewRecorder()
		c.ServeHTTP(w, httptest.NewRequest(method, path, body))
		if w.Code != http.StatusUnauthorized || body.Len() < len("content") || strings.Contains(w.Body.String(), "invoicing") {
			t.Errorf("%s: %d %s, %d bytes are left", what, w.Code, w.Body, body.Len())
		}
	}
}

func TestHeaderErrorsDescribeTheExpectedFormat(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		s := serveCollector(t, newFakeInbox(t), nil)
		for _, name := range []string{
			headerKey, headerDigest, headerMTime, headerSettled, headerDigestFollows, headerPossibleDuplicate, headerOffset, headerLength, headerComplete,
		} {
			status, _, body := s.do("PUT", "/a", nil, name, "a b")
			if p := wantProblem(t, status, body, 400, "bad-header"); headerFormats[name] == "" || p.Detail != name+": want "+headerFormats[name] {
				t.Errorf("%s: %s", name, p.Detail)
			}
		}
	})
}

func TestSlashInNameIsRejectedWithARemedy(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		status, h, response := serveCollector(t, newFakeInbox(t), nil).do("PUT", "/sub/a.json", strings.NewReader("x"))
		wantProblem(t, status, response, 422, "bad-name")
		if !strings.Contains(string(response), "subdirectories: true") || h.Get(headerSubdirectories) != "" {
			t.Errorf("got %s with the headers %v, want the remedy and no %s", response, h, headerSubdirectories)
		}
	})
}
