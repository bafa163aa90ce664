package disk_test

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// volume is a directory with the files "a" and "sub/b" that follows the rules of Windows.
type volume struct {
	*disk.Tree
	path string
	hold func(t testing.TB, path string, use disktest.Use) (release func())
}

func mustVolume(t *testing.T, open func(string) (disk.Dir, error), hold func(testing.TB, string, disktest.Use) func()) volume {
	t.Helper()
	path := t.TempDir()
	mustSucceed(t, errors.Join(os.Mkdir(filepath.Join(path, "sub"), 0o755),
		os.WriteFile(filepath.Join(path, "a"), []byte("text"), 0o644), os.WriteFile(filepath.Join(path, "sub", "b"), []byte("other"), 0o644)))
	d, err := open(path)
	mustSucceed(t, err)
	t.Cleanup(func() { mustSucceed(t, d.Close()) })
	return volume{disk.NewTree(d), path, hold}
}

func mustSucceed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

// windowsRules are the promises of a Dir on Windows. They run on the simulated NTFS, and on Windows itself.
var windowsRules = map[string]func(*testing.T, volume){
	"a file is truncated and continued in append mode": func(t *testing.T, v volume) {
		f, err := v.Append("a")
		mustSucceed(t, err)
		mustSucceed(t, f.Truncate(2))
		_, err = f.Write([]byte("a"))
		mustSucceed(t, errors.Join(err, f.Sync(), f.Close()))
		if text, err := disk.ReadSmall(v, "a", 10); string(text) != "tea" {
			t.Errorf("content %q, %v", text, err)
		}
	},
	"a read-only file is replaced and removed": func(t *testing.T, v volume) {
		mustSucceed(t, os.Chmod(filepath.Join(v.path, "a"), 0o444))
		mustSucceed(t, disk.ReplaceFile(v, "a", []byte("new"), 0o644))
		mustSucceed(t, os.Chmod(filepath.Join(v.path, "a"), 0o444))
		mustSucceed(t, v.Remove("a"))
	},
	"a read-only file is synced through Append, but not through Open": func(t *testing.T, v volume) {
		mustSucceed(t, os.Chmod(filepath.Join(v.path, "a"), 0o444))
		f, err := v.Open("a")
		mustSucceed(t, err)
		wantError(t, "sync", f.Sync(), fs.ErrPermission)
		w, err := v.Append("a")
		mustSucceed(t, errors.Join(err, f.Close()))
		mustSucceed(t, errors.Join(w.Sync(), w.Close()))
	},
	"a writer is detected although it shares everything": func(t *testing.T, v volume) {
		f, err := v.Open("a")
		mustSucceed(t, err)
		defer func() { mustSucceed(t, f.Close()) }()
		for _, use := range []disktest.Use{disktest.Writes, disktest.DeniesDeletion} {
			release := v.hold(t, filepath.Join(v.path, "a"), use)
			if busy, err := f.Writer(); busy != (use == disktest.Writes) || err != nil {
				t.Errorf("use %b: busy %v, %v", use, busy, err)
			}
			release()
		}
	},
	"a file that shares nothing is in use, but has metadata": func(t *testing.T, v volume) {
		defer v.hold(t, filepath.Join(v.path, "a"), disktest.DeniesReading|disktest.DeniesWriting|disktest.DeniesDeletion)()
		_, err := v.Open("a")
		wantError(t, "open", err, spool.ErrInUse)
		if st, err := v.Stat("a"); st.Size != 4 || st.Ino == 0 || st.CTime.IsZero() {
			t.Errorf("stat: %+v, %v", st, err)
		}
	},
	"an open file is neither moved, replaced nor removed": func(t *testing.T, v volume) {
		release := v.hold(t, filepath.Join(v.path, "a"), disktest.DeniesDeletion)
		for what, err := range map[string]error{"rename": v.RenameNew("a", v, "c"), "replace": v.Rename("sub/b", v, "a"), "remove": v.Remove("a")} {
			if !errors.Is(err, spool.ErrInUse) || errors.Is(err, fs.ErrPermission) {
				t.Errorf("%s: %v", what, err)
			}
		}
		if !v.IsInUse("a") || v.IsInUse("sub/b") || v.IsInUse("missing/c") {
			t.Error("IsInUse does not report exactly the open file")
		}
		release()
		mustSucceed(t, v.Rename("sub/b", v, "a"))
	},
	"a name is never a stream or a path": func(t *testing.T, v volume) {
		for _, name := range []string{"a:stream", `sub\c`, "a?"} {
			_, err := v.Dir.Create(name, 0o644)
			wantError(t, "create "+name, err, spool.ErrName)
			wantError(t, "rename to "+name, v.Rename("a", v, name), spool.ErrName)
		}
	},
	"the spelling of a path is that of the listing": func(t *testing.T, v volume) {
		for wanted, listed := range map[string]string{"A": "a", "SUB/B": "sub/b", "Sub/New/C": "sub/New/C", "New": "New", "A/C": "a/C"} {
			if got, err := v.ListedPath(wanted); got != listed {
				t.Errorf("%s is listed as %q (%v), want %q", wanted, got, err, listed)
			}
		}
		wantError(t, "rename to another case", v.RenameNew("sub/b", v, "A"), fs.ErrExist)
	},
}

