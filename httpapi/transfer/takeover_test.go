package transfer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestCollectorWithoutTakeoverIsRecognized(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(NewCollector(CollectorConfig{Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)}))
	defer server.Close()
	client := NewClient(ClientConfig{})
	defer client.Close()
	_, err := client.TakeOver(t.Context(), link.Endpoint{Address: server.Listener.Addr().String()}, "", spool.Takeover{})
	if !errors.Is(err, ErrNoTakeover) {
		t.Errorf("got %v", err)
	}
}

func TestInvalidTakeoversAreRejected(t *testing.T) {
	t.Parallel()
	for _, body := range []string{``, `{}`, `{"files":["same"]}`, `{"files":["none","none"]}`} {
		if got, err := decodeMatches([]byte(body), []spool.Candidate{{Name: "a"}}); err == nil {
			t.Errorf("%s: got %v", body, got)
		}
	}
}

func TestTakeoverNamesItsLimits(t *testing.T) {
	t.Parallel()
	query := func(files string) string {
		return `{"outbox":"` + spool.NewSpoolID().String() + `","files":[` + files + `]}`
	}
	full := strings.Repeat("{},", spool.MaxCandidates)
	longName := `{"name":"` + strings.Repeat("x", spool.MaxPathBytes) + `"},`
	for name, c := range map[string]struct {
		body   string
		status int
		detail string
	}{
		"empty":                 {``, 422, "invalid list"},
		"no outbox":             {`{}`, 422, "not a spool id"},
		"too many files":        {query(full + "{}"), 422, "more than 512 files"},
		"far too many files":    {query(strings.Repeat(full, 100) + "{}"), 422, "more than 512 files"},
		"null beyond the limit": {query(full + "null,{}"), 422, "more than 512 files"},
		"null":                  {query("{},null,{}"), 422, "file 2 is null"},
		"too many bytes":        {query(strings.Repeat(longName, 3300) + "{}"), 413, "limit of 3276800 bytes"},
	} {
		_, err := readTakeover(strings.NewReader(c.body))
		if err == nil {
			t.Errorf("%s was accepted", name)
			continue
		}
		if p := httpapi.ProblemOf(err); p.Status != c.status || !strings.Contains(p.Detail, c.detail) {
			t.Errorf("%s: %v", name, p)
		}
	}
}

func TestLargestTakeoverFits(t *testing.T) {
	t.Parallel()
	file := spool.Candidate{Name: strings.Repeat("<", spool.MaxPathBytes), Size: math.MaxInt64, SHA256: spool.Digest{1}, Seq: math.MaxUint64}
	files := slices.Repeat([]spool.Candidate{file}, spool.MaxCandidates)
	body, err := json.Marshal(takeoverQuery{spool.NewSpoolID().String(), files})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := readTakeover(bytes.NewReader(body)); err != nil || !slices.Equal(got.Files, files) {
		t.Errorf("got %d files, %v", len(got.Files), err)
	}
}

// The inbox writes the hops to its history once for each file.
func TestTakeoverWithTooManyHopsIsRejected(t *testing.T) {
	t.Parallel()
	c := NewCollector(CollectorConfig{
		Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler),
		TakeOver: func(spool.Takeover) (spool.Matches, error) { return spool.Matches{}, nil },
	})
	r := httptest.NewRequest(methodAsk, "/"+takeoverPath, strings.NewReader(`{"outbox":"`+spool.NewSpoolID().String()+`"}`))
	r.Header.Set(headerHops, strings.Repeat("n,", maxHops)+"n")
	w := httptest.NewRecorder()
	c.ServeHTTP(w, r)
	if w.Code != http.StatusLoopDetected {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestCollectorWithoutVerificationIsRecognized(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(NewCollector(CollectorConfig{Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler)}))
	defer server.Close()
	client := NewClient(ClientConfig{})
	defer client.Close()
	_, err := client.TakeOver(t.Context(), link.Endpoint{Address: server.Listener.Addr().String()}, "", spool.Takeover{IsVerification: true})
	if !errors.Is(err, spool.ErrUnverifiable) {
		t.Errorf("got %v", err)
	}
}

func TestInvalidVerificationResultsAreRejected(t *testing.T) {
	t.Parallel()
	for _, body := range []string{``, `{"fresh":true}`, `{"files":["same"]}`, `{"files":["other"]}`, `{"obstacle":"numbered"}`, `{"obstacle":"new"}`} {
		got, err := decodeVerified([]byte(body), []spool.Candidate{{Name: "a"}})
		if err == nil || errors.Is(err, spool.ErrUnverifiable) != strings.Contains(body, "obstacle") {
			t.Errorf("%s: got %v, %v", body, got, err)
		}
	}
}

