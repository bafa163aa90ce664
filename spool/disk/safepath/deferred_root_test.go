//go:build root && linux

package safepath

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// enterLinkedDisk changes to a new directory, in which alice has linked home/disk to root's directory mnt.
func enterLinkedDisk(t *testing.T) (top string) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	t.Chdir(top)
	roots, alices := access{0, 0, 0o755}, access{alice, alice, 0o755}
	must(t, err, alices.mkdir("home"), alices.mkdir("mnt/photos"), roots.mkdir("mnt/photos/.relay"), roots.mkdir("mnt/private"),
		os.WriteFile("mnt/file", []byte("kept"), 0o600), os.Chown("mnt/file", alice, alice), linkAs(alice, "../mnt", "home/disk"))
	return top
}

func TestLaterDirectoryStandsInForTheTarget(t *testing.T) {
	tier.Gate(t)
	enterLinkedDisk(t)
	teams := access{0, 70004, 0o775}
	must(t, access{alice, alice, 0o755}.mkdir("mnt/users/alice"), access{bob, bob, 0o755}.mkdir("mnt/bob"),
		teams.mkdir("team"), teams.mkdir("mnt/team"), os.Mkdir("team/private", 0o700))
	for owner, links := range map[int]map[string]string{
		0: {
			"srv": "home/disk", "mnt/to-photos": "photos", "mnt/through-photos": "photos/.relay",
			"team/disk": "../mnt",
		},
		alice: {
			"home/chain": "disk", "home/photos": "disk/photos", "home/back": "disk/photos/..", "home/state": "disk/photos/.relay",
			"mnt/photos/out": "../private", "mnt/photos/own": "../users/alice", "team/of-alice": "../mnt",
		},
		bob: {"home/of-bob": "../mnt", "mnt/of-bob": "photos", "mnt/users/of-bob": ".."},
	} {
		for name, target := range links {
			must(t, linkAs(owner, target, name))
		}
	}
	accepted := []string{
		"home/disk/photos", "home/disk/./photos/", "home/disk/photos/.relay", "home/disk/photos/.relay/..", "home/disk/users/alice",
		"home/disk/to-photos", "home/disk/photos/own", "home/chain/photos", "home/photos", "srv/photos", "team/disk/team",
	}
	rejected := []string{
		"home/disk", "home/disk/", "home/disk/..", "home/disk/private", "home/disk/users", "home/disk/bob", "home/disk/file",
		"home/disk/missing", "home/chain/private", "srv", "srv/private",
		// These paths leave the stand-in, or pass it only in the text of a link.
		"home/disk/photos/..", "home/disk/photos/../private", "home/disk/photos/out", "home/back", "home/back/private",
		"home/state", "home/disk/through-photos",
		// A second maker lacks access.
		"home/of-bob/photos", "home/of-bob/bob", "home/disk/of-bob", "home/disk/users/of-bob/photos", "home/disk/users/of-bob/bob",
		"team/disk/photos", "team/of-alice/photos", "team/of-alice/team",
	}
	for _, flag := range []int{os.O_RDONLY, onlyDirectory, onlyPath, onlyPassage} {
		for _, path := range accepted {
			if err := closed(OpenFile(path, flag, 0)); err != nil {
				t.Errorf("flag %#x: %v", flag, err)
			}
		}
		for _, path := range rejected {
			if err := closed(OpenFile(path, flag, 0)); !IsRejectedLink(err) {
				t.Errorf("%s with flag %#x: got %v, want a rejection", path, flag, err)
			}
		}
	}
	if closed(OpenFile("home/disk/to-photos", unix.O_NOFOLLOW, 0)) == nil {
		t.Error("O_NOFOLLOW has followed a link")
	}
}

func TestOnlyTheStandInCanBeChanged(t *testing.T) {
	tier.Gate(t)
	for name, change := range map[string]func(dir string) error{
		"create":      func(dir string) error { return closed(OpenFile(dir+"/new", os.O_CREATE|os.O_WRONLY, 0o600)) },
		"truncate":    func(dir string) error { return closed(OpenFile(dir+"/file", os.O_TRUNC|os.O_WRONLY, 0)) },
		"Mkdir":       func(dir string) error { return Mkdir(dir+"/new", 0o700) },
		"MkdirAll":    func(dir string) error { return MkdirAll(dir+"/new/deep", 0o700) },
		"CreateDir":   func(dir string) error { return CreateDir(dir+"/new", 0o700, alice, alice) },
		"Chmod":       func(dir string) error { return Chmod(dir, 0o700) },
		"Remove":      func(dir string) error { return Remove(dir + "/file") },
		"RemoveAll":   func(dir string) error { return RemoveAll(dir + "/photos") },
		"Rename":      func(dir string) error { return Rename(dir+"/file", dir+"/new") },
		"ReplaceFile": func(dir string) error { return ReplaceFile(dir+"/file", nil, 0o600, alice, alice) },
	} {
		t.Run(name, func(t *testing.T) {
			enterLinkedDisk(t)
			must(t, os.WriteFile("mnt/photos/file", nil, 0o600), change("home/disk/photos"))
			err := change("home/disk")
			entries, _ := os.ReadDir("mnt")
			text, _ := os.ReadFile("mnt/file")
			if !IsRejectedLink(err) || len(entries) != 3 || string(text) != "kept" {
				t.Errorf("error %v, entries %v, content %q", err, entries, text)
			}
		})
	}
}

