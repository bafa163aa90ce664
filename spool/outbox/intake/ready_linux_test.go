package intake

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// leaselessFinder watches a directory in which leases fail, as they do without CAP_LEASE.
func leaselessFinder(t *testing.T, on disk.FileSystem, files ...string) (*Finder, string) {
	t.Helper()
	dir := disktest.MemDir(t)
	for _, name := range files {
		write(t, dir, name)
	}
	d, err := disktest.WithoutLeases(dir)
	if err != nil {
		t.Fatal(err)
	}
	f := New(Config{Watch: true, Settle: time.Hour, SettleUnseen: 24 * time.Hour}.Defaults(), d, slog.New(slog.DiscardHandler))
	f.checker.fs = on
	f.watchWith(true)
	f.Rescan()
	t.Cleanup(func() { _, _ = f.Close(), d.Close() })
	find(t, f)
	return f, dir
}

// findAfter returns the files that are ready once nothing has happened for a time.
func findAfter(t *testing.T, f *Finder, pause time.Duration) []string {
	t.Helper()
	names := find(t, f)
	for range 2 { // the first check records a change that caused no event
		for _, file := range f.observed.files {
			file.due, file.since = time.Now(), time.Now().Add(-pause)
		}
		names = append(names, find(t, f)...)
	}
	return names
}

func mustOpen(t *testing.T, dir, name string, flag int) *os.File {
	t.Helper()
	file, err := os.OpenFile(filepath.Join(dir, name), flag, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	return file
}

func TestWithoutLeasesAFileWaitsForItsCloseEvent(t *testing.T) {
	const create = os.O_CREATE | os.O_WRONLY
	for name, begin := range map[string]func(t *testing.T, dir string) *os.File{
		"created": func(t *testing.T, dir string) *os.File { return mustOpen(t, dir, "a", create) },
		"reopened": func(t *testing.T, dir string) *os.File {
			write(t, dir, "a")
			file := mustOpen(t, dir, "a", os.O_WRONLY|os.O_APPEND)
			if _, err := file.WriteString("more"); err != nil {
				t.Fatal(err)
			}
			return file
		},
		"renamed while open": func(t *testing.T, dir string) *os.File {
			defer rename(t, dir, ".log", "a")
			return mustOpen(t, dir, ".log", create)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, dir := leaselessFinder(t, disk.FileSystem{})
			file := begin(t, dir)
			if got := findAfter(t, f, 48*time.Hour); len(got) > 0 || f.Stats().Waiting[HasWriter].N != 1 {
				t.Fatalf("found %v while the file is open; %+v", got, f.Stats())
			}
			if err := file.Close(); err != nil {
				t.Fatal(err)
			}
			if got := find(t, f); len(got) > 0 {
				t.Fatalf("found %v before the settle time", got)
			}
			if got := findAfter(t, f, 24*time.Hour); !slices.Equal(got, []string{"a"}) {
				t.Errorf("found %v after the close; %+v", got, f.Stats())
			}
		})
	}
}

func TestFileWithUnknownWritersWaitsForSettleUnseen(t *testing.T) {
	for name, begin := range map[string]func(t *testing.T) *Finder{
		"older than the watch": func(t *testing.T) *Finder {
			f, _ := leaselessFinder(t, disk.FileSystem{}, "a")
			return f
		},
		"reopened and not written yet": func(t *testing.T) *Finder {
			f, dir := leaselessFinder(t, disk.FileSystem{})
			write(t, dir, "a")
			mustOpen(t, dir, "a", os.O_WRONLY)
			return f
		},
		"opened twice and closed once": func(t *testing.T) *Finder {
			f, dir := leaselessFinder(t, disk.FileSystem{})
			f.watch.mu.Lock() // the kernel merges the two open events while they are unread
			defer f.watch.mu.Unlock()
			mustOpen(t, dir, "a", os.O_CREATE|os.O_WRONLY)
			write(t, dir, "a")
			return f
		},
		"open under another link": func(t *testing.T) *Finder {
			f, dir := leaselessFinder(t, disk.FileSystem{})
			file := mustOpen(t, dir, ".making", os.O_CREATE|os.O_WRONLY)
			if err := os.Link(file.Name(), filepath.Join(dir, "a")); err != nil {
				t.Fatal(err)
			}
			return f
		},
		"events were lost": func(t *testing.T) *Finder {
			f, dir := leaselessFinder(t, disk.FileSystem{})
			write(t, dir, "a")
			find(t, f)
			f.watch.mu.Lock()
			defer f.watch.mu.Unlock()
			f.watch.apply(rawEvent(unix.IN_Q_OVERFLOW, ""))
			return f
		},
		"on a share": func(t *testing.T) *Finder {
			f, dir := leaselessFinder(t, disk.FileSystem{Kind: disk.NFS, Name: "NFS"})
			write(t, dir, "a")
			return f
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := begin(t)
			got := findAfter(t, f, 23*time.Hour)
			if s := f.Stats(); len(got) > 0 || s.Waiting[Unconfirmed].N != 1 || !strings.Contains(strings.Join(s.Fallbacks, ""), "24h") {
				t.Fatalf("found %v; %+v", got, s)
			}
			if got := findAfter(t, f, 24*time.Hour); len(got) != 1 {
				t.Errorf("found %v; %+v", got, f.Stats())
			}
		})
	}
}

func TestWithoutLeasesRenamedFileIsReadyAtOnce(t *testing.T) {
	f, dir := leaselessFinder(t, disk.FileSystem{})
	write(t, dir, ".making")
	rename(t, dir, ".making", "renamed")
	if got := find(t, f); !slices.Equal(got, []string{"renamed"}) {
		t.Errorf("found %v at once", got)
	}
}

func TestFileInATemporaryDirectoryWaitsEvenAfterItsOwnRename(t *testing.T) {
	f, dir := newFinder(t, Config{Watch: true, Selection: Selection{Subdirectories: true}})
	if err := os.Mkdir(filepath.Join(dir, "batch.tmp"), 0o700); err != nil {
		t.Fatal(err)
	}
	find(t, f)
	write(t, dir, ".making")
	rename(t, dir, ".making", "batch.tmp/a")
	ready, _, err := f.Find(t.Context(), 8, admitAll)
	if s := f.Stats(); len(ready) > 0 || err != nil || s.Waiting[AwaitsDirRename].N != 1 {
		t.Errorf("found %d files, %v; %+v", len(ready), err, s)
	}
	if s := f.records.stats(time.Now().Add(dirRenameTimeout)); s.Rejected[DirNotRenamed].N != 1 {
		t.Errorf("a day later: %+v", s)
	}
}
