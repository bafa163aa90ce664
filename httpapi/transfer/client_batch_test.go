package transfer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
)

// offers returns n offers of the given size, with ids of the same outbox.
func offers(n, size int) []link.Offer {
	all := make([]link.Offer, n)
	file := offerOf("", bytesOf(size))
	for i := range all {
		all[i] = file
		all[i].Name = fmt.Sprintf("file %d.json", i)
		all[i].Key = fmt.Sprintf("%s%x", testID, i)
	}
	return all
}

// serveBatches starts a collector that responds to a batch with the result that line returns for
// each part.
func serveBatches(t *testing.T, line func(i int, m link.Offer, name string, body []byte) spool.Result) link.Endpoint {
	t.Helper()
	return serveFunc(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost || r.URL.Path != "/" {
			t.Errorf("got %s %s, want POST /", r.Method, r.URL.Path)
		}
		boundary, err := batchBoundary(r.Header.Get("Content-Type"))
		if err != nil {
			t.Error(err)
		}
		parts := newBatchReader(r.Body, boundary)
		var results []spool.Result
		for i := 0; ; i++ {
			h, err := parts.next()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				return // the client disconnected
			}
			m, err := parseOffer(h)
			if err != nil {
				t.Error(err)
			}
			name, err := unescapeName(h.Get("Content-Location"))
			if err != nil {
				t.Error(err)
			}
			body, err := io.ReadAll(parts)
			if err != nil {
				return // the client disconnected
			}
			results = append(results, line(i, m.Offer, name, body))
		}
		w.Header().Set("Content-Type", resultsType)
		_, _ = w.Write(encodeResults(results))
	})
}

// validResult returns the correct receipt for a part.
func validResult(_ int, m link.Offer, name string, body []byte) spool.Result {
	o := offerOf(name, body)
	o.Key = m.Key
	return spool.Result{Receipt: receiptOf(o)}
}

func TestBatchDeliversEveryFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for _, c := range []struct{ n, size int }{{1, 0}, {3, 10}, {40, 1 << 10}, {300, 1 << 10}, {5, 1 << 20}} {
			results, err := newTestClient(t).PutBatch(t.Context(), serveBatches(t, validResult), offers(c.n, c.size))
			if err != nil || len(results) != c.n {
				t.Fatalf("%d × %d: %d results, %v", c.n, c.size, len(results), err)
			}
			for i, r := range results {
				if r.Err != nil || r.Receipt.Name != fmt.Sprintf("file %d.json", i) {
					t.Errorf("%d × %d: file %d: %+v", c.n, c.size, i, r)
				}
			}
		}
	})
}

func TestBatchSendsRepeatedWatermarksOnce(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		all := offers(4, 1)
		for i := range all {
			all[i].Settled = []spool.Watermark{{Epoch: 1, Seq: 5}}
		}
		all[2].Settled = []spool.Watermark{{Epoch: 2, Seq: 6}}
		var got []string
		to := serveBatches(t, func(i int, m link.Offer, name string, body []byte) spool.Result {
			got = append(got, formatWatermarks(m.Settled))
			return validResult(i, m, name, body)
		})
		if _, err := newTestClient(t).PutBatch(t.Context(), to, all); err != nil {
			t.Fatal(err)
		}
		want := []string{"0000000000000001=5", "", "0000000000000002=6", "0000000000000001=5"}
		if !slices.Equal(got, want) {
			t.Errorf("got marks %q, want %q", got, want)
		}
	})
}

func TestBatchHasAnOutcomePerFile(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		all := offers(6, 1)
		to := serveBatches(t, func(i int, m link.Offer, name string, body []byte) spool.Result {
			a := validResult(i, m, name, body)
			switch i {
			case 1:
				return spool.Result{Err: httpapi.ProblemOf(spool.ErrNameTaken)}
			case 2:
				a.Receipt.SHA256 = spool.Digest{}
			case 3:
				return spool.Result{Err: httpapi.ProblemOf(spool.ErrFull)}
			case 4:
				a.Receipt = spool.Receipt{ID: m.Key, Duplicate: true, Settled: true}
			}
			return a
		})
		results, err := newTestClient(t).PutBatch(t.Context(), to, all)
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range []int{0, 5} {
			if results[i].Err != nil {
				t.Errorf("file %d failed because of another file: %v", i, results[i].Err)
			}
		}
		wantLinkError(t, results[1].Err, link.Permanent, "name-taken")
		wantLinkError(t, results[2].Err, link.Unknown, link.CodeBadReceipt)
		if e := mustLinkError(t, results[3].Err, link.Refused, "full"); e.RetryAfter == 0 {
			t.Error("RetryAfter is not set")
		}
		wantLinkError(t, results[4].Err, link.Settled, link.CodeSettled)
	})
}

