package node

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// trouble is one problem that delays or stops work. The status of an outbox, an inbox or the node is
// that of its worst trouble.
type trouble struct {
	kind, name string // the subject, as in the metric relay_status
	// cause identifies the trouble. It stays constant even if numbers in reason change, and is the
	// same for all affected queues.
	cause                  string
	status, reason, remedy string
	since                  time.Time // zero if unknown
	files                  int
	oldest                 time.Duration // age of the oldest affected file; 0 if unknown
}

// worst returns the first stuck trouble, or else the first trouble. If ts is empty, the result has
// status ok.
func worst(ts []trouble) trouble {
	if i := slices.IndexFunc(ts, func(t trouble) bool { return t.status == httpapi.StatusStuck }); i >= 0 {
		return ts[i]
	}
	if len(ts) > 0 {
		return ts[0]
	}
	return trouble{status: httpapi.StatusOK}
}

// words returns the reason for a spool's status, prefixed with the queue's name if there is one.
func (t trouble) words() string {
	if t.kind == "queue" {
		return t.name + ": " + t.reason
	}
	return t.reason
}

// nodeWords returns the reason for the node's status, prefixed with the spool or queue.
func (t trouble) nodeWords() string {
	if t.kind == "node" || t.status == httpapi.StatusOK {
		return t.reason
	}
	return t.kind + " " + t.name + ": " + t.reason
}

const (
	// lookPause is the interval between status checks.
	lookPause = 5 * time.Second
	// patience is how long a trouble must be present, or absent, before the change is logged. A
	// starting node may not have the table yet, and a failing file is retried repeatedly.
	patience = 10 * time.Second
	// tellPause is the interval at which a lasting trouble is logged again.
	tellPause = time.Hour
)

// troubleLog logs troubles. It logs each cause once, however many files and queues it affects, then
// hourly, and once more when it ends. The zero value is empty and logs nothing.
type troubleLog struct {
	log *slog.Logger // set before look is called

	mu    sync.Mutex
	known map[string]*toldTrouble // by cause
}

type toldTrouble struct {
	trouble
	first, seen time.Time // when it was seen first and last
	told        time.Time // when it was last logged; zero if never
	toldStuck   bool      // it was logged as stuck
}

// loop polls found and logs the result until stop is closed.
func (t *troubleLog) loop(stop <-chan struct{}, found func() []trouble) {
	tick := time.NewTicker(lookPause)
	defer tick.Stop()
	for {
		t.look(time.Now(), found())
		select {
		case <-stop:
			return
		case <-tick.C:
		}
	}
}

func (t *troubleLog) look(now time.Time, found []trouble) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.known == nil {
		t.known = map[string]*toldTrouble{}
	}
	for _, f := range found {
		k := t.known[f.cause]
		if k != nil && k.seen.Equal(now) { // another queue has the same cause
			k.files, k.oldest = k.files+f.files, max(k.oldest, f.oldest)
			continue
		}
		if k == nil {
			k = &toldTrouble{first: now}
			t.known[f.cause] = k
		}
		k.trouble, k.seen = f, now
	}
	for cause, k := range t.known {
		switch {
		case now.Sub(k.seen) >= patience:
			delete(t.known, cause)
			if !k.told.IsZero() {
				t.log.Info("no longer held up", "kind", k.kind, "name", k.name, "reason", k.reason, "after", k.seen.Sub(k.first).Round(time.Second).String())
			}
		case k.seen.Equal(now) && now.Sub(k.first) >= patience && (now.Sub(k.told) >= tellPause || k.status == httpapi.StatusStuck && !k.toldStuck):
			k.told, k.toldStuck = now, k.toldStuck || k.status == httpapi.StatusStuck
			t.log.Warn("held up", "kind", k.kind, "name", k.name, "status", k.status, "reason", k.reason, "remedy", k.remedy,
				"files", k.files, "oldest", k.oldest.Round(time.Second).String())
		}
	}
}

// since returns when a trouble began, or nil if the status is ok or the time is not known yet.
func (t *troubleLog) since(one trouble) *time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := one.since
	if k := t.known[one.cause]; k != nil && at.IsZero() {
		at = k.first
	}
	if one.status == httpapi.StatusOK || at.IsZero() {
		return nil
	}
	at = at.UTC()
	return &at
}
