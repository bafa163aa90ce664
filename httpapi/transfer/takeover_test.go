package transfer

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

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
