package mount

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fakeSource has tables in which DISK stands for a temporary directory.
type fakeSource struct {
	disk, host, own string
	changed         bool
	tornReads       int // so many reads coincide with a change, and miss the host's disk
}

func (s *fakeSource) Read() (host, own string, _ error) {
	r := strings.NewReplacer("DISK", strings.ReplaceAll(s.disk, " ", `\040`))
	if s.tornReads > 0 {
		s.tornReads, s.changed = s.tornReads-1, true
		return rootFS, r.Replace(rootFS + s.own), nil
	}
	return r.Replace(rootFS + s.host), r.Replace(rootFS + s.own), nil
}

func (s *fakeSource) Changed() (changed bool) {
	changed, s.changed = s.changed, false
	return changed
}

func newSource(t testing.TB, host, own string) *fakeSource {
	t.Helper()
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err == nil {
		err = os.MkdirAll(dir+"/my disk/in", 0o750)
	}
	if err != nil {
		t.Fatal(err)
	}
	return &fakeSource{disk: dir + "/my disk", host: host, own: own}
}

const (
	rootFS    = "1 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n"
	firstDisk = "2 1 8:16 / DISK rw shared:2 - ext4 /dev/sdb rw\n"
	otherDisk = "4 1 8:32 / DISK rw - ext4 /dev/sdc rw\n"
	elsewhere = "2 1 8:16 / /elsewhere rw - ext4 /dev/sdb rw\n"
	opened    = firstDisk + "3 2 8:16 /in DISK/in rw - ext4 /dev/sdb rw\n"
	bareDir   = "3 1 8:1 DISK/in DISK/in rw - ext4 /dev/sda1 rw\n"
	automount = "5 1 0:40 / DISK rw - autofs systemd-1 rw,fd=5,timeout=0,direct\n"
	expiring  = "5 1 0:40 / DISK rw - autofs systemd-1 rw,fd=5,timeout=60,direct\n"
	share     = automount + "6 5 0:41 / DISK rw - nfs4 server:/ rw\n"

	subvolume   = "2 1 0:30 /@data DISK rw - btrfs /dev/sdb rw\n"
	inSubvolume = "3 1 0:30 /@data/in DISK/in rw - btrfs /dev/sdb rw\n"
)

func TestCheckComparesWithTheHost(t *testing.T) {
	const accepted, unmounted, other = "<nil>", "has unmounted", "another disk or directory"
	for _, c := range []struct{ name, host, own, hostNow, ownNow, want string }{
		{"unchanged", firstDisk, opened, firstDisk, opened, accepted},
		{"unmounted", firstDisk, opened, "", opened, unmounted},
		{"unmounted before the first read", "", opened, "", opened, unmounted},
		{"mounted again", "", opened, firstDisk, opened, accepted},
		{"swapped", firstDisk, opened, otherDisk, opened, unmounted},
		{"moved", firstDisk, opened, elsewhere, opened, other},
		{"mounted later on the host only", "", bareDir, otherDisk, bareDir, other},
		{"mounted later over the bind mount", "", bareDir, otherDisk, bareDir + otherDisk, accepted},
		{"directory renamed", firstDisk, opened, firstDisk, strings.Replace(opened, " /in ", " /old ", 1), other},
		{"idle network share", share, share, automount, share, accepted},
		{"automounted disk", firstDisk, opened, automount, opened, unmounted},
		{"idle automounted disk", firstDisk, opened, expiring, opened, accepted},
		{"idle automounted bind mount", firstDisk, opened, elsewhere + expiring, opened, accepted},
		{"mount point with a common prefix", firstDisk, opened, firstDisk + "7 2 8:32 / DISK/i rw - ext4 /dev/sdc rw\n", opened, accepted},
		{"btrfs subvolume", subvolume, inSubvolume, subvolume, inSubvolume, accepted},
		{"other btrfs subvolume", subvolume, inSubvolume, strings.Replace(subvolume, "@data", "@old", 1), inSubvolume, other},
		{"invalid table", firstDisk, opened, "x\n", opened, "invalid line"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSource(t, c.host, c.own)
			v := New(s, "relay", nil)
			s.host, s.own, s.changed = c.hostNow, c.ownNow, true
			for range 2 { // the second call sees no change
				if got := fmt.Sprint(v.Check(s.disk + "/in")); !strings.Contains(got, c.want) {
					t.Errorf("got %s, want %s", got, c.want)
				}
			}
		})
	}
}

