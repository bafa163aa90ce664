package delivery

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestPermanentRejectionCreatesADeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.net.setResponder(func(to string, o link.Offer, _ bool) error {
			if to == "b" && o.Name == "bad" {
				return failWith(link.Permanent, "too-large")
			}
			return nil
		})
		b.start()
		b.drop("bad", "good")
		b.advance(time.Second)
		b.wantHas("a", "bad", "good")
		b.wantHas("b", "good")
		dead := b.dead()
		if len(dead) != 1 {
			t.Fatalf("dead: %v", dead)
		}
		if why := dead[0].Reason; why.Code != "too-large" || why.Collector != "b" || !slices.Equal(why.Pending, []string{"b"}) {
			t.Errorf("reason %+v", why)
		}
		// A retry goes only to the collector that lacks the file, under a new id.
		b.net.setResponder(nil)
		b.retry()
		b.advance(time.Second)
		b.wantHas("a", "bad", "good")
		b.wantHas("b", "bad", "good")
		b.wantEmpty()
		b.stop()
	})
}

func TestDigestMismatchIsRetriedAndThenADeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
			if o.Name == "flipped" {
				return failWith(link.Transient, link.CodeDigestMismatch)
			}
			return nil
		})
		b.start()
		b.drop("flipped", "fine")
		b.advance(time.Minute)
		b.wantHas("a", "fine")
		if n := len(b.net.offersTo("a")); n != maxMismatches+1 {
			t.Errorf("%d offers, want %d", n, maxMismatches+1)
		}
		if left := b.remaining(); len(left) != 2 || !strings.Contains(left[0], "dead/") {
			t.Errorf("left %v, want the file and its reason in dead/", left)
		}
		b.stop()
	})
}

func TestSettledFileBecomesADeadLetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Settled, link.CodeSettled) })
		b.start()
		b.drop("held")
		b.advance(time.Minute)
		dead := b.dead()
		if len(dead) != 1 || dead[0].Reason.Code != "settled" || !strings.Contains(fmt.Sprint(dead[0].Reason), "may not have arrived") {
			t.Fatalf("dead: %+v", dead)
		}
		b.stop()
	})
}

func TestPoisonFileDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
			if o.Name == "poison" {
				return failWith(link.Unknown, link.CodeCut)
			}
			return nil
		})
		b.start()
		b.drop("poison")
		b.advance(time.Second)
		files := numbered("f", 500)
		b.drop(files...)
		b.advance(10 * time.Second)
		b.wantHas("a", files...)
		b.stop()
	})
}

func TestUndeliverableFilesDoNotUseUpCapacity(t *testing.T) {
	for _, n := range []int{1, 20} {
		synctest.Test(t, func(t *testing.T) { undeliverable(t, n) })
	}
}

func undeliverable(t *testing.T, n int) {
	b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
	b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
		if strings.HasPrefix(o.Name, "bad") {
			return failWith(link.Unknown, link.CodeCut)
		}
		return nil
	})
	b.start()
	b.drop(numbered("bad", n)...)
	b.advance(time.Minute)
	files := numbered("f", 200)
	b.drop(files...)
	b.advance(30 * time.Minute)
	b.wantHas("a", files...)
	b.stop()
}

// More files are undeliverable than fit into memory. The files behind them still arrive.
func TestManyUndeliverableFilesDoNotBlockOthers(t *testing.T) {
	tier.Full(t)
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.cfg.MaxLoaded = 1
		b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
			if strings.HasPrefix(o.Name, "bad") {
				return failWith(link.Transient, link.CodeUnderWay)
			}
			return nil
		})
		b.start()
		for i := range 10 {
			b.drop(numbered("bad"+string(rune('a'+i)), 60)...)
			b.drop("good" + string(rune('a'+i)))
			b.advance(time.Minute)
		}
		b.advance(10 * time.Minute)
		if n := len(b.net.received("a")); n != 10 {
			t.Errorf("a has %d files, want 10", n)
		}
		b.stop()
	})
}

// A writer keeps the file open and appends to it after the delivery. The old receipt must not remove
// the file, and the new content is sent under a new id.
func TestFileChangedAfterDeliveryIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		var f *os.File
		b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
			if f != nil {
				_, err := f.WriteString(" and more")
				_ = f.Close()
				f = nil
				return err
			}
			return nil
		})
		b.start()
		b.drop("log")
		b.advance(20 * time.Millisecond)
		var err error
		if f, err = os.OpenFile(filepath.Join(b.dir, "log"), os.O_RDWR|os.O_APPEND, 0); err != nil {
			t.Fatal(err)
		}
		// The default readiness check would detect the writer, so claim the file without that check.
		b.stop()
		b.ready = "rename"
		b.start()
		b.advance(time.Minute)
		got := b.net.received("a")
		if len(got) != 2 || got[1] != "log=content of log and more" {
			t.Fatalf("got %q", got)
		}
		b.wantEmpty()
		b.stop()
	})
}

func TestFileThatIsCorruptedWhileItWaitsBecomesADeadLetter(t *testing.T) {
	for _, size := range []int{10, schedule.MaxBufferedSize + 1, schedule.MaxSmallSize + 1, minStreamedSize} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "x"))
			b.r.Paused = func(fsm.ClusterName, fsm.CollectorID) spool.Condition { return spool.Waiting("", "paused", "") }
			content := bytes.Repeat([]byte("x"), size)
			if err := os.WriteFile(filepath.Join(b.dir, "a"), content, 0o640); err != nil {
				t.Fatal(err)
			}
			b.start()
			b.advance(time.Minute)
			b.stop()

			path := filepath.Join(b.dir, b.remaining()[0])
			before, err := os.Stat(path)
			if err != nil {
				t.Fatal(err)
			}
			content[size/2] ^= 1
			if err := errors.Join(os.WriteFile(path, content, 0), os.Chtimes(path, time.Time{}, before.ModTime())); err != nil {
				t.Fatal(err)
			}
			b.r.Paused = nil
			b.start()
			for range 2 { // a retry does not make the file valid
				b.advance(time.Minute)
				if dead := b.dead(); len(dead) != 1 || dead[0].Reason.Code != outbox.CodeCorrupt {
					t.Fatalf("%d bytes: dead letters: %+v", size, dead)
				}
				b.wantHas("x")
				b.retry()
			}
		})
	}
}
