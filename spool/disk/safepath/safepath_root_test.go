//go:build root && linux

package safepath

import (
	"errors"
	"io"
	"os"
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