func TestWindowsRulesOnTheSimulatedDisk(t *testing.T) {
	for name, test := range windowsRules {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := disktest.NewNTFS(disk.Open)
				test(t, mustVolume(t, n.Open, n.Hold))
			})
		})
	}
}

func TestSimulatedNTFSHasTheRulesThatWineLacks(t *testing.T) {
	n := disktest.NewNTFS(disk.Open)
	v := mustVolume(t, func(path string) (disk.Dir, error) { return n.OpenRaw(path) }, n.Hold)
	appended, err := v.Append("a")
	mustSucceed(t, err)
	wantError(t, "truncate in append mode", appended.Truncate(0), fs.ErrPermission)
	mustSucceed(t, errors.Join(appended.Close(), os.Chmod(filepath.Join(v.path, "a"), 0o444)))
	wantError(t, "replace a read-only file", v.Rename("sub/b", v, "a"), fs.ErrPermission)
	inside, err := v.Open("sub/b")
	mustSucceed(t, err)
	wantError(t, "rename a directory with an open file", v.RenameNew("sub", v, "moved"), fs.ErrPermission)
	n.Hold(t, filepath.Join(v.path, "sub", "b"), disktest.LocksBytes)
	_, err = io.ReadAll(inside)
	wantError(t, "read locked bytes", err, spool.ErrInUse)
	mustSucceed(t, errors.Join(inside.Close(), v.RenameNew("sub", v, "moved")))
	_, err = v.Create("a:b", 0o644)
	wantError(t, "create a name with a colon", err, spool.ErrName)
}

func TestRenameOutlastsAScannerButNotAReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := disktest.NewNTFS(disk.Open)
		v := mustVolume(t, n.Open, n.Hold)
		st, err := v.Stat("a")
		mustSucceed(t, err)
		time.Sleep(time.Until(st.CTime)) // simulated time reaches the time of the file system
		time.AfterFunc(safepath.ScanTime/2, n.Hold(t, filepath.Join(v.path, "a"), disktest.DeniesDeletion))
		mustSucceed(t, v.RenameNew("a", v, "c"))

		n.Hold(t, filepath.Join(v.path, "sub", "b"), disktest.DeniesDeletion)
		time.Sleep(time.Hour)
		began := time.Now()
		wantError(t, "remove", v.Remove("sub/b"), spool.ErrInUse)
		if waited := time.Since(began); waited > 0 {
			t.Errorf("an old file in use has delayed the caller by %v", waited)
		}
	})
}
