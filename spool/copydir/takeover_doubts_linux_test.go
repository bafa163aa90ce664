package copydir

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// mirror plays the first target as an inbox that replaces files. It has only files that the copier has delivered.
type mirror struct {
	*rig
	mu      sync.Mutex
	files   map[string]string
	isOld   bool // it cannot compare its deliveries
	queries int
}

func (r *rig) newMirror(isTree bool) *mirror {
	m := &mirror{rig: r, files: map[string]string{}}
	r.adjust = func(c *Config) {
		c.Intake.Tree = isTree
		c.Verify = m.verify
	}
	return m
}

// start starts or restarts the copier, and lets the inboxes respond.
func (m *mirror) start() {
	m.rig.start()
	m.SetInbox(first, Inbox{ID: "disk"})
	for _, target := range m.targets {
		m.accept(target, spool.AcceptsTree)
	}
}

func (m *mirror) verify(_ context.Context, target string, files []spool.Candidate) (spool.Matches, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isOld || target != first {
		return spool.Matches{}, spool.ErrUnverifiable
	}
	m.queries++
	matches := spool.Matches{Replaces: true, IsFresh: len(files)+len(m.files) == 0}
	for _, f := range files {
		name := f.Name
		if f.Mode == spool.ModeExecutable {
			name += "*"
		}
		match := spool.MatchNone
		content, exists := m.files[name]
		if exists && f.SHA256 == (spool.Digest{}) {
			match = spool.MatchSize
		} else if exists && f.SHA256 == sha256.Sum256([]byte(content)) {
			match = spool.MatchSame
		} else if exists {
			match = spool.MatchDiffers
		}
		matches.Files = append(matches.Files, match)
	}
	return matches, nil
}

// receive wants exactly the given deliveries, and stores them.
func (m *mirror) receive(files ...string) {
	m.t.Helper()
	m.want(first, files...)
	m.edit(func() {
		for _, file := range files {
			name, content, _ := strings.Cut(file, "=")
			m.files[name] = content
		}
	})
}

func (m *mirror) edit(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

// backUp saves the log. The returned function starts the copier with that log, in a new outbox.
func (m *mirror) backUp() (restore func()) {
	m.ScanOnSchedule()
	m.settle()
	path := filepath.Join(m.out, LogPath)
	log, err := os.ReadFile(path)
	m.must(err)
	return func() {
		m.stop()
		m.must(errors.Join(os.RemoveAll(filepath.Join(m.out, ".relay")), os.WriteFile(path, log, 0o600)))
		m.start()
	}
}

// reject turns the queued files of a target into dead letters.
func (r *rig) reject(target string) {
	q, items := r.dequeue(target)
	_, err := q.DeadLetter(r.t.Context(), items, make([]outbox.Reason, len(items)))
	r.must(err)
	r.settle()
}

func (r *rig) wantDead(want int) {
	r.t.Helper()
	if s := r.box.Stats(); s.Dead != want || s.Discarded > 0 || r.Status().Account.Discarded.Files > 0 {
		r.t.Fatalf("want %d dead letters and no discarded file, got %+v and %+v", want, s, r.Status().Account)
	}
}

func (r *rig) wantRecorded(want int) {
	r.t.Helper()
	r.wantStatus(fmt.Sprint(want, " records"), func(s Status) bool { return s.Recorded == want })
}

func TestRestoredRecordIsComparedWithAnInboxThatReplacesFiles(t *testing.T) {
	for name, want := range map[string][]string{
		"current inbox": {"reverted=1"},
		"old inbox":     {"reverted=1", "same=1", "touched=1", "changed=2", "later=1"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.targets = []string{first, second}
				r.write("skipped=1")
				r.skip(Existing{Dir: r.src})
				m := r.newMirror(false)
				m.isOld = name == "old inbox"
				all := []string{"same=1", "touched=1", "reverted=1", "changed=1"}
				r.write(all...)
				m.start()
				m.receive(all...)
				r.want(second, all...)
				restore := m.backUp()
				r.write("reverted=2", "changed=2", "later=1")
				r.scan()
				m.receive("reverted=2", "changed=2", "later=1")
				r.stop()
				r.write("reverted=1", "touched=1")
				restore()
				m.receive(want...)
				r.want(second, "changed=2", "later=1")
				m.start()
				m.receive()
				r.wantAccount(Account{Delivered: Amount{5, 5}, Skipped: Amount{1, 1}})
			})
		})
	}
}

