package inbox

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// privateFiles is a directory whose files belong to another user.
type privateFiles struct{ disk.Dir }

func (d privateFiles) Unwrap() disk.Dir { return d.Dir }

func (privateFiles) Open(string) (disk.File, error) { return nil, fs.ErrPermission }

func TestUnreadableFileHoldsTheTakeover(t *testing.T) {
	t.Parallel()
	s := openSeeded(t, Config{OpenDir: func(path string) (disk.Dir, error) {
		d, err := disk.Open(path)
		return privateFiles{d}, err
	}}, map[string]string{"a": "1"})
	if got, err := s.ask("a", "1"); err == nil || !strings.Contains(err.Error(), `"a": permission denied`) {
		t.Errorf("got %v, %v", got, err)
	}
}
