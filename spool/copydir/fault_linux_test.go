package copydir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// The sweep covers a batch of shared files, a batch for one queue, and the recovery after the fault.
func TestFaultAtEveryStep(t *testing.T) {
	t.Parallel()
	faults := []struct {
		name  string
		err   error
		after func(r *rig, step int)
	}{
		{"I/O error", syscall.EIO, func(r *rig, _ int) { r.faults.Revive() }},
		{"full disk", syscall.ENOSPC, func(r *rig, _ int) { r.faults.Revive() }},
		{"kill", disktest.ErrPowerCut, func(r *rig, _ int) { r.stop(); r.faults.Revive(); r.start() }},
		{"power cut", disktest.ErrPowerCut, func(r *rig, _ int) { r.cutPower(nil) }},
		{"partial power cut", disktest.ErrPowerCut, func(r *rig, step int) { r.cutPower(rand.New(rand.NewPCG(uint64(step), 0))) }},
	}
	for i, fault := range faults {
		for _, targets := range [][]string{{first}, {first, second}} {
			t.Run(fmt.Sprint(fault.name, targets), func(t *testing.T) {
				for step := range disktest.Steps(t, math.MaxInt, 10, 2*i+len(targets)) {
					if isReached := failAt(t, step, targets, fault.err, fault.after); !isReached {
						break
					}
				}
			})
		}
	}
}

func failAt(t *testing.T, step int, targets []string, err error, after func(*rig, int)) (isReached bool) {
	synctest.Test(t, func(t *testing.T) {
		t.Log("step", step)
		r := newRig(t)
		r.targets = targets
		r.write("a=1", "b=1")
		r.start()
		r.write("a=2", "b=1", "sub/c=3")
		r.adjust = func(*Config) { r.faults.FailAt(step, err) }
		r.start()
		isReached, r.adjust = len(r.faults.Ops()) >= step, func(*Config) {}
		after(r, step)
		r.wantStatus("a recovery", func(s Status) bool { return s.Err == nil })
		r.cutPower(nil)
		for _, target := range targets {
			r.want(target, "a=1", "b=1", "a=2", "sub/c=3")
		}
	})
	return isReached
}

func (r *rig) cutPower(rng *rand.Rand) {
	r.faults.CutPower()
	r.stop()
	r.faults.Restore(rng, r.out)
	r.start()
}

func TestLargeBatchIsDurable(t *testing.T) {
	run(t, func(r *rig) {
		r.write(numbered(minSyncAll)...)
		r.start()
		r.cutPower(nil)
		r.want(first, numbered(minSyncAll)...)
	})
}

func TestVanishedDirectoryIsReportedAndCausesNoFlood(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		r.want(first, "a=1")
		r.must(os.Remove(r.path("a")))
		r.scan()
		r.start()
		r.wantStatus("no alarm for a directory that its owner has emptied", func(s Status) bool { return !s.IsEmpty })
		r.stop()
		r.origin = "another disk"
		r.start()
		r.wantStatus("an empty directory", func(s Status) bool { return s.IsEmpty })
		r.must(os.Remove(r.src))
		r.scan()
		r.wantStatus("a missing directory", func(s Status) bool { return errors.Is(s.Err, fs.ErrNotExist) })
		r.mountPoint.Store("/")
		r.write("a=underneath the mount")
		r.start()
		r.wantStatus("a missing mount", func(s Status) bool { return strings.Contains(fmt.Sprint(s.Err), "mounted at /mnt") })
		r.write("a=1", "b=2")
		r.mountPoint.Store("/mnt")
		r.scan()
		r.want(first, "b=2")
		r.wantStatus("no problem", func(s Status) bool { return s.Err == nil && !s.IsEmpty })
	})
}

func TestUnreadableAndOversizedFilesDelayNoOther(t *testing.T) {
	run(t, func(r *rig) {
		large := "large=" + strings.Repeat("x", 1<<20)
		r.write("bad=1", "sub/good=2", large)
		r.onRead.Store(new(func(string) error { return syscall.EIO }))
		r.setFree(5 << 19)
		r.start()
		r.want(first, "sub/good=2")
		r.scan()
		r.wantReason("bad", "input/output error")
		r.wantReason("large", "too little free space")
		r.onRead.Store(nil)
		r.setFree(1 << 30)
		r.scan()
		r.want(first, "bad=1", large)
	})
}

func TestHungDirectoryStopsNeitherStatusNorQueues(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		responds := make(chan struct{})
		r.onRead.Store(new(func(string) error { <-responds; return nil }))
		r.write("b=2")
		r.scan()
		r.Monitor().Stalled(time.Now())
		r.want(first, "a=1")
		r.wantStatus("a stall", func(Status) bool { return r.Monitor().Stalled(time.Now()) > 0 })
		close(responds)
		r.settle()
		r.want(first, "b=2")
	})
}

func TestDamagedLogStopsTheCopier(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		log, err := os.ReadFile(filepath.Join(r.out, LogPath))
		r.must(err)
		r.must(os.WriteFile(filepath.Join(r.out, LogPath), bytes.Replace(log, []byte(`"a"`), []byte(`"b"`), 1), 0o600))
		r.start()
		r.wantStatus("damage", func(s Status) bool { return strings.Contains(fmt.Sprint(s.Err), "damaged") })
		r.want(first, "a=1")
	})
}

func TestOnlyManyLongAbsentRecordsAreForgotten(t *testing.T) {
	run(t, func(r *rig) {
		r.start()
		r.must(r.call(r.t.Context(), func() error {
			for i := range maxAbsent + 10 {
				key := ledger.SumOf(fmt.Sprint(i))
				r.ledger.EnsureRecord(ledger.WithheldCopy{Name: fmt.Sprint(i), Version: 1}) // a record without an entry
				r.ledger.Vanish(key)
			}
			return nil
		}))
		time.Sleep(keepAbsent)
		r.scan()
		r.wantStatus("all records of an empty directory", func(s Status) bool { return s.Recorded == maxAbsent+10 })
		r.write("a=1")
		r.scan()
		r.wantStatus("bounded records", func(s Status) bool { return s.Recorded == maxAbsent+1 })
	})
}

func TestRecordWithoutItsQueuesSendsTheUndeliveredFiles(t *testing.T) {
	run(t, func(r *rig) {
		r.write("delivered=1")
		r.start()
		r.want(first, "delivered=1")
		r.write("queued=2")
		for range 2 {
			r.ScanOnSchedule()
			r.settle()
		}
		r.stop()
		r.must(os.RemoveAll(filepath.Join(r.out, ".relay")))
		r.start()
		r.want(first, "queued=2")
	})
}

func TestPowerCutDoesNotEmptyADeliveredOriginal(t *testing.T) {
	for _, count := range []int{1, minSyncAll} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			run(t, func(r *rig) {
				source := disktest.New(r.t)
				r.openSource = source.Open
				dir, err := source.Open(r.src)
				r.must(err)
				var files []string
				for i := range count {
					f, err := dir.Create(fmt.Sprint(i), 0o640)
					r.must(err)
					_, err = f.Write([]byte("report"))
					r.must(errors.Join(err, f.Close()))
					files = append(files, fmt.Sprint(i, "=report"))
				}
				r.must(errors.Join(dir.Sync(), dir.Close()))
				source.Reset()
				r.start()
				r.want(first, files...)
				if ops := source.Ops(); len(ops) != 1 {
					r.t.Errorf("want one sync for the batch, got %v", ops)
				}
				r.stop()
				source.Restore(nil, r.src)
				r.start()
				r.want(first)
			})
		})
	}
}
