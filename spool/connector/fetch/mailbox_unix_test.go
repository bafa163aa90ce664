//go:build unix

package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// mailbox is a partner that withdraws a file when it is opened.
type mailbox struct {
	*partner
	keeps    func(name string) bool                                     // the file stays on the server; may be nil
	contents map[string]string                                          // replaces the listed content
	onChunk  func(ctx context.Context, name string, offset int64) error // before each chunk and at the end; may be nil
}

func (m *mailbox) Read(ctx context.Context, v remote.Version, have *io.SectionReader, w io.Writer) error {
	if m.onRead != nil { // before the open
		if err := m.onRead(v.Name, 0); err != nil {
			return err
		}
	}
	content, err := m.current(v)
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return err
	}
	if m.keeps == nil || !m.keeps(v.Name) {
		m.mu.Lock()
		delete(m.files, v.Name)
		m.mu.Unlock()
	}
	content = cmp.Or(m.contents[v.Name], content)
	offset := 0
	if have != nil {
		offset = int(have.Size())
	}
	for {
		if m.onChunk != nil {
			err = m.onChunk(ctx, v.Name, int64(offset))
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return remote.Opened(err)
		}
		if offset == len(content) {
			return nil
		}
		n, err := io.WriteString(w, content[offset:min(offset+chunkBytes, len(content))])
		if offset += n; err != nil {
			return remote.Opened(err)
		}
		m.mu.Lock()
		m.sent += int64(n)
		m.mu.Unlock()
	}
}

func inMailbox(t *testing.T, test func(w *world, m *mailbox)) {
	t.Helper()
	inWorld(t, func(w *world) {
		m := &mailbox{partner: w.partner}
		w.cfg.Source = m
		test(w, m)
	})
}

// failAt returns a mailbox.onChunk that fails one file at an offset.
func failAt(file string, at int64, err error) func(context.Context, string, int64) error {
	return func(_ context.Context, name string, offset int64) error {
		return map[bool]error{true: err}[name == file && offset >= at]
	}
}

func (w *world) deadLetters() (all []DeadLetter) {
	w.t.Helper()
	w.must(DeadLetters{w.cfg.Out}.Each(w.t.Context(), func(d DeadLetter) error {
		all = append(all, d)
		return nil
	}))
	return all
}

// wantDead checks the dead letters against texts of the form "name code content", in any order.
func (w *world) wantDead(want ...string) {
	w.t.Helper()
	var got []string
	for _, d := range w.deadLetters() {
		content, err := os.ReadFile(d.Path)
		w.must(err)
		got = append(got, fmt.Sprint(d.Name, " ", d.Code, " ", string(content)))
	}
	n, err := DeadLetters{w.cfg.Out}.Count()
	if slices.Sort(got); !slices.Equal(got, want) || n != len(want) || err != nil {
		w.t.Errorf("got the dead letters %q (%d, %v), want %q", got, n, err, want)
	}
}

func (w *world) wantEmptyStage() {
	w.t.Helper()
	if staged, _ := filepath.Glob(w.statePath("*.*")); len(staged) > 0 {
		w.t.Errorf("%q remain", staged)
	}
}

// stopBehindSlowFile stops a fetcher while the files b and c wait for the download of a, which stays on the server.
func stopBehindSlowFile(w *world, m *mailbox, beforeStop func()) {
	w.put("a", "1")
	w.put("b", "2")
	w.put("c", large(100))
	m.keeps = func(name string) bool { return name == "a" }
	m.onChunk = func(ctx context.Context, name string, _ int64) error {
		if name == "a" {
			<-ctx.Done()
		}
		return nil
	}
	stop := w.start()
	w.pass(30 * time.Second)
	beforeStop()
	stop()
	w.disk.Restore(nil, w.cfg.Out)
	m.onChunk, w.results = nil, nil
	w.wantOutbox()
	w.wantRemote("a")
}

func TestWholeDownloadsSurviveAndKeepTheirOrder(t *testing.T) {
	for _, isPowerCut := range []bool{false, true} {
		inMailbox(t, func(w *world, m *mailbox) {
			stopBehindSlowFile(w, m, map[bool]func(){true: w.disk.CutPower, false: func() {}}[isPowerCut])
			w.put("d", "4")
			w.must(os.WriteFile(w.path("b"), []byte("taken"), 0o644))
			w.mustOnce()
			w.wantReported(Fetched, "a", "b", "c", "d")
			w.wantOutbox("a", "1", "b", "taken", "b~2", "2", "c", large(100), "d", "4")
			w.wantEmptyStage()
		})
	}
}

