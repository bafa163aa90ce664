//go:build unix

package outbox

import (
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func undelivered(t *testing.T, open func(string) (disk.Dir, error), d outboxDir, names ...string) []string {
	t.Helper()
	dir, err := open(d.join())
	if err != nil {
		t.Fatal(err)
	}
	found, err := Undelivered(disk.NewTree(dir), names)
	if err := errors.Join(err, dir.Close()); err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(maps.Keys(found))
}

func TestUndeliveredFollowsAFileUntilItsLastDelivery(t *testing.T) {
	for _, name := range []string{"a", strings.Repeat("n", 255)} {
		d := newOutboxDir(t)
		d.write(name, "1")
		want(t, "without a node", undelivered(t, disk.Open, d, name, "other"), []string{name})
		o := d.mustOpen()
		for _, it := range mustPickWith(t, o, 2, func(intake.File) intake.File { return routeTo(testQueue, "c@2") }) {
			want(t, "before "+it.queue.Name(), undelivered(t, disk.Open, d, name, "other"), []string{name})
			mustFinishIn(t, it.queue, it)
		}
		want(t, "in the end", undelivered(t, disk.Open, d, name), []string(nil))
	}
}

func TestUndeliveredFindsFilesWithoutAReadableEntry(t *testing.T) {
	d, long := newOutboxDir(t), strings.Repeat("n", 255)
	d.mkdir(relayName, queuesName, "c@1")
	d.mkdir(relayName, sharedName)
	d.write(filepath.Join(relayName, queuesName, "c@1", "long~"+strings.Repeat("0", 32)+"~x"), "its name record is lost")
	d.write(filepath.Join(relayName, sharedName, planName(spool.ID{Epoch: 1, Seq: 2})), `{"name":"copied"}`)
	want(t, "found", undelivered(t, disk.Open, d, "copied", long, "other"), []string{"copied", long})
}

// hookedDir calls a function before it opens a subdirectory.
type hookedDir struct {
	disk.Dir
	before func(name string)
}

func (h hookedDir) Sub(name string, create bool) (disk.Dir, error) {
	h.before(name)
	sub, err := h.Dir.Sub(name, create)
	return hookedDir{sub, h.before}, err
}

func TestUndeliveredFindsADeadLetterThatIsRetriedDuringTheSearch(t *testing.T) {
	d, entry := newOutboxDir(t), filepath.Join("c@1", spool.ID{Epoch: 1, Seq: 2}.FileName("a"))
	d.mkdir(relayName, queuesName, "c@1")
	d.mkdir(relayName, deadName, "c@1")
	d.write(filepath.Join(relayName, deadName, entry), "1")
	retry := sync.OnceFunc(func() {
		d.rename(filepath.Join(relayName, deadName, entry), filepath.Join(relayName, queuesName, entry))
	})
	open := func(path string) (disk.Dir, error) {
		dir, err := disk.Open(path)
		return hookedDir{dir, func(name string) {
			if name == deadName {
				retry()
			}
		}}, err
	}
	want(t, "found", undelivered(t, open, d, "a"), []string{"a"})
}
