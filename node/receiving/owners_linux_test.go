package receiving

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// mustDeliverAs opens the inbox in dir, delivers a file as a site, removes that file and returns its tag.
func mustDeliverAs(t *testing.T, dir, site string, id spool.ID, settled string) string {
	t.Helper()
	box, err := inbox.Open(t.Context(), inbox.Config{Dir: dir, AcknowledgeProcessed: true, Journal: eachJournal})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = box.Close() }()
	r, w := httptest.NewRequest(http.MethodPut, "/file", strings.NewReader("text")), httptest.NewRecorder()
	r.Header.Set("Idempotency-Key", `"`+id.String()+`"`)
	if settled != "" {
		r.Header.Set("Relay-Settled", "0000000000000007="+settled)
	}
	transfer.NewCollector(transfer.CollectorConfig{
		ID: "c1", Logger: slog.New(slog.DiscardHandler), Network: func() string { return "" }, Inbox: func() transfer.Inbox { return box }, OutboxID: box.OutboxID,
		Identify: func(*http.Request) spool.Sender { return spool.Sender{Proof: spool.ProofToken, Name: site} },
	}).ServeHTTP(w, r)
	path, tag := filepath.Join(dir, "file"), make([]byte, 1024)
	n, err := syscall.Getxattr(path, "user.bucket-relay.hops", tag)
	if err == nil {
		err = os.Remove(path)
	}
	if err != nil {
		t.Fatalf("%d %s: %v", w.Code, w.Body, err)
	}
	return string(tag[:n])
}

func TestFileThatIsRepeatedUnderAnotherNameIsRecognizable(t *testing.T) {
	dir, outbox, fileIDs := t.TempDir(), spool.NewSpoolID(), map[uint64]spool.FileID{}
	if err := inbox.CheckTags(dir); err != nil {
		t.Skip(err)
	}
	for _, step := range []struct {
		site    string
		seq     uint64
		settled string
	}{
		{"owner", 1, ""}, {"owner", 2, "1"},
		{"b", 1, ""}, {"b", 2, ""}, {"b", 3, ""}, // the outbox has moved
		{"c", 3, ""},                    // it has moved again
		{"owner", 3, ""},                // it has returned
		{"b", 9, "8"}, {"owner", 4, ""}, // another site's watermark flags nothing
	} {
		tag := mustDeliverAs(t, dir, step.site, spool.ID{Spool: outbox, Epoch: 7, Seq: step.seq}, step.settled)
		first, isRepeated := fileIDs[step.seq]
		if spool.PossibleDuplicate(tag) != isRepeated || isRepeated && spool.FileIDOf(tag) != first {
			t.Errorf("%+v: the tag is %q, and the earlier file id is %q", step, tag, first)
		}
		fileIDs[step.seq] = spool.FileIDOf(tag)
	}
}