func TestWholeDownloadsNeedNoServer(t *testing.T) {
	for name, finish := range map[string]func(w *world){
		"once":    func(w *world) { _, _ = Once(w.t.Context(), w.cfg) },
		"service": func(w *world) { w.start(); w.pass(time.Minute) },
		"retire":  func(w *world) { w.must(Retire(w.cfg.Out, w.Location())); w.wantDead("a fetch-interrupted ") },
		"full disk": func(w *world) {
			w.onList = nil
			w.disk.SetSpace(func(disk.Space) disk.Space { return disk.Space{TotalBytes: 10_000} })
			_, _ = Once(w.t.Context(), w.cfg)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inMailbox(t, func(w *world, m *mailbox) {
				stopBehindSlowFile(w, m, func() {})
				w.onList = func() error { return errCut }
				finish(w)
				w.wantOutbox("b", "2", "c", large(100))
			})
		})
	}
}

func TestWholeDownloadsWaitForAnOlderFile(t *testing.T) {
	for name, hinder := range map[string]func(w *world){
		"short outage": func(w *world) {
			end := w.listings + maxBlocks
			w.onList = func() error { return map[bool]error{true: errCut}[w.listings <= end] }
		},
		"long outage with --ordered": func(w *world) {
			end := time.Now().Add(10 * time.Minute)
			w.cfg.Ordered, w.onList = true, func() error { return map[bool]error{true: errCut}[time.Now().Before(end)] }
		},
		"late done file with --ordered": func(w *world) {
			w.cfg.Ordered, w.cfg.DoneSuffix = true, ".done"
			time.AfterFunc(10*time.Minute, func() { w.put("a.done", "") })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inMailbox(t, func(w *world, m *mailbox) {
				stopBehindSlowFile(w, m, func() {})
				hinder(w)
				w.start()
				w.pass(20 * time.Minute)
				w.wantReported(Fetched, "a", "b", "c")
			})
		})
	}
}

func TestRunningDownloadIsNotCutShort(t *testing.T) {
	slow := func(ctx context.Context, _ string, _ int64) error { await.Sleep(ctx, stopGrace/3); return nil }
	t.Run("by a stop", func(t *testing.T) {
		inMailbox(t, func(w *world, m *mailbox) {
			w.put("a", "1")
			w.cfg.Settle, m.onChunk = 0, slow
			stop := w.start()
			w.pass(time.Millisecond)
			stop()
			w.wantOutbox("a", "1")
		})
	})
	t.Run("by an older file", func(t *testing.T) {
		inMailbox(t, func(w *world, m *mailbox) {
			w.put("a", "1")
			w.put("b", large(500))
			w.cfg.Ordered, m.onChunk = true, slow
			w.onRead = func(name string, _ int64) error {
				await.Sleep(w.t.Context(), time.Millisecond)
				return map[bool]error{true: errDenied}[name == "a"]
			}
			_, _ = Once(w.t.Context(), w.cfg)
			w.wantRemote("a")
			w.onRead = nil
			w.mustOnce()
			w.wantOutbox("a", "1", "b", large(500))
		})
	})
}

// rejectingDir fails each move to another directory.
type rejectingDir struct {
	disk.Dir
	cause error
}

func (d rejectingDir) Unwrap() disk.Dir { return d.Dir }

func (d rejectingDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return rejectingDir{sub, d.cause}, nil
}

func (d rejectingDir) RenameNew(name string, to disk.Dir, as string) error {
	if to.Path() != d.Path() {
		return d.cause
	}
	return d.Dir.RenameNew(name, to, as)
}

func TestDownloadThatTheOutboxRejectsIsKept(t *testing.T) {
	for _, cause := range []error{syscall.EACCES, syscall.EILSEQ} {
		inMailbox(t, func(w *world, _ *mailbox) {
			w.put("a", "1")
			w.cfg.OpenDir = func(path string) (disk.Dir, error) {
				dir, err := w.disk.Open(path)
				return rejectingDir{dir, cause}, err
			}
			if s := w.mustOnce(); s.Failed != 1 {
				t.Errorf("got %+v, want a failed file", s)
			}
			w.mustOnce()
			w.cfg.OpenDir = nil
			if w.mustOnce(); errors.Is(cause, syscall.EILSEQ) {
				w.wantDead("a fetch-rejected 1")
			} else {
				w.wantOutbox("a", "1")
			}
		})
	}
}

