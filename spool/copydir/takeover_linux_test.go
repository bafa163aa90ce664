package copydir

import (
	"context"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// seeded plays the inboxes in a takeover. Only the first target has files, and can be offline.
type seeded struct {
	files           map[string]string
	isOffline       atomic.Bool
	requests, reads atomic.Int64
}

func (r *rig) seed(files ...string) *seeded {
	s := &seeded{files: map[string]string{}}
	for _, file := range files {
		name, content, _ := strings.Cut(file, "=")
		s.files[name] = content
	}
	r.adjust = func(c *Config) { c.TakeOver = s.takeOver }
	r.onRead.Store(new(func(string) error {
		s.reads.Add(1)
		return nil
	}))
	return s
}

func (s *seeded) takeOver(ctx context.Context, target string, files []spool.Candidate) (spool.Matches, error) {
	s.requests.Add(1)
	if target != first {
		await.Sleep(ctx, time.Second) // a distant inbox, in simulated time
		return spool.Matches{IsFresh: true}, nil
	}
	if s.isOffline.Load() {
		return spool.Matches{}, errors.New("offline")
	}
	m := spool.Matches{IsFresh: len(s.files) == 0}
	for _, f := range files {
		match := spool.MatchNone
		content, exists := s.files[f.Name]
		if exists && f.SHA256 == (spool.Digest{}) {
			match = spool.MatchSize
		} else if exists && f.SHA256 == sha256.Sum256([]byte(content)) {
			match = spool.MatchSame
		}
		m.Files = append(m.Files, match)
	}
	return m, nil
}

// writeLater waits for the kernel's clock, so that the files are newer than the earlier files.
func (r *rig) writeLater(files ...string) {
	for pause := syscall.NsecToTimespec(int64(20 * time.Millisecond)); syscall.Nanosleep(&pause, &pause) != nil; {
		continue // a signal has interrupted it
	}
	r.write(files...)
	for _, file := range files {
		name, _, _ := strings.Cut(file, "=")
		r.must(syscall.Utimes(r.path(name), []syscall.Timeval{{Sec: 1<<31 - 1}, {Sec: 1<<31 - 1}}))
	}
}

func TestTakeoverNeedsNoSpaceAndCoversOnlyFirstVersions(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1", "urgent=1")
		r.seed("a=1", "urgent=1")
		r.setFree(1)
		r.start()
		r.wantStatus("delivered files", func(s Status) bool { return s.Account.Delivered.Files == 2 && s.Backlog.Files == 0 })
		r.setFree(1 << 40)
		r.cutPower(nil)
		r.want(first)
		for _, version := range []string{"a=2", "a=1"} {
			r.write(version)
			r.scan()
			r.want(first, version)
		}
		r.must(r.Resend(r.t.Context(), Resend{Selects: func(outbox.Archived) bool { return true }}))
		r.settle()
		r.want(first, "a=1", "urgent=1")
	})
}

func TestOfflineTakeoverHoldsOnlyItsOwnFiles(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.write("same=1", "differs=1", "missing=1")
		s := r.seed("same=1", "differs=2")
		s.isOffline.Store(true)
		r.start()
		r.writeLater("new=1")
		r.cutPower(nil)
		r.want(first, "new=1")
		r.want(second, "same=1", "differs=1", "missing=1", "new=1")
		p := r.NewCheckpoint()
		r.must(os.Chmod(r.path("same"), 0o600))
		r.scan()
		r.wantStatus("a reported wait", func(s Status) bool {
			return s.Account.ToGo.Files == 3 && s.Uncompared[first].Err != nil && p.State().Barrier == nil
		})
		s.isOffline.Store(false)
		r.settle()
		r.want(first, "differs=1", "missing=1")
		r.wantStatus("the end", func(s Status) bool { return s.Account.Delivered.Files == 4 && p.State().Barrier != nil })
	})
}

func TestOtherFilesCostNoFurtherReadsOrRequests(t *testing.T) {
	for name, files := range map[string][]string{"empty inboxes": nil, "other files": {"other=1"}} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.targets = []string{first, second}
				if files != nil {
					r.targets = r.targets[:1]
				}
				r.write("a=1", "b=1")
				s := r.seed(files...)
				r.start()
				r.writeLater("c=1")
				r.scan()
				r.want(first, "a=1", "b=1", "c=1")
				if s.reads.Load() != 3 || s.requests.Load() != 2 {
					t.Errorf("%d reads and %d requests", s.reads.Load(), s.requests.Load())
				}
			})
		})
	}
}

