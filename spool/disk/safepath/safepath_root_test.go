//go:build root && linux

package safepath

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

const alice, bob = 70001, 70002

func linkAs(uid int, target, name string) error {
	return errors.Join(os.Symlink(target, name), os.Lchown(name, uid, uid))
}

func closed(c io.Closer, err error) error {
	if err != nil {
		return err
	}
	return c.Close()
}

func TestRootFollowsOnlyLinksOfRootOrTheTargetsOwner(t *testing.T) {
	tier.Gate(t)
	operations := map[string]func() error{
		"OpenDir":      func() error { return closed(OpenDir("link")) },
		"OpenRoot":     func() error { return closed(OpenRoot("link")) },
		"chain":        func() error { return closed(OpenDir("link-of-root")) },
		"create":       func() error { return closed(OpenFile("link/new", os.O_CREATE|os.O_WRONLY, 0o600)) },
		"truncate":     func() error { return closed(OpenFile("file-link", os.O_TRUNC|os.O_WRONLY, 0)) },
		"ReadFile":     func() error { _, err := ReadFile("link/file"); return err },
		"Stat":         func() error { _, err := Stat("link"); return err },
		"EvalSymlinks": func() error { _, err := EvalSymlinks("link"); return err },
		"Mkdir":        func() error { return Mkdir("link/new", 0o700) },
		"MkdirAll":     func() error { return MkdirAll("link/new/deep/", 0o700) },
		"CreateDir":    func() error { return CreateDir("link/new", 0o700, alice, alice) },
		"Chmod":        func() error { return Chmod("link", 0o777) },
		"CheckTree":    func() error { return CheckTree(".") },
		"Remove":       func() error { return Remove("link/file") },
		"RemoveAll":    func() error { return RemoveAll("link/file") },
		"Rename from":  func() error { return Rename("link/file", "moved") },
		"Rename to":    func() error { return Rename("file-link", "link/new") },
		"ReplaceFile":  func() error { return ReplaceFile("link/file", nil, 0o600, alice, alice) },
	}
	for name, operation := range operations {
		for _, c := range []struct {
			link, target int
			isFollowed   bool
		}{{0, alice, true}, {alice, alice, true}, {alice, 0, false}, {alice, bob, false}} {
			t.Chdir(t.TempDir())
			must(t, os.Mkdir("target", 0o700), os.WriteFile("target/file", []byte("kept"), 0o600), os.Chown("target", c.target, 0), os.Chown("target/file", c.target, 0),
				linkAs(c.link, "target", "link"), linkAs(c.link, "target/file", "file-link"), linkAs(0, "link", "link-of-root"))
			err := operation()
			_, isRejected := errors.AsType[*LinkError](err)
			entries, _ := os.ReadDir("target")
			text, _ := os.ReadFile("target/file")
			if c.isFollowed && (err != nil || name == "truncate" && len(text) > 0) || !c.isFollowed && (!isRejected || len(entries) != 1 || string(text) != "kept") {
				t.Errorf("%s, %+v: error %v, entries %v, content %q", name, c, err, entries, text)
			}
		}
	}
}

// as runs a function on a thread with a user's ids and no capabilities.
func as(t *testing.T, uid int, run func()) {
	t.Helper()
	done := make(chan unix.Errno)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine
		_, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, uintptr(uid), uintptr(uid), uintptr(uid))
		if errno == 0 {
			run()
		}
		done <- errno
	}()
	if errno := <-done; errno != 0 {
		t.Fatal(errno)
	}
}

// access is the owner, the group and the mode of a directory.
type access struct {
	uid, gid int
	mode     uint32
}

func (a access) mkdir(path string) error {
	return errors.Join(os.MkdirAll(path, 0o755), os.Chown(path, a.uid, a.gid), unix.Chmod(path, a.mode))
}

