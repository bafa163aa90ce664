package outbox

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func boot(id string) func(*Config) { return func(c *Config) { c.BootID = id } }

// crash closes an outbox, and keeps its flag file.
func crash(t *testing.T, o *Outbox) {
	t.Helper()
	o.boot.isFlagged = false
	mustClose(t, o)
}

func suspectNames(t *testing.T, items []Item) []string {
	t.Helper()
	var found []Item
	for _, it := range items {
		err := it.queue.verify(it)
		if damage, ok := errors.AsType[*CorruptError](err); ok && damage.IsSuspicion() {
			found = append(found, it)
		} else if err != nil {
			t.Errorf("%s: %v", it.Name, err)
		}
	}
	return itemNames(found)
}

func TestFilesThatAPowerCutHasEmptiedAreNotSent(t *testing.T) {
	for _, queues := range [][]string{{testQueue}, {testQueue, "c@y"}} {
		d, sim := newOutboxDir(t), disktest.New(t)
		admit := func(intake.File) intake.File { return routeTo(queues...) }
		o := d.mustOpen(boot("1"), func(c *Config) { c.OpenDir = sim.Open })
		writeUnsynced := func(name string) {
			f, err := o.dirs.root.Create(name, 0o640)
			want(t, "create", err, nil)
			_, err = f.Write([]byte("content"))
			want(t, "write", errors.Join(err, f.Close(), o.dirs.root.Sync()), nil)
		}
		writeUnsynced("claimed")
		d.write("synced", "content")
		mustPickWith(t, o, 2*len(queues), admit)
		writeUnsynced("unclaimed")
		sim.CutPower()
		mustClose(t, o)
		sim.Restore(nil, d.path)

		mustClose(t, d.mustOpen(boot("2"))) // the suspects outlast a restart
		o = d.mustOpen(boot("2"))
		items := mustPickWith(t, o, 3*len(queues), admit)
		sealAt(t, o, time.Minute)
		names := strings.Repeat("claimed ", len(queues)) + strings.Repeat("unclaimed ", len(queues))
		want(t, "suspects", suspectNames(t, items), strings.Fields(names))
	}
}

func TestWhichFilesAreSuspectsAfterAPowerCut(t *testing.T) {
	d := newOutboxDir(t)
	subdirectories := func(c *Config) { c.Subdirectories = true }
	o := d.mustOpen(boot("1"), subdirectories)
	d.write("sealed", strings.Repeat("x", 2*pageBytes))
	mustPick(t, o, 1)
	sealAt(t, o, time.Minute)
	d.mkdir("sub")
	d.write("sub/empty", "")
	d.write("pages", strings.Repeat("x", pageBytes))
	d.write("zeros", strings.Repeat("x", pageBytes)+"\x00\x00")
	d.write("whole", "content")
	d.write("slow", "first part")
	want(t, "chtimes", os.Chtimes(d.join("slow"), time.Time{}, time.Now().Add(2*maxSingleWrite)), nil)
	names := []string{"pages", "slow", "sub/empty", "zeros"}
	if id, _ := disk.IdentityOf(o.dirs.root, "slow"); id.Born == 0 {
		names = []string{"pages", "sub/empty", "zeros"}
	}
	crash(t, o)
	want(t, "suspects", suspectNames(t, mustPick(t, d.mustOpen(boot("2"), subdirectories), 6)), names)
}

func TestEmptyFileIsSentUnlessThePowerWasCutSoonAfterIt(t *testing.T) {
	for name, restart := range map[string]func(outboxDir, *Outbox) *Outbox{
		"kill": func(d outboxDir, o *Outbox) *Outbox {
			crash(t, o)
			return d.mustOpen(boot("1"))
		},
		"clean reboot": func(d outboxDir, o *Outbox) *Outbox {
			mustClose(t, o)
			return d.mustOpen(boot("2"))
		},
		"later power cut": func(d outboxDir, o *Outbox) *Outbox {
			crash(t, o)
			later := time.Now().Add(2 * writebackTime)
			want(t, "chtimes", os.Chtimes(d.join(relayName, queuesName, testQueue), later, later), nil)
			return d.mustOpen(boot("2"))
		},
	} {
		d := newOutboxDir(t)
		o := d.mustOpen(boot("1"))
		d.write("claimed", "")
		mustPick(t, o, 1)
		d.write("unclaimed", "")
		want(t, name, suspectNames(t, mustPick(t, restart(d, o), 2)), []string{})
	}
}

func TestSuspectIsSentAfterATouchOrARepair(t *testing.T) {
	for _, content := range []string{"", "restored"} {
		d := newOutboxDir(t)
		crash(t, d.mustOpen(boot("1")))
		d.write("order", "")
		o := d.mustOpen(boot("2"))
		it := mustPick(t, o, 1)[0]
		damage, _ := errors.AsType[*CorruptError](it.queue.verify(it))
		later := time.Now().Add(time.Hour)
		want(t, "repair", errors.Join(os.WriteFile(it.Path(), []byte(content), 0o640), os.Chtimes(it.Path(), later, later)), nil)
		it, err := it.queue.Recheck(t.Context(), it, damage)
		want(t, fmt.Sprintf("content %q", content), errors.Join(err, it.queue.verify(it)), nil)

		mustFinish(t, o, it)
		mustClose(t, o)
		want(t, "suspects at the next start", len(d.mustOpen(boot("2")).boot.suspects), 0)
	}
}
