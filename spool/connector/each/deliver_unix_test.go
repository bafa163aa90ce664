//go:build unix

package each

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

var renaming = remote.Progress{Name: "a", Step: "rename"}

// withSentLog calls a function with the log in a directory, as one process would.
func withSentLog(sim *disktest.Disk, path string, do func(*sentLog) error) error {
	dir, err := sim.Open(path)
	if err != nil {
		return err
	}
	var l sentLog
	if err = l.open(dir); err == nil {
		err = do(&l)
	}
	return errors.Join(err, l.close())
}

func wantRecord(t *testing.T, sim *disktest.Disk, path, fingerprint string, want remote.Progress) {
	t.Helper()
	var got remote.Progress
	if err := withSentLog(sim, path, func(l *sentLog) (err error) { got, err = l.load(fingerprint); return err }); err != nil || got != want {
		t.Fatalf("record %s is %+v (%v), want %+v", fingerprint, got, err, want)
	}
}

func failOps(sim *disktest.Disk, kind string, err error) {
	sim.FailWhen(func(op disktest.Op) error {
		if op.Kind == kind {
			return err
		}
		return nil
	})
}

func cutPower(sim *disktest.Disk, path string) {
	sim.FailWhen(nil)
	sim.CutPower()
	sim.Restore(nil, path)
}

// The next process renames the file on the server because of the record, so the record must not be lost.
func TestRecordOfAKilledProcessIsDurableOnceItIsLoaded(t *testing.T) {
	path, sim := disktest.MemDir(t), disktest.New(t)
	if withSentLog(sim, path, func(l *sentLog) error {
		err := l.save("first", "a", renaming)
		failOps(sim, "sync", disktest.ErrPowerCut)
		return errors.Join(err, l.save("f", "a", renaming))
	}) == nil {
		t.Fatal("the process was not killed")
	}
	sim.FailWhen(nil)
	sim.Revive()
	wantRecord(t, sim, path, "f", renaming)
	cutPower(sim, path)
	wantRecord(t, sim, path, "f", renaming)
}

// After a failed save, a delivery loads its record again and relies on the result.
func TestSavedRecordsSurviveAFaultAtEveryStep(t *testing.T) {
	for _, fault := range []error{disktest.ErrPowerCut, syscall.ENOSPC, syscall.EIO} {
		everyStep(t, 8, 1, func(t *testing.T, sim *disktest.Disk, n int) int {
			path := disktest.MemDir(t)
			var durable sync.Map
			sim.FailAt(n, fault)
			_ = withSentLog(sim, path, func(l *sentLog) error { // may return the fault
				deliver := func(fingerprint string) {
					if l.save(fingerprint, "a", renaming) == nil {
						durable.Store(fingerprint, renaming)
					} else if p, err := l.load(fingerprint); err == nil {
						durable.Store(fingerprint, p)
					}
				}
				deliver("first")
				var wg sync.WaitGroup
				for i := range 4 {
					wg.Go(func() { deliver(fmt.Sprint(i)) })
				}
				wg.Wait()
				deliver("last")
				return nil
			})
			steps := len(sim.Ops())
			cutPower(sim, path)
			for fingerprint, p := range durable.Range {
				wantRecord(t, sim, path, fingerprint.(string), p.(remote.Progress))
			}
			return steps
		})
	}
}

func TestSentLogStaysSmall(t *testing.T) {
	path, sim := disktest.MemDir(t), disktest.New(t)
	err := withSentLog(sim, path, func(l *sentLog) error {
		err := l.save("kept", "a", renaming)
		for i := range maxObsoleteLines/2 + 10 {
			err = errors.Join(err, l.save(fmt.Sprint(i), "a", renaming), l.remove(fmt.Sprint(i)))
		}
		return err
	})
	text, readErr := os.ReadFile(filepath.Join(path, sentLogFile))
	if lines := strings.Count(string(text), "\n"); err != nil || readErr != nil || lines > 100 {
		t.Fatalf("%d lines: %v, %v", lines, err, readErr)
	}
	wantRecord(t, sim, path, "kept", renaming)
	wantRecord(t, sim, path, fmt.Sprint(maxObsoleteLines/2+9), remote.Progress{})
}

func TestSentLogSkipsTornLinesAndRejectsOtherVersions(t *testing.T) {
	path, sim := disktest.MemDir(t), disktest.New(t)
	const line = `{"version":1,"fingerprint":"f","input":"a","name":"a","step":"rename"}` + "\n"
	nodetest.MustWrite(t, filepath.Join(path, sentLogFile), line+strings.Repeat("\x00", 1<<17)+"\n"+line[:30])
	wantRecord(t, sim, path, "f", renaming)
	nodetest.MustWrite(t, filepath.Join(path, sentLogFile), `{"version":2}`)
	if err := withSentLog(sim, path, func(*sentLog) error { return nil }); err == nil || !strings.Contains(err.Error(), "does not support") {
		t.Errorf("got %v", err)
	}
}
