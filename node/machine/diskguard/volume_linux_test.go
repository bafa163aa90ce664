package diskguard

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestDirectoryOfTheImageNeedsAVolume(t *testing.T) {
	bare := t.TempDir()
	t.Setenv(volumesVariable, bare+":/proc")
	for path, wantsErr := range map[string]bool{bare: true, "/proc": false, t.TempDir(): false} {
		if err := checkVolume(path, nil); (err != nil) != wantsErr {
			t.Errorf("%s: got %v", path, err)
		}
	}
}

func TestDirectoryOfADerivedImageIsAcceptedForItsFiles(t *testing.T) {
	for name, tc := range map[string]struct {
		entries    []string
		idErr      error
		isAccepted bool
	}{
		"files":              {[]string{".relay", "reports"}, fs.ErrNotExist, true},
		"its files are sent": {[]string{".relay"}, nil, true},
		"only each has run":  {[]string{".relay"}, fs.ErrNotExist, false},
	} {
		dir := t.TempDir()
		t.Setenv(volumesVariable, dir)
		for _, entry := range tc.entries {
			if err := os.Mkdir(filepath.Join(dir, entry), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		mounts, err := OpenMounts(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		err = mounts.CheckSpool(dir, func(string) (spool.SpoolID, error) { return spool.SpoolID{}, tc.idErr })
		if (err == nil) != tc.isAccepted {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
