//go:build unix

package inbox

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// These constants bound the steps at which the tests inject a fault. spareSteps exceeds the number
// of disk operations of sendThree and Close. startSteps exceeds the number of disk operations that
// Open needs to make its first commit and remove the spare.
const spareSteps, startSteps = 51, 14

// sendThree uploads three files, but does not publish the second. It reports which files have a
// receipt.
func (in *spareInbox) sendThree() (acked map[string]bool) {
	_, errB := put(in.Inbox, arrival(testID(2), "sub/b", "two"), "two")
	in.steps()
	a := arrival(testID(3), "c", "three")
	a.Unbatched = true
	if s, err := in.Begin(a); err == nil {
		_, _ = s.Write([]byte("three"))
		_ = s.Keep()
	}
	in.steps()
	_, errD := put(in.Inbox, arrival(testID(4), "d", "four"), "four")
	in.steps()
	return map[string]bool{"sub/b": errB == nil, "d": errD == nil}
}

// wantEachOnce removes the published files as a consumer would, and uploads all three again. Each
// file must be published exactly once in total.
func (in *spareInbox) wantEachOnce(when string, acked map[string]bool) {
	t := in.t
	t.Helper()
	all := []struct{ name, text string }{{"sub/b", "two"}, {"c", "three"}, {"d", "four"}}
	taken := map[string]bool{}
	for _, f := range all {
		text, err := os.ReadFile(filepath.Join(in.dir, f.name))
		taken[f.name] = err == nil && os.Remove(filepath.Join(in.dir, f.name)) == nil
		if acked[f.name] && err != nil || err == nil && (string(text) != f.text || f.name == "c") {
			t.Fatalf("%s: %s has %q, %v; receipts: %v", when, f.name, text, err, acked)
		}
	}
	in.Inbox = mustFaultInbox(t, in.dir, in.fd, alwaysIdle)
	for i, f := range all {
		_, err := put(in.Inbox, arrival(testID(uint64(2+i)), f.name, f.text), f.text)
		if _, had := errors.AsType[*spool.DeliveredError](err); !had {
			wantErr(t, when, err, nil)
		}
		if _, err := os.Stat(filepath.Join(in.dir, f.name)); (err == nil) == taken[f.name] {
			t.Fatalf("%s: %s published before the retry: %v, by the retry: %v; want exactly once", when, f.name, taken[f.name], err == nil)
		}
	}
	want(t, when+": dead", relayEntries(t, in.dir, deadDir), []string{})
}

// TestSpareSurvivesAFaultAtEveryStep injects a disk error or a power cut at each step, and cuts the
// power at the end.
func TestSpareSurvivesAFaultAtEveryStep(t *testing.T) {
	t.Parallel()
	withSpare(t, func(t *testing.T, in *spareInbox) {
		in.sendThree()
		mustClose(t, in.Inbox)
		if steps := in.steps(); len(steps) >= spareSteps || !in.usedSpare() {
			t.Fatalf("the scenario does not use the spare, or has more steps than spareSteps: %q", steps)
		}
	})
	for i, cause := range []error{disktest.ErrPowerCut, syscall.EIO, syscall.ENOSPC} {
		for j, more := range []int{0, 1, 4, 1000} {
			stride := 8 // the eight variants with an error together take every step
			if i == 0 && j == 0 {
				stride = 1
			}
			for n := range disktest.Steps(t, spareSteps, stride, 4*i+j) {
				withSpare(t, func(_ *testing.T, in *spareInbox) {
					in.fd.FailAt(n, cause, more)
					acked := in.sendThree()
					_ = in.Close()
					in.fd.Restore(nil, in.dir)
					in.wantEachOnce(fmt.Sprintf("%v at step %d and %d more", cause, n, more), acked)
				})
			}
		}
	}
}

// The next process sees the changes of the killed process, but they are not durable yet.
func TestSpareSurvivesAKillAndAPowerCutDuringRecovery(t *testing.T) {
	t.Parallel()
	for n := 1; n <= spareSteps; n++ {
		for m := range disktest.Steps(t, startSteps, 7, n) {
			withSpare(t, func(_ *testing.T, in *spareInbox) {
				in.fd.FailAt(n, disktest.ErrPowerCut)
				acked := in.sendThree()
				_ = in.Close()
				in.fd.Revive()
				in.fd.FailAt(m, disktest.ErrPowerCut)
				if next, err := faultInbox(in.dir, in.fd, alwaysIdle); err == nil {
					_ = next.Close()
				}
				in.fd.Restore(nil, in.dir)
				in.wantEachOnce(fmt.Sprintf("killed at step %d, power cut at %d of the start", n, m), acked)
			})
		}
	}
}

