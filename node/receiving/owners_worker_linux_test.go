package receiving

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

func TestSiteActsOnlyOnItsOwnFiles(t *testing.T) {
	dir := t.TempDir()
	if err := inbox.CheckTags(dir); err != nil {
		t.Skip(err)
	}
	box, err := inbox.Open(t.Context(), inbox.Config{Dir: dir, AcknowledgeProcessed: true, Worker: true, Journal: eachJournal})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = box.Close() }()
	r := &role{}
	r.cfg.Spool = dir
	r.cfg.Worker = true
	r.inbox.Store(box)
	r.each.status.Store(&EachStatus{})
	id := spool.ID{Spool: spool.NewSpoolID(), Epoch: 7, Seq: 1}.String()
	query := string([]byte{0, byte(len(id))}) + id
	for _, step := range []struct {
		site, request, order string
		isInInbox            bool
	}{
		{"owner", "PUT /file", "", true},
		{"other", "RELAY-ASK /follow", "recall", true},
		{"other", "RELAY-ASK /follow", "remove", true},
		{"other", "RELAY-ASK /remove", "", true},
		{"owner", "RELAY-ASK /withdraw", "", true}, // a sender of version 0.12.0 has not verified its copy
		{"owner", "RELAY-ASK /follow", "recall", false},
	} {
		method, path, _ := strings.Cut(step.request, " ")
		req, w := httptest.NewRequest(method, path, strings.NewReader(query)), httptest.NewRecorder()
		req.Header.Set("Idempotency-Key", `"`+id+`"`)
		req.Header.Set("Relay-Order", step.order)
		transfer.NewCollector(transfer.CollectorConfig{
			ID: "c1", Logger: slog.New(slog.DiscardHandler), Network: func() string { return "" },
			Inbox: func() transfer.Inbox { return box }, OutboxID: box.OutboxID, Worker: r.newWorker(),
			Identify: func(*http.Request) spool.Sender { return spool.Sender{Proof: spool.ProofToken, Name: step.site} },
		}).ServeHTTP(w, req)
		if _, err := os.Stat(filepath.Join(dir, "file")); w.Code/100 != 2 || (err == nil) != step.isInInbox {
			t.Fatalf("%+v: got %d %q, and %v", step, w.Code, w.Body, err)
		}
	}
}