func TestVerificationIsDecoded(t *testing.T) {
	t.Parallel()
	q := spool.Takeover{Outbox: spool.NewSpoolID(), IsVerification: true, HashesAhead: true, Files: []spool.Candidate{
		{Name: strings.Repeat("x", spool.MaxPathBytes), Size: math.MaxInt64},
		{Name: "dir/ä", Mode: spool.ModePlain},
		{Name: "dir/ö", Size: 7, SHA256: spool.Digest{1}, Mode: spool.ModeExecutable},
	}}
	body := encodeVerification(q)
	if got, err := readVerification(bytes.NewReader(body)); err != nil || !reflect.DeepEqual(got, q) {
		t.Errorf("got %v, %v", got, err)
	}
	for n := range body {
		got, err := readVerification(bytes.NewReader(body[:n]))
		if err == nil && !slices.Equal(got.Files, q.Files[:len(got.Files)]) {
			t.Errorf("%d bytes: got %v", n, got)
		}
	}
	for name, files := range map[string][]spool.Candidate{
		"too many files":  make([]spool.Candidate, spool.MaxCandidates+1),
		"a long name":     {{Name: strings.Repeat("x", spool.MaxPathBytes+1)}},
		"a negative size": {{Size: -1}},
		"an unknown flag": {{Mode: 8}},
	} {
		if _, err := readVerification(bytes.NewReader(encodeVerification(spool.Takeover{Files: files}))); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

// comparingCollector calls work for each comparison. It takes the header Token as the sender's token.
func comparingCollector(work func()) *Collector {
	return NewCollector(CollectorConfig{
		Network: func() string { return "" }, Logger: slog.New(slog.DiscardHandler),
		Identify: func(r *http.Request) spool.Sender {
			if token := r.Header.Get("Token"); token != "" {
				return spool.Sender{Proof: spool.ProofToken, Token: token, Node: r.Header.Get(headerHops)}
			}
			return spool.Sender{Proof: spool.ProofMember}
		},
		TakeOver: func(q spool.Takeover) (spool.Matches, error) {
			work()
			return spool.Matches{Replaces: true, Files: slices.Repeat([]spool.Match{spool.MatchSize}, len(q.Files))}, nil
		},
	})
}

// askUntilDecided behaves as a sender does, and reports whether it gets the inbox's result.
func askUntilDecided(ctx context.Context, c *Collector, token string, node, files int) bool {
	q := spool.Takeover{Files: make([]spool.Candidate, files)}
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Minute)
		r := httptest.NewRequestWithContext(attempt, methodAsk, "/"+verifyPath, bytes.NewReader(encodeVerification(q)))
		r.Header.Set("Token", token)
		r.Header.Set(headerHops, fmt.Sprintf("%032x", node))
		w := httptest.NewRecorder()
		c.ServeHTTP(w, r)
		cancel()
		m, _ := decodeVerified(w.Body.Bytes(), q.Files)
		if !slices.Contains(m.Files, spool.MatchPending) {
			return m.Replaces
		}
	}
}

func TestComparisonsAreLimitedForEachSender(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Int32
		c := comparingCollector(func() {
			started.Add(1)
			time.Sleep(spool.TakeoverTime)
		})
		var queries sync.WaitGroup
		ask := func(token string, node, files int) {
			queries.Go(func() {
				if !askUntilDecided(t.Context(), c, token, node, files) {
					t.Errorf("token %q, node %d: no result for %d files", token, node, files)
				}
			})
			synctest.Wait()
		}
		for node := range 200 { // their comparisons take longer than a sender's timeout
			ask("a", node, 1)
			ask("", 1, 1)
		}
		ask("a", 1, 0)
		ask("b", 1, 1)
		ask("", 2, 1)
		if got, want := started.Load(), int32(2*maxComparisons+2); got != want {
			t.Errorf("%d comparisons run, want %d", got, want)
		}
		queries.Wait()
		if len(c.comparisons.bySender) > 0 {
			t.Errorf("idle senders are kept: %v", c.comparisons.bySender)
		}
	})
}

func TestQueryBehindHangingComparisonsFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := comparingCollector(func() { time.Sleep(time.Hour) })
		var queries sync.WaitGroup
		defer queries.Wait()
		for range maxComparisons {
			queries.Go(func() { askUntilDecided(t.Context(), c, "a", 1, 1) })
		}
		synctest.Wait()
		if askUntilDecided(t.Context(), c, "a", 1, 1) {
			t.Error("the sender has waited for an hour without an error")
		}
	})
}
