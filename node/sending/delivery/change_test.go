package delivery

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
)

// The only collector of a cluster in mode all is replaced. Its files wait until an operator moves
// them.
func TestMoveDeliversTheFilesOfARemovedCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.cfg.MaxLoaded = 1
		b.unreachable("a")
		b.start()
		files := numbered("f", 456)
		b.drop(files...)
		b.advance(40 * time.Second)
		b.routes(to("c"), cluster("c", fsm.ModeAll, "d"))
		b.advance(2 * time.Minute)
		b.wantHas("d")
		if n, err := b.up.Count(t.Context(), "c@a"); n.Files != len(files) || err != nil {
			t.Fatalf("%+v wait, want %d (%v)", n, len(files), err)
		}
		got, err := b.up.Move(t.Context(), "c@a", "c@d", time.Now())
		if got.Files != len(files) || got.Left != 0 || err != nil {
			t.Fatalf("moved %+v (%v), want %d", got, err, len(files))
		}
		b.advance(time.Second)
		b.wantHas("d", files...)
		b.wantEmpty()
		b.stop()
	})
}

func TestMoveFlagsFilesInDoubt(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"), cluster("d", fsm.ModeAll, "x"))
			b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
				if to == "a" {
					return failWith(link.Unknown, link.CodeCut)
				}
				return nil
			})
			b.start()
			b.drop("f")
			b.advance(time.Minute)
			if restart {
				b.stop()
				b.start()
			}
			if _, err := b.up.Move(t.Context(), "c@a", "d@x", time.Now()); err != nil {
				t.Fatal(err)
			}
			b.advance(time.Second)
			if offers := b.net.offersTo("x"); len(offers) != 1 || !offers[0].dup {
				t.Errorf("offers %+v, want one, flagged as a possible duplicate", offers)
			}
			b.stop()
		})
	}
}

// A delivered file cannot be removed while a process has it open for writing. Drop succeeds once the
// process has closed it.
func TestDropWaitsForARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.ready = "rename"
		b.drop("f")
		f, err := os.OpenFile(filepath.Join(b.dir, "f"), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		b.start() // only now, because it could claim the file before it is open
		b.advance(10 * time.Second)
		b.wantHas("a", "f")
		if len(b.remaining()) == 0 {
			t.Skip("this file system cannot detect writers")
		}
		time.AfterFunc(5*time.Second, func() { _ = f.Close() })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := b.up.Drop(ctx, "c@a", time.Now()); err != nil {
			t.Error(err)
		}
		b.advance(time.Minute)
		b.wantEmpty()
		b.stop()
	})
}

// The other collectors have published the file under its old id and must not get it again.
func TestRetriedDeadLetterStaysWithItsCollectorAfterAReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
			if to == "a" {
				return failWith(link.Permanent, "too-large")
			}
			return nil
		})
		b.start()
		b.drop("one")
		b.advance(time.Minute)
		dead := b.unreachable("a")
		b.retry()
		b.advance(time.Minute)
		b.up.SetRoutes(b.r)
		b.advance(time.Minute)
		dead.Store(false)
		b.advance(time.Minute)
		b.wantHas("b", "one")
		b.wantHas("a", "one")
		b.wantEmpty()
		b.stop()
	})
}
