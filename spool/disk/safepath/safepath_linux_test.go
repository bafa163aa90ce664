package safepath

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func TestWalkResolvesPermittedPathsLikeTheKernel(t *testing.T) {
	top := t.TempDir()
	t.Chdir(top)
	r, w, err := os.Pipe()
	must(t, err, os.MkdirAll("a/b", 0o755), os.WriteFile("a/file", nil, 0o600), os.Symlink("a/b", "relative"), os.Symlink(top+"/a/", "absolute"),
		os.Symlink("relative/../file", "chain"), os.Symlink("loop", "loop"), os.Symlink("missing", "dangling"))
	defer func() { must(t, r.Close(), w.Close()) }()
	describe := func(fd int, err error) string {
		if err != nil {
			return err.Error()
		}
		var st unix.Stat_t
		must(t, unix.Fstat(fd, &st), unix.Close(fd))
		return fmt.Sprint(st.Dev, st.Ino)
	}
	for _, path := range []string{"", ".", "/", "//", top, "a//b/", "a/file/", "a/file/x", "relative", "relative/", "relative/..", "absolute/file", "chain",
		"loop", "dangling", "missing/x", fmt.Sprint("/proc/self/fd/", r.Fd())} {
		for _, flag := range []int{unix.O_RDONLY, onlyPath, onlyDirectory, unix.O_NOFOLLOW} {
			if got, want := describe(new(walk).openPath(dirHandle{fd: unix.AT_FDCWD}, path, flag)), describe(unix.Open(path, flag, 0)); got != want {
				t.Errorf("%q with flag %#o: got %s, want %s", path, flag, got, want)
			}
		}
	}
}

func TestOpenBelowFollowsNoLink(t *testing.T) {
	t.Chdir(t.TempDir())
	dir, err := OpenDir(".")
	must(t, err, os.MkdirAll("a/b", 0o700), os.Symlink("a", "link"), unix.Mkfifo("fifo", 0o600))
	for name, want := range map[string]error{".": nil, "a/b": nil, "fifo": nil, "link": unix.ELOOP, "link/b": unix.ENOTDIR, "..": os.ErrInvalid} {
		f, err := OpenBelow(dir, name, os.O_RDONLY, 0)
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		} else if err == nil {
			must(t, f.Close())
		}
	}
	must(t, dir.Close())
}

func TestReplaceFileReplacesALinkAndKeepsItsTarget(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("target", []byte("old"), 0o600), os.Symlink("target", "file"), ReplaceFile("file", []byte("new"), 0o666, -1, -1))
	info, err := os.Lstat("file")
	must(t, err)
	target, _ := ReadFile("target")
	file, _ := ReadFile("file")
	if entries, _ := os.ReadDir("."); string(target) != "old" || string(file) != "new" || info.Mode() != 0o666 || len(entries) != 2 {
		t.Errorf("target %q, file %q with mode %v, entries %v", target, file, info.Mode(), entries)
	}
}

// Any user can rename a link in such a directory, so this test needs no second user.
func TestLinkInAnOpenDirectoryLeadsOnlyBelowIt(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	t.Chdir(top)
	must(t, err, os.MkdirAll("private/keys", 0o700), os.MkdirAll("open/own", 0o700), os.Chmod("open", 0o777),
		os.Symlink("../private", "open/out"), os.Symlink("own", "open/relative"), os.Symlink(top+"/open/own", "open/absolute"))
	for _, path := range []string{"open/relative", "open/absolute"} {
		if _, err := Stat(path); err != nil {
			t.Error(err)
		}
	}
	_, err = Stat("open/out/keys")
	if want := `use the real path "` + top + `/private/keys"`; !IsRejectedLink(err) || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

// Kubernetes mounts a Secret with the mode 1777, and a ConfigMap with 0777.
func TestLinksOfKubernetesAreFollowed(t *testing.T) {
	for _, mode := range []uint32{0o1777, 0o3777, 0o777} {
		volume, err := filepath.EvalSymlinks(t.TempDir())
		t.Chdir(volume)
		must(t, err, os.Mkdir("..2027", 0o755), os.WriteFile("..2027/key", []byte("secret"), 0o644),
			os.Symlink("..2027", "..data"), os.Symlink("..data/key", "key"), unix.Chmod(".", mode))
		for _, path := range []string{"key", volume + "/key"} {
			if text, err := ReadFile(path); string(text) != "secret" {
				t.Errorf("%s with mode %o: got %q, %v", path, mode, text, err)
			}
		}
		if got, want := Links(volume+"/key"), []string{volume + "/key", volume + "/..data"}; !slices.Equal(got, want) {
			t.Errorf("got the links %q, want %q", got, want)
		}
	}
}

func TestChangesNeedNoRightToRead(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.Mkdir("drop", 0o300), MkdirAll("drop/a/b", 0o700), Chmod("drop/a/b", 0), Chmod("drop/a/b", 0o700),
		Rename("drop/a/b", "drop/b"), Remove("drop/a"), RemoveAll("drop/b"), RemoveAll("drop/missing"), Chmod("drop", 0o700))
	if entries, err := os.ReadDir("drop"); err != nil || len(entries) > 0 {
		t.Errorf("got %v, %v", entries, err)
	}
}
