package inbox

import (
	"crypto/sha256"
	"fmt"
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

func siteNamed(name, node string) spool.Arrival {
	return spool.Arrival{From: name, Hops: node, Sender: spool.Sender{Proof: spool.ProofToken, Name: name, Node: node}}
}

func candidateOf(name, content string) spool.Candidate {
	return spool.Candidate{Name: name, Size: int64(len(content)), SHA256: sha256.Sum256([]byte(content))}
}

// deliver publishes a file. It skips the test if the file system has no tags.
func (s seededInbox) deliver(from spool.Arrival, name, content string) {
	s.t.Helper()
	if lacksTags(s.cfg.Dir) && !s.tags.inLedger {
		s.t.Skip("the file system has no extended attributes")
	}
	from.Name = name
	from.Size = int64(len(content))
	staged, err := s.Begin(from)
	s.must(err)
	_, err = staged.Write([]byte(content))
	s.must(err)
	_, err = staged.Publish()
	s.must(err)
}

func (s seededInbox) wantVerified(from spool.Arrival, file spool.Candidate, want spool.Match) {
	s.t.Helper()
	got, err := s.TakeOver(spool.Takeover{IsVerification: true, Files: []spool.Candidate{file}, Origin: from})
	if err != nil || len(got.Files) != 1 || got.Files[0] != want {
		s.t.Errorf("%s from %s: got %v, %v, want %s", file.Name, from.From, got, err, want)
	}
}

func TestVerificationHidesTheFilesOfOtherSenders(t *testing.T) {
	t.Parallel()
	cfg := Config{OnConflict: ConflictReplace, TakenOver: func([]Publication) { t.Error("the verification was recorded") }}
	s := openSeeded(t, cfg, map[string]string{"seeded": "1"})
	lab := siteNamed("lab", "n1")
	s.deliver(lab, "d/a", "1")
	s.wantVerified(lab, candidateOf("d/a", "1"), spool.MatchSame)
	s.wantVerified(lab, candidateOf("d/a", "2"), spool.MatchDiffers)
	s.wantVerified(lab, candidateOf("d/b", "1"), spool.MatchNone)
	s.wantVerified(lab, candidateOf("seeded", "1"), spool.MatchSame)
	s.wantVerified(lab, candidateOf(relayDir+"/lock", ""), spool.MatchRefused)
	s.wantVerified(siteNamed("renamed", "n1"), candidateOf("d/a", "1"), spool.MatchSame)

	pretender := siteNamed("shop", "")
	pretender.Hops = "n1"
	member := spool.Arrival{From: "m", Hops: "n3", Sender: spool.Sender{Proof: spool.ProofMember}}
	for _, other := range []spool.Arrival{siteNamed("shop", "n2"), pretender, member, {From: "keyless", Hops: "n4"}} {
		for _, file := range []spool.Candidate{candidateOf("d/a", "1"), candidateOf("d/a", "22"), {Name: "d/a", Size: 1}} {
			s.wantVerified(other, file, spool.MatchNone)
		}
	}
}

func TestVerificationNamesItsRefusal(t *testing.T) {
	t.Parallel()
	untagged := openSeeded(t, Config{}, nil)
	untagged.dirs.hasWindowsNames = true
	numbered := openSeeded(t, Config{}, nil)
	numbered.cfg.Numbered = true
	for want, c := range map[spool.Refusal]struct {
		inbox seededInbox
		from  spool.Arrival
	}{
		spool.RefusalNumbered:  {numbered, siteNamed("lab", "")},
		spool.RefusalAnonymous: {untagged, spool.Arrival{Sender: spool.Sender{Proof: spool.ProofNone}}},
		spool.RefusalUntagged:  {untagged, siteNamed("lab", "")},
		"":                     {untagged, spool.Arrival{From: "m", Sender: spool.Sender{Proof: spool.ProofMember}}},
	} {
		if got, err := c.inbox.TakeOver(spool.Takeover{IsVerification: true, Origin: c.from}); err != nil || got.Refusal != want {
			t.Errorf("got %v, %v, want %q", got, err, want)
		}
	}
}

func TestVerificationFindsARenamedFile(t *testing.T) {
	t.Parallel()
	s := openSeeded(t, Config{}, map[string]string{"sub": "a file"})
	lab, shop := siteNamed("lab", "n1"), siteNamed("shop", "n2")
	s.deliver(shop, "a.txt", "1")
	s.deliver(lab, "a.txt", "2")
	s.deliver(shop, "a.txt", "3")
	s.deliver(lab, "sub/b", "4")
	s.wantVerified(lab, candidateOf("a.txt", "2"), spool.MatchRenamed)
	s.wantVerified(lab, candidateOf("a.txt", "3"), spool.MatchNone)
	s.wantVerified(lab, candidateOf("sub/b", "4"), spool.MatchRenamed)
	s.wantVerified(shop, candidateOf("a.txt", "3"), spool.MatchRenamed)
	s.wantVerified(shop, candidateOf("a.txt", "2"), spool.MatchDiffers)
}

func TestVerificationExaminesFewAlternatives(t *testing.T) {
	t.Parallel()
	sparse := map[string]string{"a~2": "1"}
	for power := range 30 { // the numbers that the exponential search visits
		sparse[fmt.Sprint("a~", 1<<power+2)] = "1"
		sparse[fmt.Sprint("a~", 2<<power+1)] = "1"
	}
	s := openSeeded(t, Config{}, sparse)
	s.wantVerified(siteNamed("lab", "n1"), candidateOf("a", "2"), spool.MatchNone)
}

func TestVerificationOfATree(t *testing.T) {
	t.Parallel()
	s := openSeeded(t, Config{Tree: true, OnConflict: ConflictReplace}, map[string]string{"d/run": "1"})
	lab, file := siteNamed("lab", ""), candidateOf("d/run", "1")
	s.wantVerified(lab, candidateOf("d/", ""), spool.MatchSame)
	s.wantVerified(lab, candidateOf("d/run/", ""), spool.MatchNone)
	s.wantVerified(lab, candidateOf("d", ""), spool.MatchNone)
	s.wantVerified(lab, file, spool.MatchSame)
	file.Mode = spool.ModeExecutable
	s.wantVerified(lab, file, spool.MatchDiffers)
	s.must(os.Chmod(filepath.Join(s.cfg.Dir, "d/run"), 0o700))
	s.wantVerified(lab, file, spool.MatchSame)
}

func TestVerificationHashesAheadOnlyForItsOwnID(t *testing.T) {
	t.Parallel()
	var clock atomic.Int64
	content := strings.Repeat("x", 2*hashStep)
	cfg := Config{seams: seams{now: func() time.Time { return time.Unix(clock.Add(60), 0) }}}
	s := openSeeded(t, cfg, map[string]string{"a": content})
	id, sized, hashed := spool.NewSpoolID(), spool.Candidate{Name: "a", Size: 2 * hashStep}, candidateOf("a", content)
	for i, step := range []struct {
		id   spool.SpoolID
		file spool.Candidate
		want spool.Match
	}{{id, sized, spool.MatchPending}, {id, sized, spool.MatchSize}, {spool.NewSpoolID(), hashed, spool.MatchPending}, {id, hashed, spool.MatchSame}} {
		got, err := s.TakeOver(spool.Takeover{Outbox: step.id, IsVerification: true, HashesAhead: true, Files: []spool.Candidate{step.file}})
		if err != nil || got.Files[0] != step.want {
			t.Errorf("step %d: got %v, %v, want %s", i, got, err, step.want)
		}
	}
}

func TestVerificationConfirmsNoFileThatChangesMeanwhile(t *testing.T) {
	t.Parallel()
	var changing atomic.Pointer[string]
	var seconds atomic.Int64
	now := func() time.Time { // the inbox reads the clock between two parts of a file
		if path := changing.Load(); path != nil {
			_ = os.Chtimes(*path, time.Time{}, time.Unix(seconds.Add(1), 0))
		}
		return time.Unix(0, 0)
	}
	content := strings.Repeat("x", 2*hashStep)
	s := openSeeded(t, Config{seams: seams{now: now}}, map[string]string{"a": content})
	s.wantVerified(spool.Arrival{}, candidateOf("a", content), spool.MatchSame)
	changing.Store(new(filepath.Join(s.cfg.Dir, "a")))
	s.wantVerified(spool.Arrival{}, candidateOf("a", content), spool.MatchDiffers)
}

func TestVerificationSyncsANewFileOfAnotherProgram(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"sync", "dirsync"} {
		faults := disktest.New(t)
		s := openSeeded(t, Config{OpenDir: faults.Open, OnConflict: ConflictReplace}, map[string]string{"a": "1"})
		var hasFailed atomic.Bool
		faults.FailWhen(func(op disktest.Op) error {
			if op.Kind == kind && !hasFailed.Swap(true) {
				return syscall.EIO
			}
			return nil
		})
		if kind == "sync" { // after an error, the sender would ask again
			s.wantVerified(spool.Arrival{}, candidateOf("a", "1"), spool.MatchDiffers)
			continue
		}
		if got, err := s.TakeOver(spool.Takeover{IsVerification: true, Files: []spool.Candidate{candidateOf("a", "1")}}); err == nil {
			t.Errorf("without its %s: got %v", kind, got)
		}
	}
}

func TestVerificationIsFreshWithOnlyTheFilesOfOtherSenders(t *testing.T) {
	t.Parallel()
	s := openSeeded(t, Config{OnConflict: ConflictReplace}, nil)
	s.deliver(siteNamed("lab", "n1"), "a", "1")
	for want, from := range map[bool]spool.Arrival{false: siteNamed("lab", "n1"), true: siteNamed("shop", "n2")} {
		got, err := s.TakeOver(spool.Takeover{IsVerification: true, Origin: from})
		if err != nil || got.IsFresh != want || !got.Replaces {
			t.Errorf("%s: got %+v, %v", from.From, got, err)
		}
	}
}
