//go:build unix

package delivery

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// secretDir cannot open the files whose names end in "secret" while denied is true.
type secretDir struct {
	disk.Dir
	denied *atomic.Bool
}

func (d secretDir) Unwrap() disk.Dir { return d.Dir }

func (d secretDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return secretDir{sub, d.denied}, err
}

func (d secretDir) Open(name string) (disk.File, error) {
	if strings.HasSuffix(name, "secret") && d.denied.Load() {
		return nil, syscall.EACCES
	}
	return d.Dir.Open(name)
}

func TestUnreadableFileBlocksAnOrderedQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOrderedFixture(t, cluster("c", fsm.ModeAll, "a"))
		var denied atomic.Bool
		denied.Store(true)
		b.openDir = func(path string) (disk.Dir, error) { d, err := disk.Open(path); return secretDir{d, &denied}, err }
		b.drop("1", "2", "3-secret", "4")
		b.start()
		b.advance(time.Hour)
		b.wantArrived("a", "1", "2")
		if s := b.status("a"); s.Condition.Status != spool.StatusStuck || s.BlockedBy != "3-secret" || !strings.Contains(s.Condition.Remedy, "read access") {
			t.Errorf("got %+v", s)
		}
		denied.Store(false)
		b.advance(time.Hour)
		b.wantArrived("a", "1", "2", "3-secret", "4")
	})
}