func TestSuccessiveMessagesUnderOneName(t *testing.T) {
	inMailbox(t, func(w *world, m *mailbox) {
		stopBehindSlowFile(w, m, func() {})
		w.putOld("b", "second", time.Hour) // the first one is still staged
		w.mustOnce()
		w.wantOutbox("a", "1", "b", "2", "b~2", "second", "c", large(100))
		w.deliver()
		w.put("b", "third")
		w.mustOnce()
		w.mustOnce()
		w.wantOutbox("b", "third")
	})
}

func TestInterruptedMessageIsADeadLetterDespiteItsSuccessor(t *testing.T) {
	for _, queued := range []int{0, 2} {
		for _, read := range []int{0, chunkBytes} {
			inMailbox(t, func(w *world, m *mailbox) {
				w.put("a", large(500))
				w.queued, m.onChunk = queued, failAt("a", int64(read), errDenied)
				w.mustOnce()
				w.put("a", "next")
				w.queued, m.onChunk = 0, nil
				w.mustOnce()
				w.wantOutbox("a", "next")
				w.wantDead("a fetch-interrupted " + large(read))
			})
		}
	}
}

// The ETag of a queued message only counts its equal successors.
func TestQueuedMessageIsNoObject(t *testing.T) {
	t.Run("its download continues after a stop", func(t *testing.T) {
		inMailbox(t, func(w *world, m *mailbox) {
			w.put("a", "1")
			w.queued, w.cfg.Settle = 2, 0
			m.onChunk = func(ctx context.Context, _ string, _ int64) error { await.Sleep(ctx, stopGrace/3); return nil }
			stop := w.start()
			w.pass(time.Millisecond)
			stop()
			w.wantOutbox("a", "1")
		})
	})
	t.Run("a successor with another time is new", func(t *testing.T) {
		inWorld(t, func(w *world) {
			w.queued = 2
			w.put("a", "1")
			w.mustOnce()
			w.put("a", "2")
			w.mustOnce()
			w.wantOutbox("a", "1", "a~2", "2")
		})
	})
	t.Run("a queue that regains its length has a new message", func(t *testing.T) {
		inMailbox(t, func(w *world, m *mailbox) {
			m.keeps = func(string) bool { w.queued--; return true }
			for _, content := range []string{"1", "2"} {
				w.queued = 2
				w.putOld("a", content, 0)
				w.mustOnce()
			}
			w.wantOutbox("a", "1", "a~2", "2")
		})
	})
}

func TestDoubtfulDownloadIsADeadLetter(t *testing.T) {
	inMailbox(t, func(w *world, m *mailbox) {
		w.cfg.Subdirectories = true
		w.put("sub/a", large(40))
		m.keeps, m.onChunk = func(string) bool { return true }, failAt("sub/a", chunkBytes, remote.Doubtful("it has shrunk"))
		if s := w.mustOnce(); s != (Summary{Dead: 1, DeadLetters: 1}) || !strings.Contains(w.results[0].Why, "it has shrunk") {
			t.Errorf("got %+v and %+v", s, w.results)
		}
		id := w.results[0].ID
		if s := w.mustOnce(); s != (Summary{Failed: 1, DeadLetters: 1}) {
			t.Errorf("the same content again: got %+v", s)
		}
		w.must(Retire(w.cfg.Out, w.Location()))
		w.disk.Restore(nil, w.cfg.Out)
		w.wantDead("sub/a fetch-doubtful " + large(chunkBytes))
		w.must(DeadLetters{w.cfg.Out}.Retry(w.t.Context(), func(d DeadLetter) bool { return d.ID.String() == id }))
		w.wantOutbox("sub/a", large(chunkBytes))
		clear(w.files)
		w.mustOnce()
		w.wantEmptyStage()
	})
}

