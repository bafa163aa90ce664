package delivery

import (
	"cmp"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/node/history"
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
	q.workMu.Lock() // the test takes the place of the loop
	h := q.retention.holders[0]
	items := make([]outbox.Item, n)
	for i := range items {
		items[i].ID.Seq = uint64(i)
	}
	h.add(newRetainedFiles(q.dir.files.Retain(items)), time.Now())
	return h, func(isDone func(int) bool) (asked int) {
		for files := h.sample(); len(files) > 0; {
			states := make([]spool.Processing, len(files))
			for i, f := range files {
				if states[i].State = cmp.Or(f.state().State, spool.ProcessingPending); isDone(int(h.idOf(f).Seq)) {
					states[i].State = spool.ProcessingDone
				}
			}
			h.query = &query{holder: h, target: h.target, files: files}
			h.applyResponse(h.query, states, nil, time.Now())
			if asked, files = asked+len(files), nil; len(h.changed) > 0 {
				files, h.changed = h.neighbors(), nil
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

// The consumer takes one file in 50 per round. The sender must not fall far behind, and must catch up at the end.
func TestRoundsKeepUpWithAConsumerInAnyOrder(t *testing.T) {
	const n, rounds = 10_000, 50
	shuffled := rand.New(rand.NewPCG(1, 2)).Perm(n)
	for name, c := range map[string]struct {
		position func(i int) int // when the consumer takes a file
		maxLag   int
	}{
		"in parallel":          {func(i int) int { return i/16*16 + 15 - i%16 }, 16},
		"by name, 20 prefixes": {func(i int) int { return i%20*(n/20) + i/20 }, n / 3},
		"random":               {func(i int) int { return shuffled[i] }, n / 3},
	} {
		inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
			b.distant = true
			h, round := newLargeHolder(b, n)
			lag := 0
			for done := n / rounds; done <= n; done += n / rounds {
				round(func(i int) bool { return c.position(i) < done })
				lag = max(lag, len(h.files)-(n-done))
			}
			if t.Logf("%s: at most %d files behind", name, lag); lag > c.maxLag || len(h.files) > 0 {
				t.Errorf("%s: %d files behind and %d left, want at most %d and 0", name, lag, len(h.files), c.maxLag)
			}
		})
	}
}

func TestFailedFilesHideNoOtherFiles(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		const n = 5000
		b.distant = true
		h, round := newLargeHolder(b, n)
		isPending := func(i int) bool { return i%500 == 250 }
		for i, f := range h.files {
			if !isPending(i) {
				h.setState(f, spool.Processing{State: spool.ProcessingFailed})
			}
		}
		if round(isPending); len(h.files) != h.failed {
			t.Errorf("one round has missed %d processed files", len(h.files)-h.failed)
		}
		for range 25 {
			round(func(i int) bool { return i%1000 == 777 })
		}
		if retried := n - 10 - len(h.files); retried != 5 {
			t.Errorf("25 rounds have found %d of 5 retried dead letters", retried)
		}
	})
}

func TestSampleFitsIntoOneQuery(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		h, _ := newLargeHolder(b, MaxRetained)
		for _, failed := range []int{0, 1, 222, 223, 32_768, 50_000, MaxRetained - 1, MaxRetained} {
			for _, f := range h.files[h.failed:failed] {
				h.setState(f, spool.Processing{State: spool.ProcessingFailed})
			}
			if n := len(h.sample()); n == 0 || n > link.MaxAsk {
				t.Errorf("%d failed files: the sample has %d files", failed, n)
			}
		}
	})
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

func TestRestartAsksForRetainedFilesInsteadOfSendingThem(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		inBubble(t, fsm.ModeAll, []string{"a"}, func(t *testing.T, b *retainFixture) {
			b.ordered, b.cfg.MaxConn = ordered, 1
			b.start()
			b.drop(numbered("f", 600)...)
			b.advance(time.Minute)
			b.change("a", func(in *fakeInbox) { in.down = true })
			b.deliver("unsent")
			b.stop()
			b.change("a", func(in *fakeInbox) { in.down, in.offered = false, nil })

			b.start()
			b.deliver("x")
			b.advance(time.Minute)
			b.wantRetained("a", 602, 0)
			b.wantPublished("a", append(numbered("f", 600), "unsent", "x")...)
			if offered := b.inbox("a").offered; len(offered) > 300 {
				t.Errorf("ordered %v: sent %d files again, want a few batches: %v", ordered, len(offered), offered)
			}
		})
	}
}