// Recovery normally invalidates the write-ahead row with an empty commit. If there is no space for
// that, the row stays valid until its file is removed, so that file must be removed before the
// spare.
func TestSpareIsRemovedAfterItsRowOnAFullDisk(t *testing.T) {
	for m := 1; m <= startSteps; m++ {
		withSpare(t, func(_ *testing.T, in *spareInbox) {
			in.fill(3, "c", "three")
			in.fd.CutPower()
			_ = in.Close()
			in.fd.Revive()
			in.fd.FailWhen(func(op disktest.Op) error {
				if op.N == m {
					return disktest.ErrPowerCut
				}
				return diskFullOn("commit")(op)
			})
			if next, err := faultInbox(in.dir, in.fd, alwaysIdle); err == nil {
				_ = next.Close()
			}
			in.fd.Revive()
			in.wantEachOnce(fmt.Sprintf("killed at step %d of the start", m), nil)
		})
	}
}

// If the row remained and a clean-up job removed the spare, the rejected file would count as
// published.
func TestWriteAheadRowOfARejectedFileIsRemoved(t *testing.T) {
	for name, reject := range map[string]func(*spareInbox){
		"disk full": func(in *spareInbox) {
			in.fd.FailWhen(diskFullOn("write"))
			_, err := put(in.Inbox, arrival(testID(2), "b", "two"), "two")
			wantErr(in.t, "put", err, spool.ErrFull)
		},
		"unavailable": func(in *spareInbox) {
			s := in.fill(2, "b", "two")
			in.fd.FailWhen(faultOnce("create", probeName, func() error { return syscall.EIO }))
			in.publisher.fail(syscall.EIO)
			wantRejected(in.t, s, spool.ErrUnavailable)
			time.Sleep(in.cfg.seams.retryAfter)
		},
		"closed while unavailable": func(in *spareInbox) {
			in.fill(2, "b", "two")
			in.publisher.fail(syscall.EIO)
			mustClose(in.t, in.Inbox)
		},
	} {
		withSpare(t, func(_ *testing.T, in *spareInbox) {
			reject(in)
			in.waitIdle()
			_ = os.Remove(in.staged(spareName))
			in.fd.CutPower()
			_ = in.Close()
			in.fd.Restore(nil, in.dir)
			_ = os.Remove(in.staged(spareName))
			in.wantEachOnce(name, nil)
		})
	}
}

// Follow removes the spare from the former inbox directory. It must remove the write-ahead row
// first, because the operator may restore that directory later.
func TestSpareIsRemovedAfterItsRowInAFullReplacedInbox(t *testing.T) {
	withSpare(t, func(t *testing.T, in *spareInbox) {
		in.fill(3, "c", "three")
		first := faultOnce("remove", aheadName, func() error { return syscall.EIO })
		in.fd.FailWhen(func(op disktest.Op) error { return errors.Join(first(op), diskFullOn("commit")(op)) })
		in.stop()
		wantErr(t, "drop parts", errors.Join(in.dropParts(), in.Close()), nil)
		in.fd.Revive()
		in.wantEachOnce("restored", nil)
	})
}

// The test runs its own binary, because the expected outcome is the end of the process.
func TestPanicInTheCommitOfTheSpareEndsTheProcess(t *testing.T) {
	const dirVar = "INBOX_TEST_PANIC"
	if dir := os.Getenv(dirVar); dir != "" {
		synctest.Test(t, func(t *testing.T) {
			in := mustInbox(t, dir, alwaysIdle)
			synctest.Wait()
			mustPut(t, in, testID(1), "a", "one")
			synctest.Wait()
			in.ledger.Load().commit = func(func() error) error { panic("a broken page") }
			defer func() { _ = recover(); os.Exit(0) }() // net/http also recovers and continues
			mustPut(t, in, testID(2), "b", "two")
		})
	}
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), dirVar+"="+dir)
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "a broken page") {
		t.Fatalf("the process ended with %v:\n%s", err, out)
	}
	wantDelivered(t, mustInbox(t, dir), testID(2), "b", "two")
	want(t, "files", files(t, dir), "a=one b=two")
}
