//go:build unix

package preflight

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
)

// subvolumeDir gives each directory named subvolume a device of its own.
type subvolumeDir struct{ disk.Dir }

func openWithSubvolumes(path string) (disk.Dir, error) {
	d, err := disk.Open(path)
	return subvolumeDir{d}, err
}

func (d subvolumeDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return subvolumeDir{sub}, err
}

func (d subvolumeDir) Self() (disk.Stat, error) {
	st, err := d.Dir.Self()
	if filepath.Base(d.Path()) == "subvolume" {
		st.Dev++
	}
	return st, err
}

func TestChildFileSystemsOfAnInboxAreReported(t *testing.T) {
	dir := config.Resolve(t.TempDir())
	for _, sub := range []string{"a/subvolume/subvolume", "dataset/subvolume", ".snapshots/subvolume", "plain"} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	var attached []mount.Attached
	for _, point := range []string{"", "-other/x", "/dataset", "/dataset/inner", "/.zfs/snapshot/1"} {
		attached = append(attached, mount.Attached{Point: dir + point})
	}
	check := Check{Config: config.Config{Collectors: []config.Collector{{Spool: dir}}}}
	if got := check.childFileSystems(attached, openWithSubvolumes); len(got) > 0 {
		t.Errorf("an inbox without subdirectories has the warnings %v", got)
	}
	check.Config.Collectors[0].Subdirectories = true
	got := check.childFileSystems(attached, openWithSubvolumes)
	if len(got) != 2 {
		t.Fatalf("got %v", got)
	}
	for i, child := range []string{"a/subvolume", "dataset"} {
		if !strings.HasPrefix(got[i].Message, filepath.Join(dir, child)+" is another file system") || !strings.Contains(got[i].Remedy, "give it an inbox of its own") {
			t.Errorf("got %v, want a warning about %s", got[i], child)
		}
	}
}
