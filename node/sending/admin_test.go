package sending

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// newAdmin serves the handlers of mustStart's outbox.
func newAdmin(t *testing.T, log io.Writer) (*Outboxes, http.Handler) {
	o, _ := mustStart(t)
	return o, admin.New(admin.Config{Logger: slog.New(slog.NewTextHandler(log, nil))}, o.Handlers())
}

func TestDropAffectsOnlyTheCountedFiles(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	o, h := newAdmin(t, &log)
	c, box := apitest.NewClient(t, h), o.dirs.roles()[0]
	if _, err := c.Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseOutbox, Name: "out"}); err != nil {
		t.Fatal(err)
	}
	change := httpapi.QueueChange{Queue: "c@c1", DryRun: true}
	queue := func(name string, total int) (counted httpapi.QueueChanged) {
		staged := filepath.Join(box.cfg.Spool, "..", name)
		nodetest.MustWrite(t, staged, name)
		if err := os.Rename(staged, filepath.Join(box.cfg.Spool, name)); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "the queue", func() (bool, string) {
			var err error
			counted, err = c.DropQueue(t.Context(), change)
			return counted.Files == total, fmt.Sprint(counted, err)
		})
		return counted
	}
	first := queue("a", 1)
	queue("b", 2)
	if strings.Contains(log.String(), "queue changed") {
		t.Errorf("a dry run was logged as a change: %s", log.String())
	}
	done, err := c.DropQueue(t.Context(), httpapi.QueueChange{Spool: "out", Queue: "c@c1", Before: first.Time})
	apitest.Check(t, httpapi.QueueChanged{Files: 1, Time: first.Time}, done, err)
	if !strings.Contains(log.String(), `change="queued files dropped" outbox=out queue=c@c1 to="" files=1 left=0`) {
		t.Errorf("log: %s", log.String())
	}
	// A time in the future would select files that arrive later.
	if done, err := c.DropQueue(t.Context(), httpapi.QueueChange{Queue: "c@c1", Before: time.Now().Add(time.Hour)}); err != nil || done.Files != 1 || done.Time.After(time.Now()) {
		t.Errorf("got %+v, %v", done, err)
	}
}

func TestInvalidQueueChanges(t *testing.T) {
	t.Parallel()
	_, h := newAdmin(t, io.Discard)
	for call, want := range map[string]string{
		`POST /v1/queues/move`:                              "bad-body",
		`POST /v1/queues/move {}`:                           "invalid",
		`POST /v1/queues/move {"queue":"c1"}`:               "invalid",
		`POST /v1/queues/move {"queue":"@c1"}`:              "invalid",
		`POST /v1/queues/drop {"queue":"c@../c1"}`:          "invalid",
		`POST /v1/queues/move {"queue":"c@c1@c2"}`:          "invalid",
		`POST /v1/queues/move {"queue":"c@c1","to":"c2"}`:   "invalid",
		`POST /v1/queues/move {"queue":"c@c1","to":"c@c1"}`: "invalid",
		`POST /v1/queues/drop {"queue":"c@c1","to":"c@c2"}`: "invalid",
		`POST /v1/queues/drop {"queue":"c@c1","dry":true}`:  "bad-body",
		`POST /v1/queues/drop {"queue":"c@c9"}`:             "not-found",
		`POST /v1/queues/drop {"queue":"c@c1","spool":"x"}`: "not-found",
		`POST /v1/queues/skip {"queue":"c1"}`:               "invalid",
		`POST /v1/queues/skip {"queue":"c@c9"}`:             "not-found",
		`POST /v1/resend {"since":"2999-01-01T00:00:00Z"}`:  "invalid",
		`POST /v1/resend {"since":"2020-01-01T00:00:00Z"}`:  "invalid", // the outbox has no archive
		`GET /v1/queues/drop`:                               "method",
		`DELETE /v1/queues`:                                 "method",
	} {
		if code, _ := apitest.Send(t, h, call); code != want {
			t.Errorf("%s: got %q, want %q", call, code, want)
		}
	}
	resp := apitest.Request(h, "POST", "/v1/queues/drop", "localhost", map[string]string{"Sec-Fetch-Site": "cross-site"})
	if resp.StatusCode != http.StatusForbidden {
		t.Errorf("cross-origin request: got %d, want 403", resp.StatusCode)
	}
}

func TestPauseAndResume(t *testing.T) {
	t.Parallel()
	_, h := newAdmin(t, io.Discard)
	client := apitest.NewClient(t, h)
	p, err := client.Pause(t.Context(), httpapi.PauseChange{Kind: httpapi.PauseOutbox, Name: "out", For: "2h", By: "ops", Why: "new disk"})
	if err != nil || p.Until.Sub(p.Since).Round(time.Minute) != 2*time.Hour || !strings.HasPrefix(p.String(), "paused by ops until 2") || !strings.HasSuffix(p.String(), "UTC: new disk") {
		t.Errorf("%s, %+v, %v", p, p, err)
	}
	for _, wrong := range []httpapi.PauseChange{{Kind: "disk", Name: "a"}, {Kind: httpapi.PauseQueue}, {Kind: httpapi.PauseQueue, Name: "a", For: "-1h"}, {Kind: httpapi.PauseQueue, Name: "a", For: "2"}, {Kind: httpapi.PauseQueue, Name: "a", Why: strings.Repeat("a", 501)}} {
		if _, err := client.Pause(t.Context(), wrong); !errors.Is(err, httpapi.ErrInvalid) {
			t.Errorf("%+v: %v", wrong, err)
		}
	}
	if first, second := client.Resume(t.Context(), httpapi.PauseOutbox, "out"), client.Resume(t.Context(), httpapi.PauseOutbox, "out"); first != nil || !errors.Is(second, httpapi.ErrNotFound) {
		t.Errorf("resumed: %v, then %v", first, second)
	}
}

// A bound at the start of the request would miss a shared file that enters the archive during the listing.
func TestResendWithoutUntilHasNoBound(t *testing.T) {
	t.Parallel()
	since := time.Unix(1e9, 0).UTC()
	for _, until := range []time.Time{{}, since.Add(time.Hour)} {
		req := httpapi.Resend{Since: since, Until: until}
		if selection, err := checkResend(&req); err != nil || !selection.Until.Equal(until) || req.Until.IsZero() {
			t.Errorf("until %v: the selection ends at %v, and the response says %v: %v", until, selection.Until, req.Until, err)
		}
	}
}
