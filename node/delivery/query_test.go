package delivery

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/sendwindow"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// newLargeHolder returns a holder with n pending files and no directory entries, and a function that runs one
// round of queries. isDone decides the state of the file that was added at index i. The function returns how
// many files the round has asked for.
func newLargeHolder(b *retainFixture, n int) (*holder, func(isDone func(i int) bool) int) {
	b.start()
	b.deliver("first")
	b.consume("a", spool.ProcessingDone)
	b.advance(time.Hour)
	q := b.up.queues["c@a"]
	q.turn.Lock() // the test takes the place of the loop
	h := q.retention.holders[0]
	items := make([]outbox.Item, n)
	for i := range items {
		items[i].ID.Seq = uint64(i)
	}
	h.add(q.dir.files.Retain(items), time.Now())
	return h, func(isDone func(int) bool) (asked int) {
		for files := h.sample(); len(files) > 0; {
			states := make([]spool.Processing, len(files))
			for i, f := range files {
				if states[i].State = spool.ProcessingPending; isDone(int(h.idOf(f).Seq)) {
					states[i].State = spool.ProcessingDone
				}
			}
			h.query = &query{holder: h, target: h.target, files: files}
			h.query.applyLocked(states, nil, time.Now())
			if asked, files = asked+len(files), nil; len(h.leads) > 0 {
				files, h.leads = h.neighbors(), nil
			}
		}
		return asked
	}
}

func TestCostOfARoundFollowsTheConsumersProgress(t *testing.T) {
	const n = 30_000
	for name, c := range map[string]struct {
		isDone func(i int) bool
		done   int
	}{
		"stopped consumer":          {func(int) bool { return false }, 0},
		"oldest files":              {func(i int) bool { return i < 3000 }, 3000},
		"all files":                 {func(int) bool { return true }, n},
		"newest files":              {func(i int) bool { return i >= n-300 }, 300},
		"files behind blocked ones": {func(i int) bool { return i >= 5000 && i < 20000 }, 15000},
	} {
		inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
			b.distant = true
			h, round := newLargeHolder(b, n)
			if asked, most := round(c.isDone), 100+4*c.done; len(h.files) != n-c.done || asked > most {
				t.Errorf("%s: %d files finished and %d asked for, want %d and at most %d", name, n-len(h.files), asked, c.done, most)
			}
		})
	}
}

func TestSamplesCoverAllFiles(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		h, round := newLargeHolder(b, 10*nearSample)
		for range 10 {
			round(func(int) bool { return false })
		}
		if i := slices.IndexFunc(h.files, func(f *retainedFile) bool { return f.state().State == "" }); i >= 0 {
			t.Errorf("no query has asked for file %d", i)
		}
	})
}

func TestDistantStoppedConsumerGetsFewQueries(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.distant = true
		b.start()
		b.deliver("f1")
		b.advance(24 * time.Hour)
		before := b.inbox("a").queries
		b.advance(24 * time.Hour)
		if n := b.inbox("a").queries - before; n < 96 || n > 128 {
			t.Errorf("%d queries a day, want one in about 15 minutes", n)
		}
		b.consume("a", spool.ProcessingDone)
		b.routes(to("c"))
		b.routes(to("c"), cluster("c", fsm.ModeOne, "a")) // a collector that returns is asked soon
		b.advance(time.Minute)
		b.wantEmpty()
	})
}

func TestDistantReplacementIsRefilledSoonAfterItStartsListening(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.distant = true
		b.start()
		b.deliver("f1")
		b.change("a", func(in *fakeInbox) { in.down = true })
		b.advance(24 * time.Hour)
		handedOver := cluster("c", fsm.ModeOne, "a")
		handedOver.Collectors[0].Token = "new"
		b.routes(to("c"), handedOver)
		b.advance(time.Second)
		b.replace("a")
		b.advance(5 * time.Second)
		b.wantPublished("a", "f1?")
	})
}

func TestQueriesObeyTheSendWindow(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		var err error
		if b.cfg.SendWindow, err = sendwindow.Parse("00:00-01:00 UTC"); err != nil {
			t.Fatal(err)
		}
		b.start()
		b.deliver("f1")
		b.advance(time.Hour)
		b.consume("a", spool.ProcessingDone)
		b.advance(22 * time.Hour)
		b.wantRetained("a", 1, 0)
		b.advance(time.Hour + time.Second)
		b.wantEmpty()
	})
}

func TestHistoryRecordsEachOutcomeOnce(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		var mu sync.Mutex
		var events []history.Event
		log, err := history.Open(history.Config{
			Dir: t.TempDir(), LimitBytes: 1 << 20, FreeBytes: func() int64 { return 1 << 40 }, Logger: slog.New(slog.DiscardHandler),
			Observe: func(added []history.Event) {
				mu.Lock()
				defer mu.Unlock()
				events = append(events, added...)
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { b.stop(); _ = log.Close() }()
		b.cfg.History = log
		b.start()
		for name, last := range map[string]spool.ProcessingState{"processed": spool.ProcessingDone, "discarded": spool.ProcessingDiscarded} {
			b.deliver(name)
			for _, state := range []spool.ProcessingState{spool.ProcessingFailed, spool.ProcessingPending, spool.ProcessingFailed, last} {
				b.consume("a", state, name)
				b.advance(10 * time.Minute)
			}
			mu.Lock()
			var kinds []string
			for _, e := range events {
				kinds = append(kinds, strings.TrimSpace(string(e.Kind)+" "+e.Reason))
				if e.ID != events[0].ID || e.Queue != "c@a" || e.Name != name || e.Retained != (e.Kind == history.Delivered) {
					t.Errorf("event %+v", e)
				}
			}
			events = nil
			mu.Unlock()
			if want := []string{"delivered", "failed exit code 65", "failed exit code 65", name}; !slices.Equal(kinds, want) {
				t.Errorf("events %q, want %q", kinds, want)
			}
		}
	})
}

// setMTimes sets the modification time of the queued files that end in suffix. The bubble's clock is years behind the disk's.
func (b *retainFixture) setMTimes(suffix string, mtime time.Time) {
	b.t.Helper()
	for _, path := range b.remaining() {
		if !strings.HasSuffix(path, suffix) {
			continue
		}
		if err := os.Chtimes(filepath.Join(b.dir, path), mtime, mtime); err != nil {
			b.t.Fatal(err)
		}
	}
}

func TestRestartAsksForRetainedFilesInsteadOfSendingThem(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		inBubble(t, fsm.ModeAll, []string{"a"}, func(t *testing.T, b *retainFixture) {
			b.ordered, b.cfg.MaxConn = ordered, 1
			before := time.Now().Add(-time.Hour)
			b.start()
			b.drop(numbered("f", 600)...)
			b.advance(time.Minute)
			b.change("a", func(in *fakeInbox) { in.down = true })
			b.deliver("unsent")
			b.stop()
			b.setMTimes("", before)
			b.setMTimes("f0500", time.Now()) // the collector must compare its digest
			b.change("a", func(in *fakeInbox) { in.down, in.offered = false, nil })

			b.start()
			b.deliver("x")
			b.advance(time.Minute)
			b.wantRetained("a", 602, 0)
			b.wantPublished("a", append(numbered("f", 600), "unsent", "x")...)
			if offered := b.inbox("a").offered; len(offered) > 300 || !slices.Contains(offered, "f0500") {
				t.Errorf("ordered %v: sent %d files again, want a few batches and f0500: %v", ordered, len(offered), offered)
			}
		})
	}
}