func TestOnlyRemedyIsTheRealPath(t *testing.T) {
	tier.Gate(t)
	top := enterLinkedDisk(t)
	must(t, unix.Mkfifo("mnt/fifo", 0o600)) // opening it would block
	for _, name := range []string{"private", "missing/deep", "fifo"} {
		err := closed(Open("home/disk/" + name))
		if want := `use the real path "` + top + "/mnt/" + name + `"`; err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("got %v, want the end %s", err, want)
		}
	}
}

func TestStandInThatIsReplacedDuringACallIsNotOpened(t *testing.T) {
	tier.Gate(t)
	enterLinkedDisk(t)
	var swapper sync.WaitGroup
	var done atomic.Bool
	defer swapper.Wait()
	defer done.Store(true)
	swapper.Go(func() {
		for !done.Load() {
			if err := unix.Renameat2(unix.AT_FDCWD, "mnt/photos", unix.AT_FDCWD, "mnt/private", unix.RENAME_EXCHANGE); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for range 3000 {
		dir, err := OpenDir("home/disk/photos")
		if IsRejectedLink(err) {
			continue
		}
		must(t, err)
		opened, err := describe(int(dir.Fd()))
		must(t, err, dir.Close())
		if opened.Uid != alice {
			t.Fatal("the private directory was opened")
		}
	}
}

func TestPublicDirectoryJustifiesNoLink(t *testing.T) {
	tier.Gate(t)
	top := enterLinkedDisk(t)
	must(t, access{0, 0, 0o777}.mkdir("mnt/public"), access{bob, bob, 0o700}.mkdir("mnt/public/bob"),
		access{alice, alice, 0o700}.mkdir("mnt/public/alice"),
		linkAs(0, "../mnt", "home/to-disk"), linkAs(0, "../mnt/public", "home/to-public"), linkAs(0, os.DevNull, "home/null"))
	const cause = "every user may write to"
	for path, realPath := range map[string]string{
		"home/to-public":          "/mnt/public",
		"home/to-public/bob":      "/mnt/public/bob",
		"home/to-disk/public":     "/mnt/public",
		"home/to-disk/public/bob": "/mnt/public/bob",
	} {
		err := closed(OpenDir(path))
		remedy := `use the real path "` + top + realPath + `"`
		if !IsRejectedLink(err) || !strings.Contains(err.Error(), cause) || !strings.HasSuffix(err.Error(), remedy) {
			t.Errorf("%s: got %v, want a rejection with its cause and remedy", path, err)
		}
	}
	if err := closed(OpenDir("home/to-disk/private")); !IsRejectedLink(err) || strings.Contains(err.Error(), cause) {
		t.Errorf("got %v, want a rejection with another cause", err)
	}
	must(t, closed(OpenDir("home/to-public/alice")), closed(OpenDir("home/to-disk/public/alice")), closed(Open("home/null")))
}

// The threat model lists these cases.
func TestLimitsOfTheRule(t *testing.T) {
	tier.Gate(t)
	enterLinkedDisk(t)
	bobs, teams := access{bob, bob, 0o700}, access{0, 70004, 0o775}
	must(t, bobs.mkdir("mnt/photos/bob"), bobs.mkdir("mnt/closed"), access{alice, alice, 0o755}.mkdir("mnt/closed/alice"),
		teams.mkdir("team"), teams.mkdir("mnt/team"), bobs.mkdir("mnt/team/bob"), linkAs(0, "../mnt/team", "team/link"),
		access{0, 0, 0o1777}.mkdir("tmp"), bobs.mkdir("tmp/bob"), linkAs(0, "bob", "tmp/link"))
	for _, path := range []string{"home/disk/photos/bob", "team/link/bob", "tmp/link", "home/disk/closed/alice"} {
		must(t, closed(OpenDir(path)))
	}
}
