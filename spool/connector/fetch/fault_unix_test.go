//go:build unix

package fetch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// story is a partner that adds, overwrites and slowly writes files, and a node that takes them.
type story struct {
	*world
	wanted    map[string]bool // the content of each finished version
	delivered map[string]int
	eager     bool // the node takes each file at once
}

func newStory(w *world, eager bool) *story {
	s := &story{world: w, wanted: map[string]bool{}, delivered: map[string]int{}, eager: eager}
	w.cfg.Subdirectories, w.cfg.Delete, w.cfg.Parallel = true, true, 2
	w.onRemove = func(name string) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if content := w.files[name].content; s.delivered[content] == 0 {
			w.t.Errorf("%s is removed from the server before its delivery", name)
		}
		return nil
	}
	return s
}

func (s *story) add(name, content string) {
	s.put(name, content)
	s.wanted[content] = true
}

// take delivers the unclaimed files. The disk counts that as durable, so a power cut cannot bring them back.
func (s *story) take() {
	for _, content := range s.deliver() {
		s.delivered[content]++
	}
}

// tell runs the story. fail decides about each disk operation, and restart follows each run that has failed.
func (s *story) tell(fail func(n int) error, restart func()) (steps int) {
	arm := func() {
		var last disktest.Op
		s.disk.FailWhen(func(op disktest.Op) error {
			defer func() { last = op }()
			if steps++; s.eager && last.Kind == "rename" {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.take()
			}
			return fail(steps)
		})
	}
	run := func() {
		for range 4 {
			arm()
			if _, err := Once(s.t.Context(), s.cfg); err == nil {
				return
			}
			restart()
		}
		s.t.Fatalf("the fetcher does not recover: %v", s.errors)
	}
	s.add("a", "a1")
	s.add("sub/b", "b1")
	s.add("large", large(1100))
	s.add("empty", "")
	s.onList = func() error { s.put("slow", fmt.Sprint("unfinished", s.listings)); return nil }
	run()
	s.onList = nil
	s.add("slow", "finished")
	s.add("a", "a2") // a1 may still wait in the outbox
	run()
	s.take()
	for range 3 { // remove the remote files, and forget them
		run()
	}
	s.disk.Restore(nil, s.cfg.Out)
	s.mustOnce()
	s.take()
	for content := range s.wanted {
		if s.delivered[content] != 1 {
			s.t.Errorf("%.20q was delivered %d times", content, s.delivered[content])
		}
	}
	if s.wantRemote(); len(s.delivered) != len(s.wanted) {
		s.t.Errorf("delivered %.20q", slices.Collect(maps.Keys(s.delivered)))
	}
	return steps
}

func TestEachVersionArrivesOnceAfterAFaultAtEveryStep(t *testing.T) {
	tier.Quick(t, "Fetched files")
	powerCut := func(w *world, _ int) { w.disk.Restore(nil, w.cfg.Out) }
	revive := func(w *world, _ int) { w.disk.Revive() }
	for name, c := range map[string]struct {
		fault   error
		restart func(w *world, step int)
		stride  int // of the standard tier
	}{
		"power cut": {disktest.ErrPowerCut, powerCut, 2}, // the eager node takes the other steps
		"power cut that keeps some changes": {disktest.ErrPowerCut, func(w *world, step int) {
			w.disk.Restore(rand.New(rand.NewPCG(uint64(step), 0)), w.cfg.Out)
		}, 19},
		"kill":      {disktest.ErrPowerCut, revive, 17},
		"I/O error": {syscall.EIO, revive, 13},
		"full disk": {syscall.ENOSPC, revive, 11},
	} {
		for i, eager := range []bool{false, true} {
			if eager && !errors.Is(c.fault, disktest.ErrPowerCut) {
				continue
			}
			t.Run(fmt.Sprintf("%s, eager node %t", name, eager), func(t *testing.T) {
				t.Parallel()
				for at := range disktest.Steps(t, math.MaxInt, c.stride, i) {
					steps := 0
					inWorld(t, func(w *world) {
						steps = newStory(w, eager).tell(func(n int) error {
							return map[bool]error{true: c.fault}[n == at]
						}, func() { c.restart(w, at) })
					})
					if t.Failed() {
						t.Fatalf("the fault was at step %d", at)
					}
					if at >= steps {
						break
					}
				}
			})
		}
	}
}

