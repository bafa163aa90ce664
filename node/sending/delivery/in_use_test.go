package delivery

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// wantOnlyWaiting checks that a queue waits with the given remedy, and that none is stuck.
func (b *fixture) wantOnlyWaiting(remedy string) {
	b.t.Helper()
	found := false
	for _, q := range b.queues() {
		found = found || strings.Contains(q.Condition.Remedy, remedy)
		if q.Condition.Status == spool.StatusStuck {
			b.t.Errorf("queue %s: %+v", q.Name, q.Condition)
		}
	}
	if !found {
		b.t.Errorf("no queue has the remedy %q:\n%s", remedy, b.dump())
	}
}

func TestFileInUseAtTheCollectorDelaysOnlyItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		var isClosed atomic.Bool
		b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
			if o.Name == "prices" && !isClosed.Load() {
				return failWith(link.Transient, link.CodeInUse)
			}
			return nil
		})
		b.start()
		b.drop("prices")
		b.advance(time.Hour)
		b.wantOnlyWaiting("close prices in the program")
		b.drop("other")
		b.advance(200 * time.Millisecond)
		b.wantHas("a", "other")
		isClosed.Store(true)
		b.advance(time.Minute)
		b.wantHas("a", "other", "prices")
		b.stop()
	})
}

func TestQueuedFileInUseDelaysOnlyItself(t *testing.T) {
	for name, c := range map[string]struct {
		mode fsm.Mode
		use  disktest.Use
	}{
		"cannot be removed": {fsm.ModeAll, disktest.DeniesDeletion},
		"cannot be opened":  {fsm.ModeAll, disktest.DeniesReading | disktest.DeniesDeletion},
		"cannot be read":    {fsm.ModeAll, disktest.LocksBytes},
		"cannot be moved":   {fsm.ModeOne, disktest.DeniesDeletion},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, n := newFixture(t, to("c"), cluster("c", c.mode, "a")), disktest.NewNTFS(disk.Open)
				b.openDir = n.Open
				time.Sleep(time.Until(realNow(t)) + time.Hour) // no file counts as new, so no rename waits for a scanner
				isDown := b.unreachable("a")
				b.start()
				b.drop("first")
				b.advance(time.Minute)
				held := numbered("held", 20) // more than a collector takes at once
				b.drop(held...)
				b.advance(time.Minute)
				paths, err := filepath.Glob(filepath.Join(b.dir, ".relay", "queues", "*", "*.held*"))
				if len(paths) != len(held) {
					t.Fatal(paths, err)
				}
				var releases []func()
				for _, path := range paths {
					releases = append(releases, n.Hold(t, path, c.use))
				}
				others := numbered("other", 5)
				b.drop(others...)
				isDown.Store(false)
				b.advance(10 * time.Second)
				if got := len(b.net.received("a")); got < len(others)+1 {
					t.Errorf("%d files have arrived:\n%s", got, b.dump())
				}
				b.wantOnlyWaiting("stop the process that has files open")
				for _, release := range releases {
					release()
				}
				b.advance(time.Minute)
				b.wantHas("a", slices.Concat(others, held, []string{"first"})...)
				b.wantEmpty()
				b.stop()
			})
		})
	}
}

// realNow returns the time of the file system, which a bubble does not simulate.
func realNow(t *testing.T) time.Time {
	t.Helper()
	info, err := os.Stat(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return info.ModTime()
}
