package inbox

import (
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
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// seededInbox is an inbox with files from another program. The sender "lab" asks for them.
type seededInbox struct {
	*Inbox
	t *testing.T
}

func openSeeded(t *testing.T, cfg Config, files map[string]string) seededInbox {
	s := seededInbox{t: t}
	cfg.Dir = disktest.MemDir(t)
	cfg.Subdirectories = true
	for name, content := range files {
		path := filepath.Join(cfg.Dir, name)
		s.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o750), os.WriteFile(path, []byte(content), 0o600)))
	}
	in, err := Open(t.Context(), cfg)
	s.must(err)
	t.Cleanup(func() { s.must(in.Close()) })
	s.Inbox = in
	return s
}

func (s seededInbox) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s seededInbox) ask(name, content string) (spool.Matches, error) {
	file := spool.Candidate{Name: name, Size: int64(len(content)), SHA256: sha256.Sum256([]byte(content))}
	return s.TakeOver(spool.Takeover{Files: []spool.Candidate{file}, Origin: spool.Arrival{From: "lab"}})
}

func (s seededInbox) want(name, content string, want spool.Match) {
	s.t.Helper()
	if got, err := s.ask(name, content); err != nil || got.Files[0] != want {
		s.t.Errorf("%s: got %v, %v, want %s", name, got, err, want)
	}
}

func (s seededInbox) wantFresh(origin spool.Arrival, want bool) {
	s.t.Helper()
	if got, err := s.TakeOver(spool.Takeover{Origin: origin}); err != nil || got.IsFresh != want {
		s.t.Errorf("%+v: got %v, %v, want fresh %v", origin, got, err, want)
	}
}

func TestTakeoverReachesOnlyTheSendersOwnFiles(t *testing.T) {
	t.Parallel()
	s := openSeeded(t, Config{BySender: true}, map[string]string{"lab/d/a": "1", "other/b": "1"})
	s.must(errors.Join(os.Symlink("../other", s.cfg.Dir+"/lab/dir"), os.Symlink("a", s.cfg.Dir+"/lab/d/link")))
	s.want("d/a", "1", spool.MatchSame)
	s.want("d/a", "2", spool.MatchNone)
	for _, name := range []string{"b", "other/b", "../other/b", "dir/b", "d/link", "d", ""} {
		s.want(name, "1", spool.MatchNone)
	}
	s.wantFresh(spool.Arrival{From: "lab"}, false)
	s.wantFresh(spool.Arrival{From: "new"}, true)
	s.wantFresh(spool.Arrival{From: "lab", Sender: spool.Sender{Proof: spool.ProofNone}}, true)
	openSeeded(t, Config{OnConflict: ConflictReject}, map[string]string{"a": "1"}).wantFresh(spool.Arrival{}, true)
}

func TestPublishedFileIsNotTakenOver(t *testing.T) {
	t.Parallel()
	s := openSeeded(t, Config{}, nil)
	s.must(os.Chtimes(filepath.Join(s.cfg.Dir, relayDir, ledgerIDFile), time.Time{}, time.Now().Add(-time.Minute)))
	staged, err := s.Begin(spool.Arrival{Name: "a", From: "other"})
	s.must(err)
	_, err = staged.Publish()
	s.must(err)
	for _, hasNoTags := range []bool{false, true} {
		s.dirs.hasWindowsNames = hasNoTags
		s.want("a", "", spool.MatchNone)
		s.wantFresh(spool.Arrival{}, true)
	}
	s.want(relayDir+"/lock", "", spool.MatchNone)
}

func TestTakeoverOfALargeFileSpansRequests(t *testing.T) {
	t.Parallel()
	var clock atomic.Int64
	content := strings.Repeat("x", 3*hashStep)
	cfg := Config{seams: seams{now: func() time.Time { return time.Unix(clock.Add(60), 0) }}}
	s := openSeeded(t, cfg, map[string]string{"a": content})
	for _, want := range []spool.Match{spool.MatchPending, spool.MatchPending, spool.MatchSame, spool.MatchPending} {
		s.want("a", content, want)
	}
	path := filepath.Join(s.cfg.Dir, "a")
	s.must(errors.Join(os.WriteFile(path, []byte("y"+content[1:]), 0o600), os.Chtimes(path, time.Time{}, time.Unix(1, 0))))
	for _, want := range []spool.Match{spool.MatchPending, spool.MatchPending, spool.MatchNone} {
		s.want("a", content, want)
	}
}

func TestTakeoverNeedsTheSyncsOfTheFileAndItsDirectories(t *testing.T) {
	t.Parallel()
	for failing := range int64(3) {
		faults := disktest.New(t)
		s := openSeeded(t, Config{OpenDir: faults.Open}, map[string]string{"d/a": "1"})
		var syncs atomic.Int64
		faults.FailWhen(func(op disktest.Op) error {
			if strings.Contains(op.Kind, "sync") && syncs.Add(1) == failing+1 {
				return syscall.EIO
			}
			return nil
		})
		if got, err := s.ask("d/a", "1"); err == nil && got.Files[0] == spool.MatchSame {
			t.Errorf("the file was taken over without sync %d", failing+1)
		}
	}
}