func TestFileThatBecomesReadableIsTakenOver(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.seed("a=1")
		r.onRead.Store(new(func(string) error { return syscall.EIO }))
		r.start()
		r.wantStatus("no delivery", func(s Status) bool { return s.Account.Delivered.Files == 0 })
		r.writeLater()
		r.must(os.Chmod(r.path("a"), 0o600))
		r.onRead.Store(nil)
		r.scan()
		r.want(first)
		r.wantStatus("a delivery", func(s Status) bool { return s.Account.Delivered.Files == 1 })
	})
}

func TestRefillTakesOver(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{second}
		r.write("a=1", "b=1")
		r.seed("a=1")
		r.start()
		r.want(second, "a=1", "b=1")
		r.SetInbox(first, Inbox{ID: "disk"})
		r.setTargets(first, second)
		r.want(first, "b=1")
	})
}

func TestSkippingCoversSubdirectoriesThatAreCopiedLater(t *testing.T) {
	run(t, func(r *rig) {
		r.write("old/a=1")
		r.skip(Existing{Dir: r.src})
		r.adjust = func(c *Config) { c.Intake.Subdirectories = false }
		r.start()
		r.write("new/a=1")
		r.adjust = func(*Config) {}
		r.start()
		r.want(first, "new/a=1")
	})
}

func TestSkippedEntriesOutsideTheSettingsAreNeitherReadNorMissed(t *testing.T) {
	run(t, func(r *rig) {
		r.write(".hidden=1")
		r.must(os.Mkdir(r.path("empty"), 0o750))
		r.skip(Existing{Dir: r.src})
		s := r.seed()
		r.start()
		p := r.NewCheckpoint()
		r.scan()
		r.wantStatus("no alarm", func(s Status) bool { return !s.IsEmpty && p.State().Barrier != nil })
		r.write("d/a=1")
		r.scan()
		r.want(first, "d/a=1")
		if s.reads.Load() != 0 {
			t.Error("the hidden file was read")
		}
	})
}

func TestWiderScopeAsksAFreshInboxAgain(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1", "d/b=1")
		r.adjust = func(c *Config) { c.Intake.Subdirectories = false }
		r.start()
		r.want(first, "a=1")
		r.seed("d/b=1")
		r.start()
		r.want(first)
	})
}

func TestUpgradeStagesNewFilesWhileTheInboxIsOffline(t *testing.T) {
	run(t, func(r *rig) {
		r.skip(Existing{Dir: r.src})
		released := connector.AppendLine(nil, `{"format":1,"head":1,"feeds":[{"target":"c@first","cursor":1}]}`)
		r.must(os.WriteFile(filepath.Join(r.out, LogPath), released, 0o600))
		r.write("new=1")
		r.seed().isOffline.Store(true)
		r.start()
		r.want(first, "new=1")
	})
}

func TestEntriesThatFollowAreTakenOver(t *testing.T) {
	run(t, func(r *rig) {
		r.write("sub/same=1", "sub/stale=2", ".same=3")
		inboxes := r.seed("sub/same=1", "sub/stale=0", ".same=3")
		r.targets = []string{first, second}
		r.adjust = func(c *Config) {
			withTree(c)
			c.TakeOver = inboxes.takeOver
		}
		r.start()
		r.SetAcceptance(first, spool.AcceptsFiles)
		r.accept(second, spool.AcceptsTree)
		r.want(second, "sub/same=1", "sub/stale=2", ".same=3")
		r.accept(first, spool.AcceptsSubdirectories)
		r.want(first, "sub/stale=2") // as sub/stale~2
		r.wantUnaccepted(2, 1)
		r.must(r.Resend(r.t.Context(), Resend{Selects: func(f outbox.Archived) bool { return f.Name == "sub/stale" }}))
		r.settle()
		r.want(first, "sub/stale=2")
		r.want(second, "sub/stale=2")
		r.wantUnaccepted(2, 1)
		r.accept(first, spool.AcceptsTree)
		r.want(first, "sub/stale=2")
		r.wantUnaccepted(0, 3)
	})
}
