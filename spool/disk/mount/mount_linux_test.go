package mount

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"testing"
)

func TestServiceRecognizesItsSandbox(t *testing.T) {
	const mounts = `1 0 8:1 / / ro - ext4 /dev/sda1 rw
2 1 0:5 / /home rw,nosuid - tmpfs tmpfs rw
3 2 8:1 /home/alice/My\040files /home/alice/My\040files rw - ext4 /dev/sda1 rw
4 1 8:1 /tmp/systemd-private-1-bucket-relay.service-x/tmp /tmp rw - ext4 /dev/sda1 rw
`
	own, err := parseTable(mounts)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]bool{"/data": false, "/home/alice/A": true, "/home/alice/My files/A": false, "/tmp/A": true} {
		if got := own.hides(path); got != want {
			t.Errorf("%s: got %v", path, got)
		}
	}
}

func TestMountPointsOfThisMachine(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("/proc/self", dir+"/link"); err != nil {
		t.Fatal(err)
	}
	if got, err := PointOf(dir + "/link/fd"); got != "/proc" || err != nil {
		t.Errorf("got %s, %v", got, err)
	}
	if got, err := PointOf(dir + "/missing"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing path: got %s, %v", got, err)
	}
	for path, want := range map[string]bool{"/proc": true, dir: false, dir + "/missing": false} {
		if got, _ := IsPoint(path); got != want {
			t.Errorf("%s: want %t", path, want)
		}
	}
	if IsReadOnly(dir) {
		t.Errorf("%s is read-only", dir)
	}
}

func TestOriginTellsMountsApart(t *testing.T) {
	const root, volume = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n", "2 1 8:1 /volumes/a /in rw - ext4 /dev/sda1 rw\n"
	mustParse := func(text string) table {
		parsed, err := parseTable(text)
		if err != nil {
			t.Fatal(err)
		}
		return parsed
	}
	was := mustParse(root+volume).originOf("/in", "a")
	for name, c := range map[string]struct {
		mounts, id        string
		isSame, isCovered bool
	}{
		"unchanged":      {root + volume, "a", true, false},
		"renumbered":     {root + "7 1 8:17 /volumes/a /in rw - ext4 /dev/sdb1 rw\n", "a", true, false},
		"unmounted":      {root, "a", false, false},
		"another volume": {root + "3 1 8:1 /volumes/b /in rw - ext4 /dev/sda1 rw\n", "a", false, false},
		"another disk":   {root + "3 1 8:17 /volumes/a /in rw - ext4 /dev/sdb1 rw\n", "b", false, false},
		"covered":        {root + volume + "3 2 0:9 / /in rw - tmpfs tmpfs rw\n", "b", false, true},
	} {
		own := mustParse(c.mounts)
		now := own.originOf("/in", c.id)
		if isSame := now.FileSystem == was.FileSystem && now.Dir == was.Dir; isSame != c.isSame || own.covers(was) != c.isCovered {
			t.Errorf("%s: origin %+v, covered: %t", name, now, own.covers(was))
		}
	}
}

func TestAttachedFileSystems(t *testing.T) {
	own, err := parseTable(`1 0 0:9 / / rw - nfs4 boot:/root rw
2 1 8:2 / /var rw - xfs /dev/sda2 rw
3 1 0:5 / /nas rw - fuse.sshfs nas: rw
4 1 8:17 / /mnt/usb\040disk rw - ext4 /dev/sdb1 rw
`)
	want := []Attached{{Point: "/nas", IsShare: true}, {Point: "/mnt/usb disk"}}
	if got := own.attached(); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
}