func TestBindMountMustShowTheConfiguredDirectory(t *testing.T) {
	const (
		accepted   = "<nil>"
		redirected = `use the real path "/home/other"`
		linked     = "3 1 8:1 /home/other DISK/in rw - ext4 /dev/sda1 rw\n"
		linkedLow  = "3 1 8:1 /home/other DISK/in/below rw - ext4 /dev/sda1 rw\n"
		closed     = "3 1 0:25 /systemd/inaccessible/dir DISK/in/below ro - tmpfs tmpfs rw\n"
		nfs        = "2 1 0:41 / DISK rw - nfs4 server:/export rw\n4 1 0:41 / /home rw - nfs4 server:/homes rw\n"
		run        = "2 1 0:25 / /run rw - tmpfs tmpfs rw\n"
	)
	for _, c := range []struct{ name, source, host, own, hostNow, want string }{
		{"a link after the probe", "", "", linked, "", redirected},
		{"a link at a mount below", "", "", linkedLow, "", redirected},
		{"a link that root has permitted", "/home/other", "", linked, "", accepted},
		{"a permitted link with another target", "/home/own", "", linked, "", redirected},
		{"a link on an automount that becomes idle", "", share, share + strings.Replace(linked, "3 1 ", "7 6 ", 1), automount, redirected},
		{"a directory on NFS", "", nfs, nfs + "3 2 0:41 / DISK/in ro - nfs4 server:/export/in rw\n", nfs, accepted},
		{"a link on NFS", "", nfs, nfs + "3 2 0:41 / DISK/in ro - nfs4 server:/homes/other rw\n", nfs, redirected},
		{"InaccessiblePaths", "", run, run + closed, run, accepted},
		{"BindPaths=/elsewhere/in:DISK/in", "/elsewhere/in", elsewhere, opened, elsewhere, accepted},
		{"the same after an unmount", "/elsewhere/in", elsewhere, opened, "", "has unmounted"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSource(t, c.host, c.own)
			sources := Sources{}
			if c.source != "" {
				sources[s.disk+"/in"] = []string{c.source}
			}
			v := New(s, "relay", parseSources(sources.Encode()))
			s.host, s.changed = c.hostNow, true
			if got := fmt.Sprint(v.Check(s.disk + "/in")); !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestOnlyAHiddenDirectoryNeedsARestart(t *testing.T) {
	for own, want := range map[string]string{firstDisk: "<nil>", "2 1 0:50 / DISK ro - tmpfs tmpfs ro\n": "systemctl restart relay"} {
		s := newSource(t, firstDisk, own)
		if got := fmt.Sprint(New(s, "relay", nil).CheckVisible(s.disk + "/missing")); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestChangeDuringAReadRaisesNoAlarm(t *testing.T) {
	s := newSource(t, firstDisk, opened)
	v := New(s, "relay", nil)
	s.changed, s.tornReads = true, 2
	if err := v.Check(s.disk + "/in"); err != nil {
		t.Error(err)
	}
}

// The host has 1,000 other mounts, as with many containers.
func BenchmarkCheck(b *testing.B) {
	others := strings.Repeat("9 1 0:60 / /var/lib/containers/storage/overlay/merged rw - overlay overlay rw\n", 1000)
	s := newSource(b, firstDisk+others, opened+others)
	v := New(s, "relay", nil)
	for b.Loop() {
		if err := v.Check(s.disk + "/in"); err != nil {
			b.Fatal(err)
		}
	}
}

func TestPointsBelowOmitsTheMountsOfTheSandbox(t *testing.T) {
	s := newSource(t, firstDisk, opened)
	for dir, want := range map[string]string{filepath.Dir(s.disk): "[my disk]", s.disk: "[]"} {
		if got := fmt.Sprint(New(s, "unit", nil).PointsBelow(dir)); got != want {
			t.Errorf("%s: got %s, want %s", dir, got, want)
		}
	}
}