func TestFileThatVanishesAfterItsOpenIsADeadLetter(t *testing.T) {
	for _, c := range []struct{ size, read int }{{10, 0}, {10, 10}, {500, 2 * chunkBytes}} {
		for _, isStillListed := range []bool{false, true} {
			inMailbox(t, func(w *world, m *mailbox) {
				w.put("a", large(c.size))
				m.onChunk = failAt("a", int64(c.read), errCut)
				if isStillListed {
					m.keeps = func(string) bool {
						w.onRead = func(string, int64) error { return remote.ErrGone }
						return true
					}
				}
				if s := w.mustOnce(); s.Dead != 1 {
					t.Errorf("got %+v, want a dead letter", s)
				}
				w.wantDead("a fetch-vanished " + large(c.read))
				letters, all := DeadLetters{w.cfg.Out}, func(DeadLetter) bool { return true }
				if err := letters.Retry(w.t.Context(), all); (err != nil) != (c.read == 0) {
					t.Errorf("a retry with %d bytes: got %v", c.read, err)
				}
				w.must(letters.Remove(w.t.Context(), all))
				w.wantDead()
			})
		}
	}
}

func TestOrdinaryServerCausesNoDeadLetter(t *testing.T) {
	for name, change := range map[string]func(w *world){
		"unchanged": func(*world) {},
		"replaced":  func(w *world) { w.put("sub/a", "other") },
		"grown":     func(w *world) { w.put("sub/a", large(900)) },
		"excluded":  func(w *world) { w.cfg.Exclude = patterns("a") },
	} {
		t.Run(name, func(t *testing.T) {
			inMailbox(t, func(w *world, m *mailbox) {
				w.cfg.Subdirectories = true
				w.put("sub/a", large(500))
				if name != "excluded" {
					w.put("sub/outlives its download", "1")
				}
				m.keeps, m.onChunk = func(string) bool { return true }, failAt("sub/a", chunkBytes, errDenied)
				w.mustOnce()
				change(w)
				m.onChunk = nil
				w.mustOnce()
				w.wantEmptyStage()
			})
		})
	}
}

func TestLengthIsThatOfTheDownload(t *testing.T) {
	inMailbox(t, func(w *world, m *mailbox) {
		w.put("longer", "")
		w.put("shorter", large(500))
		m.keeps, m.contents = func(string) bool { return true }, map[string]string{"longer": large(3000), "shorter": "1"}
		m.onChunk = failAt("longer", 2000, errDenied)
		w.mustOnce()
		m.onChunk = nil
		if s := w.mustOnce(); s.Bytes != 3000 || w.results[0].Size != 3000 {
			t.Errorf("got %+v and %+v", s, w.results)
		}
		w.mustOnce()
		w.wantOutbox("longer", large(3000), "shorter", "1")
	})
}

func TestFileOfUnknownLengthDoesNotFillTheDisk(t *testing.T) {
	inMailbox(t, func(w *world, m *mailbox) {
		var total atomic.Int64
		total.Store(1000)
		w.disk.SetSpace(func(disk.Space) disk.Space {
			space := disk.Space{FreeBytes: total.Load(), TotalBytes: total.Load()}
			staged, _ := filepath.Glob(w.statePath(strings.Repeat("?", idLength) + ".*"))
			for _, path := range staged {
				if st, err := os.Stat(path); err == nil {
					space.FreeBytes -= st.Size()
				}
			}
			return space
		})
		w.put("endless", "")
		m.keeps, m.contents = func(string) bool { return true }, map[string]string{"endless": large(5000)}
		w.mustOnce()
		w.put("small", large(200))
		if s := w.mustOnce(); s.Failed != 1 || w.sent > 1200 {
			t.Errorf("got %+v after %d bytes, want one failed attempt", s, w.sent)
		}
		w.wantOutbox("small", large(200))
		total.Store(10_000)
		w.mustOnce()
		w.wantOutbox("small", large(200), "endless", large(5000))
	})
}

