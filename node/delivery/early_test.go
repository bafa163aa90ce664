//go:build unix

package delivery

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// earlyBench is an uploader that has sent the file "first" to its collector x.
type earlyBench struct {
	*bench
	atSync atomic.Pointer[func() error] // is called once, before the next sync of the queue
}

// syncHook is a directory whose queues ask the test before they are synced.
type syncHook struct {
	disk.Dir
	b *earlyBench
}

func (d syncHook) Unwrap() disk.Dir { return d.Dir }

func (d syncHook) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return syncHook{sub, d.b}, nil
}

func (d syncHook) Sync() error {
	if strings.HasSuffix(d.Path(), "@x") {
		if do := d.b.atSync.Swap(nil); do != nil {
			if err := (*do)(); err != nil {
				return err
			}
		}
	}
	return d.Dir.Sync()
}

func withEarly(t *testing.T, test func(*testing.T, *earlyBench), before ...func(*bench)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &earlyBench{bench: newBench(t, to("c"), cluster("c", fsm.ModeOne, "x"))}
		b.ready = intake.Rename
		b.openDir = func(path string) (disk.Dir, error) {
			d, err := disk.Open(path)
			return syncHook{d, b}, err
		}
		for _, change := range before {
			change(b.bench)
		}
		b.start()
		b.send("first", nil)
		test(t, b)
	})
}

// send drops a file and lets half a second pass. atSync is called before its claim is synced.
func (b *earlyBench) send(name string, atSync func() error) {
	synctest.Wait()
	if atSync != nil {
		b.atSync.Store(&atSync)
	}
	b.drop(name)
	b.pass(earlyWait / 2)
}

func (b *earlyBench) wantBegun(names ...string) {
	b.t.Helper()
	b.net.mu.Lock()
	defer b.net.mu.Unlock()
	if !slices.Equal(b.net.begun, names) {
		b.t.Errorf("begun early: %q, want %q", b.net.begun, names)
	}
}

func (b *earlyBench) wantOffers(n int) {
	b.t.Helper()
	if got := b.net.offersTo("x"); len(got) != n {
		b.t.Errorf("offers: %+v, want %d", got, n)
	}
}

func takes(d time.Duration) func() error { return func() error { time.Sleep(d); return nil } }

func TestLoneFileTravelsWhileItsClaimIsSyncedAndIsPublishedAfterIt(t *testing.T) {
	withEarly(t, func(_ *testing.T, b *earlyBench) {
		b.send("a", takes(earlyWait*3/4))
		b.wantBegun("a")
		b.wantHas("x", "first")
		b.pass(earlyWait)
		b.wantHas("x", "first", "a")
		b.wantOffers(2)
		b.wantEmpty()
	})
}

func TestFileWhoseClaimIsLateIsSentAgain(t *testing.T) {
	for _, sync := range []func() error{takes(2 * earlyWait), func() error { return errors.New("the disk fails") }} {
		withEarly(t, func(_ *testing.T, b *earlyBench) {
			b.send("a", sync)
			b.wantBegun("a")
			b.wantHas("x", "first")
			b.pass(time.Minute)
			b.wantHas("x", "first", "a")
			b.wantOffers(2)
			b.wantEmpty()
		})
	}
}

func TestRequestThatIsBeingCutIsNotTakenOver(t *testing.T) {
	withEarly(t, func(_ *testing.T, b *earlyBench) {
		b.send("a", takes(earlyWait+b.net.delay/2))
		b.pass(earlyWait/2 + 2*b.net.delay)
		b.wantHas("x", "first", "a")
		b.send("b", nil) // the disk may be as slow again, and the collector still busy with what was cut
		b.wantBegun("a")
	})
}

func TestFileRightAfterAnotherDoesNotBeginEarly(t *testing.T) {
	withEarly(t, func(_ *testing.T, b *earlyBench) {
		b.drop("a")
		b.pass(earlyAfter)
		b.send("b", nil)
		b.wantBegun("a")
		b.wantHas("x", "first", "a", "b")
	})
}

func TestCollectorThatCantBeReachedIsWaitedForOnce(t *testing.T) {
	withEarly(t, func(_ *testing.T, b *earlyBench) {
		b.net.set(func(string, transfer.Offer, bool) error { return failWith(transfer.Refused, transfer.CodeUnreachable) })
		b.send("a", nil)
		b.wantOffers(2)
	})
}

func TestOnlySmallFilesForAnIdleCollectorBeginEarly(t *testing.T) {
	withEarly(t, func(t *testing.T, b *earlyBench) {
		for size, begins := range map[int64]bool{0: false, 1: true, heldFile: true, heldFile + 1: false} {
			if got := b.up.viewer("c@x", size) != nil; got != begins {
				t.Errorf("%d bytes: %v", size, got)
			}
		}
		for name, change := range map[string]func(*queue){
			"it left the table":   func(q *queue) { q.listed = false },
			"it fails":            func(q *queue) { q.breaker.state = fails },
			"it has a request":    func(q *queue) { q.largeSending = 1 },
			"it has just had one": func(q *queue) { q.lastEnd = time.Now() },
			"it lacks marks":      func(q *queue) { q.toldEarlier = false },
		} {
			q := &queue{tableEntry: tableEntry{listed: true}, seen: seen{kind: peerRelay, toldEarlier: true}}
			before := q.mayBeginEarlyLocked()
			if change(q); !before || q.mayBeginEarlyLocked() {
				t.Errorf("%s: before %v, then %v", name, before, q.mayBeginEarlyLocked())
			}
		}
	})
}

