package disk

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The tests in this file matter most on 32-bit systems. .ci/arm runs them under qemu-arm.

func mustOpenTempDir(t *testing.T) Dir {
	t.Helper()
	d, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return d
}

func mustCreateFile(t *testing.T, d Dir, name string) File {
	t.Helper()
	f, err := d.Create(name, 0o640)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestModificationTimesAfter2038(t *testing.T) {
	t.Parallel()
	for _, year := range []int{1969, 2026, 2042, 2110} { // 2110 overflows unsigned 32-bit seconds too
		want := time.Date(year, 3, 4, 5, 6, 7, 0, time.UTC)
		d := mustOpenTempDir(t)
		f := mustCreateFile(t, d, "f")
		if err := f.SetTimes(want); err != nil {
			t.Fatal(err)
		}
		if st, err := f.Stat(); err != nil || !st.MTime.Equal(want) {
			t.Errorf("File.Stat: %v, %v; want %v", st.MTime, err, want)
		}
		if st, err := d.Stat("f"); err != nil || !st.MTime.Equal(want) {
			t.Errorf("Dir.Stat: %v, %v; want %v", st.MTime, err, want)
		}
		plain, err := os.Open(filepath.Join(d.Path(), "f"))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := ModTime(plain); err != nil || !got.Equal(want) {
			t.Errorf("ModTime: %v, %v; want %v", got, err, want)
		}
		_ = plain.Close()
	}
}

func TestOffsetsAbove4GiB(t *testing.T) {
	t.Parallel()
	const offset, text = int64(5<<30 + 1), "the end"
	d := mustOpenTempDir(t)
	if err := mustCreateFile(t, d, "sparse").Truncate(offset); err != nil {
		t.Fatal(err)
	}
	f, err := d.Append("sparse")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if _, err := f.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(text))
	if _, err := f.ReadAt(got, offset); err != nil || string(got) != text {
		t.Errorf("read %q, %v; want %q", got, err, text)
	}
	if st, err := d.Stat("sparse"); err != nil || st.Size != offset+int64(len(text)) {
		t.Errorf("size %d, %v; want %d", st.Size, err, offset+int64(len(text)))
	}
}

// Stored device and inode numbers must not depend on the system call that reported them.
func TestStatxAgreesWithStat(t *testing.T) {
	t.Parallel()
	d := mustOpenTempDir(t)
	if _, err := mustCreateFile(t, d, "f").Write([]byte("text")); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(d.Path(), "f")
	var got Stat
	if err := statx(unix.AT_FDCWD, path, 0, &got); isMissingSyscall(err) {
		t.Skip("the kernel has no statx")
	} else if err != nil {
		t.Fatal(err)
	}
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		t.Fatal(err)
	}
	if want := fromStat(&st); got != want {
		t.Errorf("statx: %+v\nstat:  %+v", got, want)
	}
}
