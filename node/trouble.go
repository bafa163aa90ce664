package node

import (
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// trouble is one reason why something does not go on. How an outbox, an inbox and the node
// stand follows from theirs: the worst counts.
type trouble struct {
	kind, name string // of what it is about, as in the metric relay_status
	// cause is the same as long as the trouble lasts, also where reason has numbers, and for all
	// queues that have it.
	cause                  string
	status, reason, remedy string
	since                  time.Time // zero when that is not known
	files                  int
	oldest                 time.Duration // age of the first of them; 0 when that is not known
}

// worst returns the first of the stuck ones, else the first; ok when there is none.
func worst(ts []trouble) trouble {
	if i := slices.IndexFunc(ts, func(t trouble) bool { return t.status == httpapi.StatusStuck }); i >= 0 {
		return ts[i]
	}
	if len(ts) > 0 {
		return ts[0]
	}
	return trouble{status: httpapi.StatusOK}
}

// words gives the reason as a spool repeats it, with the queue that it is about.
func (t trouble) words() string {
	if t.kind == "queue" {
		return t.name + ": " + t.reason
	}
	return t.reason
}

// nodeWords gives the reason as the node repeats it, with the spool or queue that it is about.
func (t trouble) nodeWords() string {
	if t.kind == "node" || t.status == httpapi.StatusOK {
		return t.reason
	}
	return t.kind + " " + t.name + ": " + t.reason
}

const (
	// lookPause is how often the node looks how all stands.
	lookPause = 5 * time.Second
	// patience is how long a trouble lasts, or is over, before the log tells of it: a node that
	// starts may not have the table yet, and a file that fails is tried again and again.
	patience = 10 * time.Second
	// tellPause is how often the log repeats what lasts.
	tellPause = time.Hour
)

// troubleLog writes to the log what waits or is stuck: each cause once, however many files and
// queues have it, then every hour, and its end. The zero value knows nothing and writes nothing.
type troubleLog struct {
	log *slog.Logger // set before look is called

	mu    sync.Mutex
	known map[string]*toldTrouble // by cause
}

type toldTrouble struct {
	trouble
	first, seen time.Time // when it was seen first and last
	told        time.Time // last; zero before the first time
	toldStuck   bool      // it was logged as stuck
}

// loop looks at what found returns until stop is closed.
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
		if k != nil && k.seen.Equal(now) { // another queue has it as well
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

// since returns since when a trouble lasts; nil for none, or when that is not known yet.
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
