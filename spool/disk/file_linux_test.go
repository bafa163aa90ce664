package disk

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// mustOpenRead writes a file and opens it with Dir.Open.
func mustOpenRead(t *testing.T, text string) (File, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	d, err := Open(filepath.Dir(path))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	f, err := d.Open("f")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f, path
}

func TestOpenedFileIsReadOnly(t *testing.T) {
	t.Parallel()
	f, _ := mustOpenRead(t, "some text")
	if err := iotest.TestReader(io.NewSectionReader(f, 0, 9), []byte("some text")); err != nil {
		t.Error(err)
	}
	if got, err := io.ReadAll(f); string(got) != "some text" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
	if n, err := f.ReadAt(make([]byte, 5), 7); n != 2 || !errors.Is(err, io.EOF) {
		t.Errorf("across the end: %d, %v", n, err)
	}
	if _, err := f.Write([]byte("x")); err == nil {
		t.Error("Write succeeded on a file opened for reading")
	}
}

// A closed descriptor must not be used, because another file may have its number.
func TestClosedFileDoesNotUseItsDescriptor(t *testing.T) {
	t.Parallel()
	f, path := mustOpenRead(t, "text")
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	other, err := os.Open(path) // most likely with the same number
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = other.Close() }()
	_, statErr := f.Stat()
	_, readErr := f.ReadAt(make([]byte, 1), 0)
	_, writerErr := f.Writer()
	for _, err := range []error{statErr, readErr, writerErr, f.Close()} {
		if !errors.Is(err, os.ErrClosed) || errors.Is(err, ErrNoLease) {
			t.Errorf("after close: %v", err)
		}
	}
	if _, err := other.Stat(); err != nil {
		t.Errorf("the other file is closed: %v", err)
	}
}

// Close releases the lease, so that writers are not blocked.
func TestLeaseEndsWithTheFile(t *testing.T) {
	t.Parallel()
	f, path := mustOpenRead(t, "text")
	if busy, err := f.Writer(); busy || err != nil {
		t.Skipf("leases are not available: %v, %v", busy, err)
	}
	openForWriting := func() (*os.File, error) { return os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0) }
	if w, err := openForWriting(); !errors.Is(err, syscall.EWOULDBLOCK) {
		_ = w.Close()
		t.Fatalf("there is no lease: %v", err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	w, err := openForWriting()
	if err != nil {
		t.Fatalf("after close: %v", err)
	}
	defer func() { _ = w.Close() }()
	again, _ := mustOpenRead(t, "text")
	if busy, _ := again.Writer(); busy {
		t.Error("a writer of another file counts")
	}
}

func TestCreatedFileIsWritten(t *testing.T) {
	t.Parallel()
	d, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	f, err := d.Create("f", 0o600)
	if err != nil {
		t.Fatal(err)
	}
	mtime := time.Unix(1_000_000_000, 123)
	_, first := f.Write([]byte("some "))
	_, second := f.Write([]byte("text and more"))
	if err := errors.Join(first, second, f.Truncate(9), f.SetTag("a, b"), f.SetTimes(mtime), f.Sync()); err != nil {
		t.Fatal(err)
	}
	st, err := f.Stat()
	if err != nil || st.Size != 9 || !st.MTime.Equal(mtime) || f.Tag() != "a, b" {
		t.Errorf("%+v, %v, tag %q", st, err, f.Tag())
	}
	text := make([]byte, 9)
	if _, err := f.ReadAt(text, 0); err != nil || string(text) != "some text" {
		t.Errorf("read %q, %v", text, err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	if n, err := f.Write([]byte("x")); n != 0 || !errors.Is(err, os.ErrClosed) {
		t.Errorf("closed: wrote %d, %v", n, err)
	}
	if _, err := d.Create("f", 0o600); !errors.Is(err, fs.ErrExist) {
		t.Errorf("created again: %v", err)
	}
}

// The content must be correct for any write size and file system. Writes that cannot use direct I/O
// go through the page cache.
func TestDirectWritesPreserveContent(t *testing.T) {
	t.Parallel()
	content := make([]byte, 6<<20+17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	for _, parent := range []string{t.TempDir(), "/dev/shm"} {
		dir, err := os.MkdirTemp(parent, "direct")
		if err != nil {
			t.Skip(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		for _, pieces := range [][]int{{2 << 20}, {2<<20 + 5}, {3, 2 << 20}, {4096, 1 << 20, 100}, {len(content)}} {
			d, err := Open(dir)
			if err != nil {
				t.Fatal(err)
			}
			f, err := d.Create("f", 0o600)
			if err != nil {
				t.Fatal(err)
			}
			f.Direct()
			for left, i := content, 0; len(left) > 0; i++ {
				n := min(pieces[i%len(pieces)], len(left))
				if i == 2 { // reopen the file, as a resume does
					if err := f.Close(); err != nil {
						t.Fatal(err)
					}
					if f, err = d.Append("f"); err != nil {
						t.Fatal(err)
					}
					f.Direct()
				}
				if got, err := f.Write(left[:n]); got != n || err != nil {
					t.Fatalf("%s, pieces %v: %d of %d bytes, %v", dir, pieces, got, n, err)
				}
				left = left[n:]
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile(filepath.Join(dir, "f")); !bytes.Equal(got, content) {
				t.Errorf("%s, pieces %v: the content differs; read error: %v", dir, pieces, err)
			}
			if err := d.Remove("f"); err != nil {
				t.Fatal(err)
			}
			_ = d.Close()
		}
	}
}

// openAs opens a directory as if it were on a file system of the given kind.
func openAs(t *testing.T, path string, kind Kind) *osDir {
	t.Helper()
	opened, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = opened.Close() })
	d := opened.(*osDir)
	d.on.Store(&FileSystem{Kind: kind})
	return d
}

func TestLeasesAreTrustedOnlyWhereTheyAreMeaningful(t *testing.T) {
	dir := t.TempDir()
	writer, err := os.Create(filepath.Join(dir, "open")) // NFS 4 without a delegation refuses the lease like this
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "closed"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = writer.Close() }()
	for _, c := range []struct {
		kind          Kind
		name          string
		busy, unknown bool
	}{
		{Local, "open", true, false}, {Local, "closed", false, false}, {FAT, "closed", false, false},
		{FUSE, "open", true, false}, {FUSE, "closed", false, true},
		{NFS, "open", false, true}, {NFS, "closed", false, true}, {SMB, "open", false, true},
	} {
		f, err := openAs(t, dir, c.kind).Open(c.name)
		if err != nil {
			t.Fatal(err)
		}
		if busy, err := f.Writer(); busy != c.busy || errors.Is(err, ErrNoLease) != c.unknown {
			t.Errorf("%+v: %v, %v", c, busy, err)
		}
		_ = f.Close()
	}
}

func TestBusyMeansInUseOnlyOnSMB(t *testing.T) {
	for kind, want := range map[Kind]error{SMB: spool.ErrInUse, Local: syscall.EBUSY, NFS: syscall.EBUSY} {
		d := openAs(t, t.TempDir(), kind)
		for _, err := range []error{d.fail("open", "a", syscall.EBUSY), d.linkError("rename", "a", d, "b", syscall.EBUSY)} {
			if !errors.Is(err, want) {
				t.Errorf("kind %d: got %v, want %v", kind, err, want)
			}
		}
	}
}