func TestOnlyTheSameOfferTakesAnEarlyRequestOver(t *testing.T) {
	same := transfer.Offer{Arrival: spool.Arrival{Key: "id", Name: "a", Digest: &spool.Digest{1}, MTime: time.Unix(1, 0), Hops: "n1"}}
	e := &early{offer: same}
	for name, change := range map[string]func(*transfer.Offer){
		"":          func(o *transfer.Offer) { o.Digest = &spool.Digest{1} },
		"id":        func(o *transfer.Offer) { o.Key = "another" },
		"name":      func(o *transfer.Offer) { o.Name = "b" },
		"no digest": func(o *transfer.Offer) { o.Digest = nil },
		"time":      func(o *transfer.Offer) { o.MTime = time.Unix(2, 0) },
		"hops":      func(o *transfer.Offer) { o.Hops = "" },
		"duplicate": func(o *transfer.Offer) { o.PossibleDuplicate = true },
	} {
		o := same
		if change(&o); e.is(transfer.Peer{}, o) != (name == "") {
			t.Errorf("with another %q it is taken over: %v", name, name != "")
		}
	}
}

// Size and time are the same, so only the bytes tell.
func TestFileThatChangesWhileItsClaimIsSyncedArrivesAsItIsThen(t *testing.T) {
	withEarly(t, func(t *testing.T, b *earlyBench) {
		b.send("a", func() error {
			paths, _ := filepath.Glob(filepath.Join(b.dir, ".relay", "queues", "*", "*.a"))
			was, err := os.Stat(paths[0])
			if err != nil {
				return err
			}
			return errors.Join(os.WriteFile(paths[0], []byte("CONTENT OF A"), 0o644), os.Chtimes(paths[0], was.ModTime(), was.ModTime()))
		})
		b.wantBegun("a")
		if got := b.net.got("x"); !slices.Equal(got, []string{"a=CONTENT OF A", "first=content of first"}) {
			t.Errorf("the collector has %q", got)
		}
		b.wantOffers(2)
	})
}

func TestPauseHoldsAFileThatHasBegunEarly(t *testing.T) {
	withEarly(t, func(_ *testing.T, b *earlyBench) {
		paused := b.r
		paused.Paused = func(fsm.ClusterName, fsm.CollectorID) Pause { return Pause{Reason: "a test"} }
		b.send("a", func() error { b.up.SetRoutes(paused); return nil })
		b.pass(time.Minute)
		b.wantHas("x", "first")
		b.up.SetRoutes(b.r)
		b.pass(time.Second)
		b.wantHas("x", "first", "a")
		b.up.SetRoutes(paused)
		b.send("b", nil)
		b.wantBegun("a")
	})
}

func TestFileGoesToTheAddressThatItsCollectorHasAfterTheClaim(t *testing.T) {
	withEarly(t, func(_ *testing.T, b *earlyBench) {
		moved := cluster("c", fsm.ModeOne, "x")
		moved.Collectors[0].Address = "y"
		b.send("a", func() error { b.up.SetRoutes(Routes{Rules: to("c"), Table: tableOf(moved)}); return nil })
		b.wantBegun("a")
		b.wantHas("x", "first")
		b.wantHas("y", "a")
	})
}

// It keeps what came of a body that never ends.
func TestOriginalsCollectorIsSentNothingEarly(t *testing.T) {
	withEarly(t, func(_ *testing.T, b *earlyBench) {
		b.send("a", nil)
		b.wantBegun()
		b.wantHas("x", "first", "a")
	}, func(b *bench) { b.net.bare = map[string]bool{"x": true} })
}

func TestProxyThatRefusesChunksCostsOneRequestInAMinute(t *testing.T) {
	withEarly(t, func(_ *testing.T, b *earlyBench) {
		b.net.set(func(_ string, o transfer.Offer, _ bool) error {
			if o.Release != nil {
				return &transfer.SendError{Outcome: transfer.Passing, Status: 411}
			}
			return nil
		})
		b.send("a", nil)
		b.send("b", nil)
		b.wantHas("x", "first", "a", "b")
		b.pass(earlyPause)
		b.send("c", nil)
		b.wantBegun("a", "c")
		b.wantOffers(6)
	})
}

// Sent again at once, the file could be refused, and would go to another collector as if this one had never had it.
func TestFileWhoseEarlyRequestGotNoAnswerMayBeAtItsCollector(t *testing.T) {
	withEarly(t, func(t *testing.T, b *earlyBench) {
		b.net.set(func(to string, o transfer.Offer, _ bool) error {
			switch {
			case to != "x":
				return nil
			case o.Release != nil:
				return failWith(transfer.Unknown, transfer.CodeCut)
			}
			return failWith(transfer.Refused, transfer.CodeUnreachable)
		})
		b.send("a", nil)
		b.routes(to("c"), cluster("c", fsm.ModeOne, "x", "y"))
		b.pass(time.Hour)
		if got := b.net.offersTo("y"); len(got) != 1 || !got[0].dup {
			t.Errorf("offers to the other collector: %+v, want a possible duplicate", got)
		}
	})
}
