package inbox

import (
	"io/fs"
	"os"
	"strings"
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