// A fault can interrupt a download that the server does not repeat. Each other file must arrive.
func TestNoMessageDisappearsAfterAFaultAtEveryStep(t *testing.T) {
	messages := map[string]string{"a": "1", "sub/b": "22", "large": large(100), "empty": ""}
	for name, fault := range map[string]error{
		"power cut": disktest.ErrPowerCut, "power cut that keeps some changes": disktest.ErrPowerCut,
		"kill": disktest.ErrPowerCut, "I/O error": syscall.EIO, "full disk": syscall.ENOSPC,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			isPowerCut := strings.HasPrefix(name, "power cut")
			stride := 1
			if name != "power cut" {
				stride = tier.Sample(t, 5, 1)
			}
			for at, isReached := 1+len(name)%stride, true; isReached && !t.Failed(); at += stride {
				inMailbox(t, func(w *world, _ *mailbox) {
					w.cfg.Subdirectories, w.cfg.Parallel = true, 2
					for name, content := range messages {
						w.putOld(name, content, 0)
					}
					ids := map[string]string{}
					for name := range messages {
						ids[name] = stagedID(w.versionLocked(name))
					}
					w.disk.FailAt(at, fault)
					_, _ = Once(w.t.Context(), w.cfg)
					ops := w.disk.Ops()
					isReached = len(ops) >= at
					switch name {
					case "power cut":
						w.disk.Restore(nil, w.cfg.Out)
					case "power cut that keeps some changes":
						w.disk.Restore(rand.New(rand.NewPCG(uint64(at), 0)), w.cfg.Out)
					default:
						w.disk.Revive()
					}
					w.mustOnce()
					published, dead := w.outbox(), map[string]string{}
					for _, d := range w.deadLetters() {
						content, err := os.ReadFile(d.Path)
						w.must(err)
						dead[d.Name] = string(content)
					}
					for name, want := range messages {
						got, isPublished := published[name]
						kept, isDead := dead[name]
						has := func(kind string) bool {
							return slices.ContainsFunc(ops, func(op disktest.Op) bool {
								return op.N != at && op.Kind == kind && strings.HasPrefix(op.Name, ids[name])
							})
						}
						switch {
						case isPublished == isDead, isPublished && got != want, !strings.HasPrefix(want, kept):
							t.Errorf("step %d: %s is published (%t) as %q, and dead (%t) as %q", at, name, isPublished, got, isDead, kept)
						case isDead && has("times") && has("sync") && kept != want:
							t.Errorf("step %d: %s was synced, but its dead letter has %q", at, name, kept)
						case isDead && has("rename") && !isPowerCut:
							t.Errorf("step %d: %s was whole, but is a dead letter", at, name)
						}
					}
					if len(published)+len(dead) != len(messages) {
						t.Errorf("step %d: got %q and the dead letters %q", at, published, dead)
					}
				})
			}
		})
	}
}

// splitDir is a file system on which a power cut brings back the old name of a moved file, unless the old
// directory was synced.
type splitDir struct {
	disk.Dir
	unsynced map[string]string // the old paths, and the new ones
}

func (d splitDir) Unwrap() disk.Dir { return d.Dir }

func (d splitDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return splitDir{sub, d.unsynced}, nil
}

func (d splitDir) RenameNew(name string, to disk.Dir, as string) error {
	if to.Path() != d.Path() {
		d.unsynced[filepath.Join(d.Path(), name)] = filepath.Join(to.Path(), as)
	}
	return d.Dir.RenameNew(name, to, as)
}

func (d splitDir) Sync() error {
	maps.DeleteFunc(d.unsynced, func(old, _ string) bool { return filepath.Dir(old) == d.Path() })
	return d.Dir.Sync()
}

func TestPublishedFileDoesNotReturnToTheStage(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.put("slow", "2")
		unsynced := map[string]string{}
		w.cfg.OpenDir = func(path string) (disk.Dir, error) {
			dir, err := w.disk.Open(path)
			return splitDir{dir, unsynced}, err
		}
		isPublished, report := make(chan struct{}), w.cfg.Report
		w.cfg.Report = func(r Result) {
			if r.Name == "a" {
				close(isPublished)
			}
		}
		w.onRead = func(name string, _ int64) error {
			if name == "slow" {
				<-isPublished
				await.Sleep(w.t.Context(), nameSyncDelay/2) // only step F5 syncs the stage in this time
				w.disk.CutPower()
			}
			return nil
		}
		_, _ = Once(w.t.Context(), w.cfg)
		w.disk.Restore(nil, w.cfg.Out)
		for old, moved := range unsynced {
			w.must(os.Link(moved, old))
		}
		w.onRead, w.cfg.OpenDir, w.cfg.Report = nil, nil, report
		w.mustOnce()
		w.wantOutbox("a", "1", "slow", "2")
	})
}
