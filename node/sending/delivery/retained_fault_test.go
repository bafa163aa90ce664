//go:build unix

package delivery

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// useSimulatedDisk puts the outbox on a disk that can fail and lose power.
func (b *retainFixture) useSimulatedDisk() *disktest.Disk {
	d := disktest.New(b.t)
	b.openDir, b.ready = d.Open, intake.Rename
	return d
}

// produceUnsynced adds files whose names are durable and whose content is not. Call it while the uploader is idle.
func (b *retainFixture) produceUnsynced(d *disktest.Disk, names ...string) {
	b.t.Helper()
	dir, err := d.Open(b.dir)
	if err != nil {
		b.t.Fatal(err)
	}
	for _, name := range names {
		f, err := dir.Create(name, 0o644)
		if err != nil {
			b.t.Fatal(err)
		}
		_, err = f.Write([]byte("content of " + name))
		if err = errors.Join(err, f.Close()); err != nil {
			b.t.Fatal(err)
		}
	}
	if err := errors.Join(dir.Sync(), dir.Close()); err != nil {
		b.t.Fatal(err)
	}
}

// cutPower restarts the uploader after a power cut. whileDown runs before the start.
func (b *retainFixture) cutPower(d *disktest.Disk, whileDown func()) {
	b.t.Helper()
	d.CutPower()
	b.stop()
	d.Restore(nil, b.dir)
	whileDown()
	b.start()
	b.advance(time.Minute)
}

// intact returns the names of the files that a collector has published with their whole content.
func (b *retainFixture) intact(id string) (names []string) {
	b.change(id, func(in *fakeInbox) {
		for _, row := range in.published {
			if row.digest == sha256.Sum256([]byte("content of "+row.name)) {
				names = append(names, row.name)
			}
		}
	})
	slices.Sort(names)
	return names
}

func TestRetainedFilesSurviveAPowerCut(t *testing.T) {
	for _, files := range []int{1, 200} { // with a sync per file, and with a sync of the file system
		for _, collectors := range [][]string{{"a"}, {"a", "b"}} {
			inBubble(t, fsm.ModeAll, collectors, func(t *testing.T, b *retainFixture) {
				d, names := b.useSimulatedDisk(), numbered("f", files)
				b.produceUnsynced(d, names...)
				b.start()
				b.advance(200 * time.Millisecond) // before a waiting file is sealed
				b.wantRetained("a", files, 0)
				b.cutPower(d, func() { b.replace("a") })
				if got := b.intact("a"); !slices.Equal(got, names) {
					t.Errorf("%d of %d files were refilled intact\n%s", len(got), files, b.dump())
				}
			})
		}
	}
}

// The power fails at each step from a file's claim to its retention. A file that had not been sent may be
// damaged, as with any collector. A file that the collector has published must not arrive again.
func TestPowerCutAroundAReceiptMakesNoSecondFile(t *testing.T) {
	for _, known := range []bool{false, true} { // whether the queue knows that the collector asks for retention
		for step, reached := 1, true; reached; step++ {
			reached = false
			t.Run(fmt.Sprintf("known %v step %d", known, step), func(t *testing.T) {
				inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
					d, names := b.useSimulatedDisk(), []string{"f1"}
					b.start()
					if b.advance(time.Second); known {
						b.deliver("f0")
						names = []string{"f0", "f1"}
					}
					b.produceUnsynced(d, "f1")
					d.FailAt(step, disktest.ErrPowerCut)
					b.ob.Rescan()
					b.advance(200 * time.Millisecond)
					reached = len(d.Ops()) >= step
					wasPublished := slices.Contains(b.intact("a"), "f1")
					b.cutPower(d, func() {})
					if got := b.published("a"); len(got) != len(names) {
						t.Fatalf("the collector has %v, want %v", got, names)
					}
					if len(b.dead()) > 0 && !known {
						b.wantDiffering("has received the file intact", "f1")
						return
					}
					b.wantDiffering("")
					b.replace("a")
					if b.advance(time.Minute); wasPublished && !slices.Equal(b.intact("a"), names) {
						t.Errorf("%v were refilled intact, want %v", b.intact("a"), names)
					}
				})
			})
		}
	}
}

func TestOnlyRetainedFilesAreSyncedAndABurstSharesItsSyncs(t *testing.T) {
	for _, final := range []bool{true, false} {
		inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
			d := b.useSimulatedDisk()
			b.change("a", func(in *fakeInbox) { in.final = final })
			b.produceUnsynced(d, numbered("f", 600)...)
			b.start()
			b.advance(time.Minute)
			syncs, records := 0, 0
			for _, op := range d.Ops() {
				if op.Kind == "syncall" || op.Kind == "sync" && strings.Contains(op.Dir, "queues") {
					syncs++
				} else if op.Kind == "symlink" && strings.HasSuffix(op.Dir, "digests") {
					records++
				}
			}
			t.Logf("%d syncs of content and %d records", syncs, records)
			if final && syncs+records > 0 || !final && (syncs > 300 || records != 600) {
				t.Errorf("final receipts %v: %d syncs of content and %d records for 600 files", final, syncs, records)
			}
		})
	}
}

func TestFileThatCannotBeMadeDurableIsRetainedAndReported(t *testing.T) {
	for name, fails := range map[string]func(disktest.Op) bool{
		"content": func(op disktest.Op) bool { return op.Kind == "sync" && strings.Contains(op.Dir, "queues") },
		"receipt": func(op disktest.Op) bool { return op.Kind == "symlink" },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
				d := b.useSimulatedDisk()
				b.start()
				d.FailWhen(func(op disktest.Op) error {
					if fails(op) {
						return syscall.ENOSPC
					}
					return nil
				})
				b.deliver("f1")
				d.FailWhen(nil)
				b.deliver("f2")
				b.wantRetained("a", 2, 0)
				if c := b.status("a").Condition; c.Status != spool.StatusWaiting || !strings.Contains(c.Reason, "may not survive a power cut") || !strings.Contains(c.Remedy, b.dir) {
					t.Errorf("condition %+v", c)
				}
				b.rewrite("f1", "modified", time.Hour)
				b.consume("a", spool.ProcessingDone, "f1")
				b.advance(time.Minute)
				b.wantDiffering("was processed", "f1")
				if c := b.status("a").Condition; !c.OK() {
					t.Errorf("condition %+v after the file was processed", c)
				}
			})
		})
	}
}
