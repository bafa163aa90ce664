package receiving

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

func TestSiteCannotReachTheFilesOfAnotherOutbox(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	if err := inbox.CheckTags(dir); err != nil {
		t.Skip(err)
	}
	box, err := inbox.Open(t.Context(), inbox.Config{Dir: dir, AcknowledgeProcessed: true, Journal: eachJournal})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = box.Close() })
	as := func(site string) *transfer.Collector {
		return transfer.NewCollector(transfer.CollectorConfig{
			ID: "c1", Logger: log, Network: func() string { return "" }, Inbox: func() transfer.Inbox { return box }, OutboxID: box.OutboxID,
			Identify: func(*http.Request) spool.Sender { return spool.Sender{Proof: spool.ProofToken, Name: site} },
		})
	}
	outbox := spool.NewSpoolID()
	id := func(seq uint64) string { return spool.ID{Spool: outbox, Epoch: 7, Seq: seq}.String() }
	const settleAll = "0000000000000007=ffff"
	for _, step := range []struct {
		site, method  string
		seq           uint64
		header, value string
		want          int
	}{
		{"c", http.MethodHead, 1, "", "", http.StatusNotFound},
		{"a", http.MethodPut, 1, "", "", http.StatusCreated},
		{"b", http.MethodHead, 1, "Relay-Settled", settleAll, http.StatusNotFound},
		{"b", http.MethodPut, 2, "Relay-After", `"` + id(1) + `"`, http.StatusConflict},
		{"b", http.MethodPut, 2, "", "", http.StatusCreated},
		{"b", http.MethodPut, 2, "", "", http.StatusOK},
		{"b", http.MethodPut, 1 << 20, "Relay-Settled", settleAll, http.StatusCreated},
		{"a", http.MethodPut, 2, "", "", http.StatusCreated},
		{"a", http.MethodPut, 3, "", "", http.StatusCreated},
	} {
		r, w := httptest.NewRequest(step.method, "/file", strings.NewReader(step.site)), httptest.NewRecorder()
		r.Header.Set("Idempotency-Key", `"`+id(step.seq)+`"`)
		if step.header != "" {
			r.Header.Set(step.header, step.value)
		}
		as(step.site).ServeHTTP(w, r)
		if w.Code != step.want || w.Code < 300 && !strings.Contains(w.Body.String(), id(step.seq)) {
			t.Errorf("%+v: got %d %s", step, w.Code, w.Body)
		}
	}
	if got, err := box.OutboxID(outbox, spool.Sender{Proof: spool.ProofToken, Name: "a"}, false); got != outbox {
		t.Errorf("a query has bound the outbox id: %v, %v", got, err)
	}
	client := transfer.NewClient(transfer.ClientConfig{})
	defer client.Close()
	for site, want := range map[string]spool.ProcessingState{"a": spool.ProcessingPending, "c": spool.ProcessingUnknown} {
		server := httptest.NewServer(as(site))
		t.Cleanup(server.Close)
		states, err := client.Ask(t.Context(), link.Endpoint{Address: server.Listener.Addr().String()}, "", []string{id(1)})
		if err != nil || states[0].State != want {
			t.Errorf("site %s reads the outcome %+v, %v; want %v", site, states, err, want)
		}
	}
}

// statedTallies states a fixed tally for an outbox.
type statedTallies struct {
	outbox spool.SpoolID
	tally  spool.Tally
}

func (s statedTallies) Outbox() spool.SpoolID        { return s.outbox }
func (s statedTallies) Confirmed(string) spool.Tally { return s.tally }
func (statedTallies) Record(string, spool.Tally)     {}

func TestSiteCannotChangeTheTallyOfAnOutboxThatHasOnlyCompared(t *testing.T) {
	box, err := inbox.Open(t.Context(), inbox.Config{Dir: t.TempDir(), OnConflict: inbox.ConflictReplace})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = box.Close() })
	outbox := spool.NewSpoolID()
	compareAs := func(site string, stated spool.Tally) {
		server := httptest.NewServer(transfer.NewCollector(transfer.CollectorConfig{
			ID: "c1", Logger: slog.New(slog.DiscardHandler), Network: func() string { return "" }, Inbox: func() transfer.Inbox { return box }, OutboxID: box.OutboxID,
			Identify: func(*http.Request) spool.Sender { return spool.Sender{Proof: spool.ProofToken, Name: site} },
			TakeOver: func(spool.Takeover) (spool.Matches, error) {
				return spool.Matches{Files: []spool.Match{spool.MatchSame}}, nil
			},
		}))
		defer server.Close()
		client := transfer.NewClient(transfer.ClientConfig{Tallies: statedTallies{outbox, stated}})
		defer client.Close()
		q := spool.Takeover{Outbox: outbox, IsTallied: true, Files: []spool.Candidate{{Name: "file", Size: 1, SHA256: spool.Digest{1}}}}
		if _, err := client.TakeOver(t.Context(), link.Endpoint{Address: server.Listener.Addr().String()}, "", q); err != nil {
			t.Fatal(err)
		}
	}
	compareAs("a", spool.Tally{})
	compareAs("b", spool.Tally{Rollbacks: 7})
	if got, _ := box.Tally(outbox); got != (spool.Tally{Files: 1}) {
		t.Errorf("the first site has the tally %+v, want its one file", got)
	}
}