func TestLinkGivesNoMakerAccess(t *testing.T) {
	tier.Gate(t)
	const service, team = 70003, 70004
	roots, alices := access{0, 0, 0o755}, access{alice, alice, 0o755}
	for name, c := range map[string]struct {
		owner          int
		holder, target access
		isInside       bool   // the target is below the holder
		maker          string // "" if the link is followed
	}{
		"root links /srv/data to a disk":       {owner: 0, holder: roots, target: alices},
		"a user links her own directory":       {owner: alice, holder: alices, target: alices},
		"root links a user's directory":        {owner: 0, holder: alices, target: alices},
		"current of a deploy user":             {owner: alice, holder: access{alice, team, 0o775}, target: alices, isInside: true},
		"current of root in a user's project":  {owner: 0, holder: alices, target: roots, isInside: true},
		"a team's link to its directory":       {owner: 0, holder: access{0, team, 0o2775}, target: access{0, team, 0o2775}},
		"root's own group":                     {owner: 0, holder: access{0, 0, 0o775}, target: alices},
		"a user's directory with the mode 777": {owner: 0, holder: alices, target: access{alice, alice, 0o777}},
		"a team's directory with the mode 777": {owner: 0, holder: access{0, team, 0o775}, target: access{0, team, 0o777}},
		"root links a directory of all users":  {owner: 0, holder: roots, target: access{0, 0, 0o777}},
		"current in a directory of all users":  {owner: 0, holder: access{0, 0, 0o777}, target: alices, isInside: true},
		"a link to a directory of all users":   {owner: 0, holder: access{0, 0, 0o777}, target: access{0, 0, 0o777}, maker: "any user"},
		"a user's link to root's directory":    {owner: alice, holder: alices, target: roots, maker: "user 70001"},
		"a user's link to the service's files": {owner: alice, holder: alices, target: access{service, 0, 0o755}, maker: "user 70001"},
		"a user's link to a neighbor":          {owner: alice, holder: access{0, 0, 0o1777}, target: roots, isInside: true, maker: "user 70001"},
		"root's link in a user's directory":    {owner: 0, holder: alices, target: roots, maker: "user 70001"},
		"bob's link in alice's directory":      {owner: bob, holder: alices, target: access{bob, bob, 0o755}, maker: "user 70001"},
		"root's link in a team's directory":    {owner: 0, holder: access{0, team, 0o775}, target: access{0, team, 0o755}, maker: "a member of the group 70004"},
		"root's link in /tmp":                  {owner: 0, holder: access{0, 0, 0o1777}, target: roots, maker: "any user"},
		"a link to /tmp":                       {owner: 0, holder: access{0, 0, 0o777}, target: access{0, 0, 0o1777}, maker: "any user"},
	} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			must(t, os.Chmod(filepath.Dir(top), 0o755), os.Chmod(top, 0o755))
			target := top + "/target"
			if c.isInside {
				target = top + "/holder/releases/1"
			}
			must(t, c.holder.mkdir(top+"/holder"), c.target.mkdir(target), os.Mkdir(target+"/export", 0o755), linkAs(c.owner, target, top+"/holder/link"))
			for _, process := range []int{0, service} {
				var err error
				as(t, process, func() { err = closed(OpenDir(top + "/holder/link/export")) })
				rejection, _ := errors.AsType[*LinkError](err)
				if c.maker == "" && err != nil {
					t.Errorf("user %d: %v", process, err)
				}
				if c.maker != "" && (rejection == nil || rejection.Maker != c.maker || rejection.RealPath != target+"/export") {
					t.Errorf("user %d: got %v, want a rejection because of %s", process, err, c.maker)
				}
			}
		})
	}
}

func TestACLsDecideWhoCanWrite(t *testing.T) {
	tier.Gate(t)
	const team = 70004
	for _, c := range []struct {
		holder, target string // entries for setfacl
		isFollowed     bool
	}{
		{"user:70001:x", "user:70002:rwx", true}, // as after set-up
		{"user:70001:rwx", "user:70002:rwx", false},
		{"user:70001:rwx", "user:70001:rwx", true},
		{"group:70005:rwx", "user:70002:rwx", false},
		{"user:70001:x", "group::rx,user:70002:rwx", false}, // the mode shows the mask, which lets the group write
	} {
		t.Chdir(t.TempDir())
		shared := access{0, team, 0o775}
		must(t, shared.mkdir("holder"), shared.mkdir("target"), os.Symlink("../target", "holder/link"),
			exec.Command("setfacl", "-m", c.holder, "holder").Run(), exec.Command("setfacl", "-m", c.target, "target").Run())
		if err := closed(OpenDir("holder/link")); (err == nil) != c.isFollowed || IsRejectedLink(err) == c.isFollowed {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestRootCreatesNothingThroughAUsersDanglingLink(t *testing.T) {
	tier.Gate(t)
	t.Chdir(t.TempDir())
	must(t, linkAs(alice, "missing", "link"))
	_, isRejected := errors.AsType[*LinkError](closed(OpenFile("link", os.O_CREATE|os.O_WRONLY, 0o600)))
	mkdirErr := MkdirAll("link/new", 0o700)
	if _, err := os.Lstat("missing"); err == nil || !isRejected || mkdirErr == nil {
		t.Errorf("target: %v; file rejected: %t; MkdirAll: %v", err, isRejected, mkdirErr)
	}
}

func TestALinkThatAppearsDuringACallIsNotFollowed(t *testing.T) {
	tier.Gate(t)
	t.Chdir(t.TempDir())
	must(t, os.Mkdir("private", 0o700), os.Mkdir("dir", 0o700), linkAs(alice, "private", "link"))
	var swapper sync.WaitGroup
	var done atomic.Bool
	swapper.Go(func() {
		for !done.Load() {
			if err := unix.Renameat2(unix.AT_FDCWD, "dir", unix.AT_FDCWD, "link", unix.RENAME_EXCHANGE); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for range 3000 {
		_ = closed(OpenFile("dir/file", os.O_CREATE|os.O_WRONLY, 0o600))
		_ = Mkdir("dir/sub", 0o700)
		if resolved, _ := EvalSymlinks("dir"); resolved == "private" {
			t.Error("EvalSymlinks followed the link")
		}
	}
	done.Store(true)
	swapper.Wait()
	if entries, err := os.ReadDir("private"); err != nil || len(entries) > 0 {
		t.Errorf("the target has the entries %v (%v)", entries, err)
	}
}
