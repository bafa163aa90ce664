//go:build unix

package delivery

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestResendWaitsForSpaceOnlyWhileFilesAreQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, sim := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a")), disktest.New(t)
		var full atomic.Bool
		sim.SetSpace(func(disk.Space) disk.Space {
			if full.Load() {
				return disk.Space{TotalBytes: 1 << 30}
			}
			return disk.Space{}
		})
		b.openDir = sim.Open
		down := b.unreachable("a")
		files := b.startWithArchive("old")
		full.Store(true)
		if _, err := b.resend(files); !errors.Is(err, spool.ErrFull) {
			t.Errorf("with nothing to deliver: %v", err)
		}
		b.drop("new")
		b.advance(time.Minute)
		time.AfterFunc(time.Second, func() { full.Store(false) })
		if failed, err := b.resend(files); err != nil || len(failed) > 0 || full.Load() {
			t.Errorf("with a queued file: %v, %v, full %t", failed, err, full.Load())
		}
		down.Store(false)
		b.advance(time.Hour)
		b.wantHas("a", "new", "old")
	})
}
