//go:build unix

package versions

import (
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

type fixture struct {
	*Cache
	t     *testing.T
	disk  *disktest.Disk
	relay disk.Dir
}

func newFixture(t *testing.T, maxBytes int64) *fixture {
	f := &fixture{t: t, disk: disktest.New(t)}
	var err error
	f.relay, err = f.disk.Open(disktest.MemDir(t))
	f.must(err)
	t.Cleanup(func() { _ = f.relay.Close() })
	f.reopen(maxBytes)
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) reopen(maxBytes int64) {
	var err error
	f.Cache, err = Open(f.relay, maxBytes)
	f.must(err)
}

func (f *fixture) path(name string) string { return filepath.Join(f.relay.Path(), dirName, name) }

func (f *fixture) keep(site, content string) error {
	return f.Keep(f.t.Context(), SlotOf(site, "prices"), Version{sha256.Sum256([]byte(content)), int64(len(content))}, strings.NewReader(content))
}

// patch returns a site's patch, which is a copy of its version.
func (f *fixture) patch(site string) (string, error) {
	file, _, err := f.Patch(f.t.Context(), SlotOf(site, "prices"), spool.Digest{}, func(w io.Writer, v Version, content io.ReaderAt) error {
		_, err := io.Copy(w, io.NewSectionReader(content, 0, v.Size))
		return err
	})
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(file)
	return string(text), errors.Join(err, file.Close())
}

// want checks which of the sites a to d have a version, and that the usage agrees with the disk.
func (f *fixture) want(sites string, bytes int64) {
	f.t.Helper()
	got, onDisk := "", int64(0)
	for site := range strings.SplitSeq("abcd", "") {
		if f.Has(SlotOf(site, "prices")) {
			got += site
		}
	}
	entries, _ := os.ReadDir(f.path("")) // a missing directory is empty
	for _, e := range entries {
		st, err := os.Stat(f.path(e.Name()))
		f.must(err)
		onDisk += st.Size()
	}
	if got != sites || f.Usage().Bytes != bytes || onDisk != bytes || sites == "" && len(entries) > 0 {
		f.t.Fatalf("sites %q, %+v, %d bytes in %v; want %q and %d bytes", got, f.Usage(), onDisk, entries, sites, bytes)
	}
}

func TestVersionStaysUntilItsLastSlotMovesOn(t *testing.T) {
	f := newFixture(t, 100)
	f.must(errors.Join(f.keep("a", "old"), f.keep("b", "old")))
	f.want("ab", 3)
	f.must(f.keep("a", "newer"))
	f.reopen(100)
	if got, err := f.patch("b"); got != "old" {
		t.Fatalf("the base is %q, %v", got, err)
	}
	f.want("ab", 3+5+3)
	f.must(f.keep("b", "newer"))
	f.want("ab", 5)
}

func TestLimits(t *testing.T) {
	f := newFixture(t, 10)
	f.must(errors.Join(f.keep("a", "0000"), f.keep("b", "2222"), f.keep("a", "1111"), f.keep("c", "3333")))
	f.want("ac", 8)
	if err := f.keep("c", "larger than the cache"); !errors.Is(err, ErrNoSpace) {
		t.Fatal(err)
	}
	f.want("a", 4)
	f.store.maxSlots = 2
	f.must(errors.Join(f.keep("d", "2"), f.keep("c", "3")))
	f.want("ac", 5)
	f.reopen(0)
	f.want("", 0)
}

func TestCacheShrinksWithTheFreeSpace(t *testing.T) {
	f := newFixture(t, 100)
	f.must(errors.Join(f.keep("a", "1111"), f.keep("b", "0000"), f.keep("b", "2222")))
	trimAt := func(free int64) {
		f.disk.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: free, TotalBytes: 1000} })
		f.Trim()
	}
	trimAt(30)
	f.want("b", 4)
	trimAt(19) // the disk's reserve is 10 bytes
	f.want("", 0)
	if err := f.keep("a", "1"); !errors.Is(err, ErrNoSpace) {
		t.Fatal(err)
	}
}

func TestOpenRemovesLeftovers(t *testing.T) {
	f := newFixture(t, 100)
	f.must(f.keep("a", "1111"))
	for _, name := range []string{"p1-1", "v2-other", versionName(spool.Digest{1}), slotName(SlotOf("b", "prices"), spool.Digest{2})} {
		f.must(os.WriteFile(f.path(name), []byte("x"), 0o600))
	}
	f.reopen(100)
	f.want("a", 4)
}

func TestEveryDiskErrorLeavesAUsableCache(t *testing.T) {
	for n := 1; ; n++ {
		f := newFixture(t, 100)
		f.must(f.keep("a", "old"))
		f.disk.Reset()
		f.disk.FailAt(n, syscall.EIO)
		_ = f.keep("a", "new")
		if got, err := f.patch("a"); err == nil && got != "new" {
			t.Fatalf("after an error in step %d, the base is %q", n, got)
		}
		if len(f.disk.Ops()) < n {
			return
		}
		f.disk.FailWhen(func(disktest.Op) error { return nil })
		f.must(f.keep("a", "newest"))
		f.Trim()
		f.want("a", 6)
	}
}

func TestFaultIsReportedUntilTheDirectoryWorks(t *testing.T) {
	f := newFixture(t, 100)
	f.must(os.WriteFile(f.path(""), nil, 0o600))
	if err := f.keep("a", "one"); err == nil || f.Usage().Fault == "" {
		t.Errorf("with a file in place of the directory: got %v and %+v", err, f.Usage())
	}
	f.must(os.Remove(f.path("")))
	if f.must(f.keep("a", "one")); f.Usage().Fault != "" {
		t.Errorf("after the repair: got %+v", f.Usage())
	}
}