func TestRestoreRepeatsNoConsumedFile(t *testing.T) {
	for _, kept := range []string{"", "b"} {
		t.Run("the inbox keeps "+kept, func(t *testing.T) {
			run(t, func(r *rig) {
				m := r.newMirror(true)
				r.write("a=1", "b=1", "signal=")
				r.must(os.Mkdir(r.path("empty"), 0o755))
				m.start()
				m.receive("a=1", "b=1", "signal=", "empty/=")
				r.ScanOnSchedule()
				r.settle()
				r.writeLater("queued=1")
				r.scan()
				restore := m.backUp()
				m.edit(func() { maps.DeleteFunc(m.files, func(name, _ string) bool { return name != kept }) })
				restore()
				m.receive("queued=1")

				m.edit(func() { clear(m.files) })
				r.SetInbox(first, Inbox{ID: "disk", Rollbacks: 1})
				r.settle()
				m.receive("a=1", "b=1", "signal=", "empty/=", "queued=1")
			})
		})
	}
}

func TestRestoreSendsTheRefillThatWasStillQueued(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(false)
		r.write("a=1")
		m.start()
		m.receive("a=1")
		r.ScanOnSchedule()
		r.settle()
		m.edit(func() { clear(m.files) })
		r.SetInbox(first, Inbox{ID: "disk", Rollbacks: 1})
		r.settle()
		restore := m.backUp()
		restore()
		m.receive("a=1")
	})
}

func TestRestoreSendsTheRepeatThatWasStillQueued(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(false)
		r.write("resent=1", "consumed=1")
		m.start()
		m.receive("resent=1", "consumed=1")
		r.ScanOnSchedule()
		r.settle()
		m.edit(func() { clear(m.files) })
		r.must(r.Resend(r.t.Context(), Resend{Selects: func(f outbox.Archived) bool { return f.Name == "resent" }}))
		r.settle()
		r.must(r.call(r.t.Context(), func() error { return r.ledger.Compact(r.t.Context()) }))
		restore := m.backUp()
		restore()
		m.receive("resent=1")
	})
}

func TestLostRecordSendsOnlyWhatTheInboxLacks(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(false)
		r.write("same=1", "differs=1", "overtaken=1")
		m.start()
		m.receive("same=1", "differs=1", "overtaken=1")
		r.write("overtaken=2")
		r.scan()
		r.stop()
		r.write("differs=2", "missing=1", "overtaken=1")
		log, err := os.Create(filepath.Join(r.out, LogPath))
		r.must(err)
		r.must(errors.Join(SendExisting(log), log.Close()))
		m.start()
		m.receive("overtaken=2", "overtaken=1", "differs=2", "missing=1")
	})
}

func TestEmptyInboxAndNewFilesCostOneQuery(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(true)
		r.write("a=1", "b=1")
		m.start()
		m.receive("a=1", "b=1")
		r.must(os.Remove(r.path("a")))
		r.scan()
		r.writeLater("c=1", "a=another size")
		r.scan()
		m.receive("c=1", "a=another size")
		if m.queries != 1 {
			t.Errorf("%d queries", m.queries)
		}
	})
}

func TestNameThatReturnsToATreeIsCompared(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(true)
		all := []string{"other=1", "d/kept=1", "d/lost=1", "d/run=1", "d/empty="}
		r.write(all...)
		m.start()
		m.receive(all...)
		away := filepath.Join(r.out, ".away")
		r.must(os.Rename(r.path("d"), away))
		r.scan()
		r.wantRecorded(1)
		r.must(r.call(r.t.Context(), func() error { return r.ledger.Compact(r.t.Context()) }))
		m.start()
		m.edit(func() { delete(m.files, "d/lost") })
		r.must(os.Rename(away, r.path("d")))
		r.writeLater("d/kept=1")
		r.must(os.Chmod(r.path("d/run"), 0o755))
		r.scan()
		m.receive("d/lost=1", "d/run*=1", "d/empty=")
	})
}

func TestNameThatReturnsWhileAnotherInboxAwaitsItIsCompared(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		m := r.newMirror(true)
		r.write("other=1", "d/a=1")
		m.start()
		m.receive("other=1", "d/a=1")
		away := filepath.Join(r.out, ".away")
		r.must(os.Rename(r.path("d"), away))
		r.scan()
		r.wantRecorded(2)
		m.edit(func() { delete(m.files, "d/a") })
		r.must(os.Rename(away, r.path("d"))) // keeps the stamp of the file
		r.scan()
		m.receive("d/a=1")
	})
}

func TestTreeForgetsNothingWithoutProof(t *testing.T) {
	run(t, func(r *rig) {
		r.write("skipped=1")
		r.skip(Existing{Dir: r.src})
		r.submounts.Store("nas")
		m := r.newMirror(true)
		r.write("a=1", "nas/b=1")
		m.start()
		m.receive("a=1", "nas/b=1")
		m.edit(func() { clear(m.files) }) // a consumer has taken them

		r.must(errors.Join(os.Remove(r.path("skipped")), os.RemoveAll(r.path("nas"))))
		r.submounts.Store("")
		r.scan()
		r.write("nas/b=1")
		r.submounts.Store("nas")
		r.scan()
		r.must(errors.Join(os.Remove(r.path("a")), os.RemoveAll(r.path("nas"))))
		r.scan()
		r.write("a=1", "nas/b=1", "skipped=1")
		r.scan()
		m.receive()
	})
}