// After a kill or an error, the next run sees changes that are not durable. It must not rely on them.
func TestPowerCutDuringRecovery(t *testing.T) {
	stride := tier.Sample(t, 13, 1)
	for _, fault := range []error{disktest.ErrPowerCut, syscall.EIO} {
		for first, isReached := 1, true; isReached && !t.Failed(); first++ {
			for second, isCut := 1+first%stride, true; isCut && isReached && !t.Failed(); second += stride {
				inWorld(t, func(w *world) {
					w.cfg.Subdirectories = true
					w.mustOnce()
					w.put("sub/a", "1")
					w.disk.FailAt(first, fault)
					_, _ = Once(w.t.Context(), w.cfg)
					isReached = len(w.disk.Ops()) >= first
					w.disk.Revive()
					w.disk.FailAt(second, disktest.ErrPowerCut)
					_, _ = Once(w.t.Context(), w.cfg)
					isCut = len(w.disk.Ops()) >= second
					taken := len(w.outbox())
					if isCut {
						taken = len(w.deliver())
					}
					w.disk.Restore(nil, w.cfg.Out)
					if !isCut && len(w.outbox()) != 1 {
						t.Errorf("%v at step %d: the file is not durable after a complete run", fault, first)
					}
					w.deliver()
					if w.mustOnce(); taken+len(w.outbox()) != 1 {
						t.Errorf("%v at step %d, then a power cut at step %d: published %d times", fault, first, second, taken+len(w.outbox()))
					}
				})
			}
		}
	}
}

// The first fault hits a fetcher that is creating its directories. After an error the same process continues.
func TestPowerCutLongAfterAFault(t *testing.T) {
	for _, fault := range []error{disktest.ErrPowerCut, syscall.EIO} {
		for at, isReached := 1, true; isReached && !t.Failed(); at++ {
			inWorld(t, func(w *world) {
				w.put("a", "1")
				w.disk.FailAt(at, fault)
				w.cfg.Next = func(t time.Time) time.Time { return t.Add(time.Minute) }
				ctx, cancel := context.WithTimeout(w.t.Context(), 90*time.Second)
				defer cancel()
				_, err := Run(ctx, w.cfg)
				isReached = len(w.disk.Ops()) >= at
				if w.disk.Revive(); err != nil || errors.Is(fault, disktest.ErrPowerCut) {
					w.mustOnce()
				}
				w.wantOutbox("a", "1")
				w.disk.Restore(nil, w.cfg.Out)
				w.mustOnce()
				if w.wantOutbox("a", "1"); w.t.Failed() {
					w.t.Logf("after %v at step %d", fault, at)
				}
			})
		}
	}
}

// Step F2. The sweeps do not notice its absence, because recovery also accepts the file's earlier name.
func TestStagedNameIsDurableBeforeItsRecord(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.mustOnce() // creates the ledger, which also syncs the stage
		w.put("b", "2")
		w.disk.Reset()
		w.mustOnce()
		ops := w.disk.Ops()
		staged := slices.IndexFunc(ops, func(op disktest.Op) bool {
			return op.Kind == "rename" && strings.HasPrefix(op.Name, stagedID(w.versionLocked("b")))
		})
		ops = ops[staged+1:]
		synced := slices.IndexFunc(ops, func(op disktest.Op) bool { return op.Kind == "dirsync" && op.Dir == w.statePath("") })
		recorded := slices.IndexFunc(ops, func(op disktest.Op) bool { return op.Kind == "write" && op.Name == ledgerName })
		if staged < 0 || synced < 0 || recorded < synced {
			w.t.Errorf("got %v, want a rename, a sync of the stage and then the record", w.disk.Ops())
		}
	})
}

func TestTornLineDoesNotDamageTheNextRecord(t *testing.T) {
	inWorld(t, func(w *world) {
		w.mustOnce()
		text, err := os.ReadFile(w.statePath(ledgerName))
		w.must(errors.Join(err, os.WriteFile(w.statePath(ledgerName), append(text, "0123"...), 0o640)))
		w.put("a", "1")
		w.mustOnce()
		w.mustOnce()
		if w.wantOutbox("a", "1"); len(w.errors) > 0 {
			t.Errorf("got %v, want no warning", w.errors)
		}
	})
}