func TestTruncatedOrWrongBatchResults(t *testing.T) {
	t.Parallel()
	all := offers(3, 1)
	var lines []string
	for _, o := range all {
		lines = append(lines, string(encodeResults([]spool.Result{{Receipt: receiptOf(o)}})))
	}
	cases := map[string]struct {
		body string
		good int // files with a receipt
		code string
	}{
		"two lines of three": {lines[0] + lines[1], 2, link.CodeBadReceipt},
		"half a line":        {lines[0] + lines[1][:20], 1, link.CodeBadReceipt},
		"garbage":            {lines[0] + "ok\n" + lines[2], 1, link.CodeBadReceipt},
		"nothing":            {"", 0, link.CodeBadReceipt},
		"wrong order":        {lines[1] + lines[0] + lines[2], 0, link.CodeBadReceipt},
		"a line of 1 MiB":    {lines[0] + strings.Repeat(" ", 1<<20) + "\n", 1, link.CodeBadReceipt},
		"unexpected status":  {lines[0] + `{"status":302}` + "\n", 1, link.CodeBadReceipt},
	}
	for name, c := range cases {
		simnet.Run(t, name, func(t *testing.T) {
			to := respondingWith(t, 200, map[string]string{"Content-Type": resultsType}, []byte(c.body))
			results, err := newTestClient(t).PutBatch(t.Context(), to, all)
			if name != "wrong order" {
				wantLinkError(t, err, link.Unknown, c.code)
			}
			for i, r := range results {
				if i < c.good {
					if r.Err != nil {
						t.Errorf("file %d: %v", i, r.Err)
					}
					continue
				}
				if name != "wrong order" || i < 2 {
					wantLinkError(t, r.Err, link.Unknown, c.code)
				}
			}
		})
	}
}

func TestWholeBatchIsRejected(t *testing.T) {
	t.Parallel()
	all := offers(3, 100)
	cases := map[string]struct {
		status  int
		typ     string
		body    []byte
		outcome link.Outcome
		code    string
	}{
		"busy":              {503, "application/problem+json", mustJSON(t, httpapi.ProblemOf(httpapi.ErrBusy)), link.Refused, "busy"},
		"bad framing":       {400, "application/problem+json", mustJSON(t, httpapi.ProblemOf(httpapi.ErrBadHeader)), link.Transient, link.CodeNoBatch},
		"too large":         {413, "application/problem+json", mustJSON(t, httpapi.ProblemOf(httpapi.ErrTooLarge)), link.Transient, link.CodeNoBatch},
		"no such path":      {404, "text/html", []byte("<html>"), link.Transient, link.CodeNoBatch},
		"no POST":           {405, "", nil, link.Transient, link.CodeNoBatch},
		"not implemented":   {501, "", nil, link.Transient, link.CodeNoBatch},
		"Node.js collector": {200, "", []byte("success"), link.Unknown, link.CodeNoBatch},
		"gateway":           {502, "", nil, link.Unknown, httpapi.CodeNoProblem},
		"redirect":          {302, "", nil, link.Unknown, link.CodeRedirect},
		"proxy":             {503, "text/plain", nil, link.Unknown, httpapi.CodeNoProblem},
	}
	for name, c := range cases {
		simnet.Run(t, name, func(t *testing.T) {
			to := respondingWith(t, c.status, map[string]string{"Content-Type": c.typ}, c.body)
			results, err := newTestClient(t).PutBatch(t.Context(), to, all)
			wantLinkError(t, err, c.outcome, c.code)
			for _, r := range results {
				wantLinkError(t, r.Err, c.outcome, c.code)
			}
		})
	}
}

func TestInterruptedBatchRefusesUnsentFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		all := offers(64, 1<<20)
		w := newRawServer(t, func(c *rawConn) {
			_, _ = c.readHead()
			c.respond(100, nil)
			_, _ = io.CopyN(io.Discard, c.br, 3<<20)
			c.reset()
		})
		within(t, time.Minute, func() {
			results, err := newTestClient(t).PutBatch(t.Context(), w.endpoint(), all)
			wantLinkError(t, err, link.Unknown, link.CodeCut)
			wantLinkError(t, results[0].Err, link.Unknown, link.CodeCut)
			wantLinkError(t, results[2].Err, link.Unknown, link.CodeCut)
			wantLinkError(t, results[63].Err, link.Refused, link.CodeCut)
		})
	})
}

func TestBatchToClosedPortIsRefused(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newRawServer(t, func(*rawConn) {})
		to := w.endpoint()
		w.close()
		results, err := newTestClient(t).PutBatch(t.Context(), to, offers(2, 1))
		wantLinkError(t, err, link.Refused, link.CodeUnreachable)
		wantLinkError(t, results[1].Err, link.Refused, link.CodeUnreachable)
	})
}

func TestBatchIsResentAfterADeadConnection(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		all := offers(3, 1)
		next := serveBatches(t, validResult)
		w := newRawServer(t, func(c *rawConn) {
			serveOnce(t, c, all[0])
			_ = c.readWhole()
		}, func(c *rawConn) { proxyTo(t, c, next) })
		s := newTestClient(t)
		if _, err := s.Put(t.Context(), w.endpoint(), all[0]); err != nil {
			t.Fatal(err)
		}
		results, err := s.PutBatch(t.Context(), w.endpoint(), all)
		if err != nil || results[2].Err != nil {
			t.Fatalf("got %+v, %v", results, err)
		}
	})
}

// proxyTo forwards one request and its response.
func proxyTo(t *testing.T, c *rawConn, to link.Endpoint) {
	r, err := c.readHead()
	if err != nil {
		return
	}
	req, err := http.NewRequest(r.Method, "http://"+to.Address+r.URL.Path, r.Body)
	if err != nil {
		return
	}
	req.Header, req.ContentLength = r.Header, r.ContentLength
	resp, err := simnet.Client(t).Transport.RoundTrip(req)
	if err != nil {
		return
	}
	defer func() { _ = resp.Body.Close() }()
	_ = resp.Write(c)
}

// The caller then sends the files individually, which reveals the file at fault.
func TestInvalidBatchIsNotSent(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		large, nameless := offerOf("a", nil), offerOf("", nil)
		large.Size, large.Body = maxBatchPartBytes+1, zeros{}
		for _, o := range []link.Offer{large, nameless, streamedOffer(bytesOf(expectAbove+1), nil)} {
			results, err := newTestClient(t).PutBatch(t.Context(), closedEndpoint(t), append(offers(1, 1), o))
			wantLinkError(t, err, link.Refused, link.CodeNoBatch)
			wantLinkError(t, results[0].Err, link.Refused, link.CodeNoBatch)
		}
	})
}

// An unreadable file aborts the request. The files before it may have arrived. The next attempt
// finds out which file is unreadable.
func TestBatchWithAFileThatCannotBeRead(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		for size, want := range map[int]link.Outcome{1: link.Refused, 1 << 20: link.Unknown} {
			all := offers(3, size)
			all[1].Body = failingReader{}
			results, err := newTestClient(t).PutBatch(t.Context(), serveBatches(t, validResult), all)
			if e := mustLinkError(t, err, want, link.CodeCut); !errors.Is(e, os.ErrPermission) {
				t.Errorf("cause %v, want the reader's", e.Err)
			}
			wantLinkError(t, results[0].Err, want, link.CodeCut)
			wantLinkError(t, results[2].Err, link.Refused, link.CodeCut)
		}
	})
}

// A file's content must survive the multipart framing, even if it resembles a delimiter.
func TestBatchCarriesAnyBytes(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		contents := [][]byte{
			[]byte("\r\n--"), []byte("--\r\n\r\n"), {}, []byte("\n"), bytes.Repeat([]byte("\r\n--"), 5000), {0},
		}
		all := offers(len(contents), 0)
		for i, c := range contents {
			all[i].Body, all[i].Size, all[i].Digest = bytes.NewReader(c), int64(len(c)), offerOf("", c).Digest
		}
		results, err := newTestClient(t).PutBatch(t.Context(), serveBatches(t, validResult), all)
		if err != nil {
			t.Fatal(err)
		}
		for i, r := range results {
			if r.Err != nil {
				t.Errorf("file %d: %v", i, r.Err)
			}
		}
	})
}