func TestRecordOfATreeIsBounded(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(true)
		r.write("stays=1")
		m.start()
		const deleted = 4 * ledger.BatchFiles
		r.must(r.call(r.t.Context(), func() error {
			for i := range deleted {
				e := ledger.Entry{Name: fmt.Sprint(i)}
				key := ledger.SumOf(e.Name)
				e.Seq = r.ledger.AddVersion(e, ledger.NewSighting(key, disk.Stat{Size: 1}, false))
				r.ledger.FinishRead(key, ledger.Sum{})
				r.ledger.FinishEntry(e)
			}
			return errors.Join(r.ledger.Commit(), r.ledger.Compact(r.t.Context()))
		}))
		r.scan()
		r.wantRecorded(1)
		st, err := os.Stat(filepath.Join(r.out, LogPath))
		if r.must(err); st.Size() > 12*deleted {
			t.Errorf("the log has %d bytes", st.Size())
		}
	})
}

// An unmounted subdirectory keeps the passes from proving a deletion, so only the change of type can.
func TestNameThatChangesBetweenFileAndDirectoryIsForgotten(t *testing.T) {
	run(t, func(r *rig) {
		r.submounts.Store("nas")
		m := r.newMirror(true)
		r.write("config=1")
		m.start()
		m.receive("config=1")
		r.submounts.Store("")
		for _, next := range []string{"config/deep/part=1", "config=1", "config/deep/part=1"} {
			m.edit(func() { clear(m.files) })
			r.must(os.RemoveAll(r.path("config")))
			r.write(next)
			r.scan()
			m.receive(next)
		}
	})
}

func TestLaterVersionDropsDeadLetters(t *testing.T) {
	for name, test := range map[string]struct{ dead, later string }{
		"version":   {"a=1", "a=2"},
		"directory": {"a=1", "a/b=1"},
		"file":      {"a/b=1", "a=1"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.targets = []string{first, second}
				m := r.newMirror(true)
				r.write(test.dead, "deleted=1", "current=1")
				m.start()
				r.reject(first)
				r.reject(second) // it keeps every version
				m.start()
				r.wantDead(6)
				r.must(errors.Join(os.RemoveAll(r.path("a")), os.Remove(r.path("deleted"))))
				r.write(test.later)
				r.scan()
				m.receive(test.later)
				r.wantDead(5)
			})
		})
	}
}

func TestVersionThatFailsAfterItsSuccessorWasCopiedIsDropped(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(false)
		r.write("a=1")
		m.start()
		r.write("a=2")
		r.scan()
		r.reject(first)
		m.receive("a=2")
		r.wantDead(0)
		r.wantAccount(Account{Delivered: Amount{1, 1}})
	})
}

func TestCheckpointIncludesARefillAfterAwaitStep(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(false)
		r.write("a=1")
		m.start()
		m.receive("a=1")
		p := r.NewCheckpoint()
		r.wantPassed(p, true)
		m.edit(func() { clear(m.files) })
		r.Copier.SetInbox(first, Inbox{ID: "new disk"}) // only AwaitStep waits
		r.must(r.AwaitStep(r.t.Context()))
		if s := p.State(); s.Barrier != nil && s.Barrier.IsPassed() {
			t.Error("the checkpoint has passed without the refill")
		}
	})
}

func TestDeadLetterStaysUntilItsSuccessorIsCopied(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(false)
		r.write("a=1")
		m.start()
		r.reject(first)
		r.onRead.Store(new(func(string) error { return syscall.EIO }))
		r.write("a=22")
		r.scan()
		r.wantDead(1)
		r.onRead.Store(nil)
		r.scan()
		m.receive("a=22")
		r.wantDead(0)
	})
}

func TestDeadLetterStaysWhileItsSuccessorIsInTheBacklog(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.startWithBuffer(1)
		r.SetInbox(first, Inbox{ID: "disk"})
		r.reject(first)
		r.write("a=22")
		r.scan()
		r.wantDead(1)
	})
}

func TestCheckpointAwaitsTheSuccessorOfADroppedDeadLetter(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(false)
		r.write("a=1")
		m.start()
		p := r.NewCheckpoint()
		defer p.Close()
		r.wantPassed(p, false)
		r.write("a=2")
		r.scan()
		r.reject(first)
		r.wantDead(0)
		r.wantPassed(p, false)
		m.receive("a=2")
		r.wantPassed(p, true)
	})
}

func TestRefillSendsTheEmptyFilesThatWereDue(t *testing.T) {
	run(t, func(r *rig) {
		m := r.newMirror(false)
		r.write("a=1", "old=", "signal=")
		m.start()
		m.receive("a=1", "old=", "signal=")
		r.must(os.Remove(r.path("signal")))
		r.scan()
		r.ScanOnSchedule()
		r.settle()
		r.writeLater("signal=")
		r.scan()
		restore := m.backUp()
		restore()
		m.receive("signal=")
	})
}
