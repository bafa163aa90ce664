package inbox

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// privateFiles is a directory whose files belong to another user.
type privateFiles struct{ disk.Dir }

func (d privateFiles) Unwrap() disk.Dir { return d.Dir }

func (privateFiles) Open(string) (disk.File, error) { return nil, fs.ErrPermission }

func openPrivate(path string) (disk.Dir, error) {
	d, err := disk.Open(path)
	return privateFiles{d}, err
}

func TestUnreadableFileHoldsTheTakeover(t *testing.T) {
	t.Parallel()
	s := openSeeded(t, Config{OpenDir: openPrivate}, map[string]string{"a": "1"})
	if got, err := s.ask("a", "1"); err == nil || !strings.Contains(err.Error(), `"a": permission denied`) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestUnreadableFileIsReplaced(t *testing.T) {
	t.Parallel()
	s := openSeeded(t, Config{OpenDir: openPrivate, OnConflict: ConflictReplace}, map[string]string{"a": "1"})
	s.want("a", "1", spool.MatchNone)
}

func TestTakeoverWaitsUntilTheInboxAcceptsSubdirectories(t *testing.T) {
	t.Parallel()
	in, err := Open(t.Context(), Config{Dir: disktest.MemDir(t)})
	s := seededInbox{in, t}
	s.must(err)
	t.Cleanup(func() { s.must(in.Close()) })
	s.want("d/a", "1", spool.MatchNone)
	s.must(os.Mkdir(in.cfg.Dir+"/d", 0o750))
	if got, err := s.ask("d/a", "1"); err == nil || !strings.Contains(err.Error(), "subdirectories") {
		t.Errorf("got %v, %v", got, err)
	}
}

// failingFile is a directory in which the file "bad" cannot be opened, or cannot be read.
type failingFile struct {
	disk.Dir
	openErr error
}

func (d failingFile) Unwrap() disk.Dir { return d.Dir }

func (d failingFile) Open(name string) (disk.File, error) {
	if name != "bad" {
		return d.Dir.Open(name)
	}
	if d.openErr != nil {
		return nil, d.openErr
	}
	f, err := d.Dir.Open(name)
	return rottenFile{f}, err
}

type rottenFile struct{ disk.File }

func (rottenFile) ReadAt([]byte, int64) (int, error) { return 0, syscall.EIO }

func TestErrorOfOnePathStopsNoComparison(t *testing.T) {
	t.Parallel()
	for _, openErr := range []error{nil, syscall.EIO, syscall.EUCLEAN, syscall.ESTALE, syscall.EMFILE} {
		open := func(path string) (disk.Dir, error) {
			d, err := disk.Open(path)
			return failingFile{d, openErr}, err
		}
		s := openSeeded(t, Config{OpenDir: open}, map[string]string{"bad": "1", "good": "1"})
		for _, isVerification := range []bool{false, true} {
			q := spool.Takeover{IsVerification: isVerification, Origin: spool.Arrival{Sender: spool.Sender{Proof: spool.ProofToken}}}
			for _, name := range []string{"bad", "good"} {
				q.Files = append(q.Files, spool.Candidate{Name: name, Size: 1, SHA256: sha256.Sum256([]byte("1"))})
			}
			got, err := s.TakeOver(q)
			hasContinued := err == nil && got.Files[0] != spool.MatchSame && got.Files[1] == spool.MatchSame
			if concernsAll := errors.Is(openErr, syscall.EMFILE); hasContinued == concernsAll {
				t.Errorf("%v, verification %t: got %+v, %v", openErr, isVerification, got, err)
			}
		}
	}
}