func TestLargeDownloadResumes(t *testing.T) {
	const size, cutAt = 8000, 4000
	for name, c := range map[string]struct {
		cut     func(w *world) error
		maxSent int64
	}{
		"broken connection": {func(*world) error { return errCut }, size},
		"power cut":         {func(w *world) error { w.disk.CutPower(); return nil }, size + 2*largeDivisor*chunkBytes},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.put("large", large(size))
				isCut := false
				w.onRead = func(_ string, offset int64) error {
					if await.Sleep(w.t.Context(), time.Millisecond); offset < cutAt || isCut { // the link is slower than the disk
						return nil
					}
					isCut = true
					return c.cut(w)
				}
				_, _ = Once(w.t.Context(), w.cfg)
				w.disk.Restore(nil, w.cfg.Out)
				partial, _ := filepath.Glob(w.statePath(stagedID(w.versionLocked("large")) + ".*"))
				for _, path := range partial { // some file systems keep the size of a file, but not its last bytes
					w.must(os.Truncate(path, cutAt))
				}
				w.mustOnce()
				if w.wantOutbox("large", large(size)); w.sent > c.maxSent {
					t.Errorf("downloaded %d bytes, want at most %d", w.sent, c.maxSent)
				}
			})
		})
	}
}

func TestDamagedLedger(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, name := range []string{"a", "b", "c"} {
			w.put(name, "1")
		}
		w.mustOnce()
		w.deliver()
		text, err := os.ReadFile(w.statePath(ledgerName))
		w.must(err)
		w.must(os.WriteFile(w.statePath(ledgerName), bytes.ReplaceAll(text, []byte(`"b"`), []byte(`"x"`)), 0o640))
		w.mustOnce()
		if w.wantOutbox("b", "1"); len(w.errors) != 1 {
			t.Errorf("got %v, want a warning about the damage", w.errors)
		}
		w.must(os.WriteFile(w.statePath(ledgerName), connector.AppendLine(nil, `bucket-relay fetch 2 ""`), 0o640))
		if s, err := Once(w.t.Context(), w.cfg); err == nil || s.Fetched > 0 || !strings.Contains(err.Error(), "newer version") {
			t.Errorf("a newer format: got %+v, %v", s, err)
		}
	})
}

func TestLedgerFormat(t *testing.T) {
	r := &record{Version: remote.Version{Name: "a \xff\n", Size: 3, ModTime: time.Unix(1_700_000_000, 0).UTC(), ETag: "e"}, state: published, as: "b", missed: true}
	const want = `384546a5 published true 3 1700000000 "a \xff\n" "e" "b"`
	if got := string(r.appendTo(nil)); got != want+"\n" {
		t.Errorf("got %s, want %s", got, want)
	}
	if back, err := parseRecord(want[9:]); err != nil || *back != *r {
		t.Errorf("got %+v, %v; want %+v", back, err, r)
	}
	r.confirmedAt, r.absentAt, r.shift = 1_700_000_001, 1_700_000_002, -time.Hour
	extended := want[9:] + " 2 1700000001 1700000002 -3600"
	if back, err := parseRecord(extended); err != nil || *back != *r || string(r.appendTo(nil)[9:]) != extended+"\n" {
		t.Errorf("got %+v, %v from %s; want %+v", back, err, r.appendTo(nil), r)
	}
}

func TestLedgerDoesNotGrowWithForgottenFiles(t *testing.T) {
	inWorld(t, func(w *world) {
		for i := range maxObsoleteLines {
			w.put(strconv.Itoa(i), "")
		}
		_, err := SkipExisting(w.t.Context(), w.cfg)
		w.must(err)
		clear(w.files)
		w.runWithout("")
		w.pass(maxAbsence + time.Second)
		w.mustOnce()
		if st, err := os.Stat(w.statePath(ledgerName)); err != nil || st.Size() > 100 {
			t.Errorf("got %v, %v; want only the first line", st, err)
		}
	})
}

// Release 0.5.0 has written the fixture, and was killed before it moved the recorded file "due" into the outbox. It had
// also downloaded all of "listed", 100 bytes of "partial", and nothing of a fourth file.
func TestReleasedStageOpensWhole(t *testing.T) {
	const size = 1 << 20
	partial := large(size)
	for _, isListed := range []bool{true, false} {
		inWorld(t, func(w *world) {
			w.must(os.CopyFS(w.statePath(""), os.DirFS("testdata/stage-0.5.0")))
			w.cfg.OpenDir, w.cfg.checkpointBytes = nil, 0
			w.putOld("due", "1", 0)
			w.put("partial", partial)
			if isListed {
				w.files["listed"] = remoteFile{"2", w.clock.Add(time.Second)}
			}
			w.mustOnce()
			want := map[string]string{"due": "1", "partial": partial}
			if isListed {
				want["listed"] = "2"
				w.wantEmptyStage()
			} else {
				w.wantDead("unknown-543e58a9621ba0ff71fecd2a3c766426 fetch-interrupted 2")
			}
			if got := w.outbox(); !maps.Equal(got, want) || w.sent != int64(size-100+len(want["listed"])) {
				t.Errorf("got %.20q after downloading %d bytes", got, w.sent)
			}
		})
	}
}
