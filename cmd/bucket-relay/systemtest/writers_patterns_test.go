//go:build linux

package systemtest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// pace is the time between two writes of a slow writer. It is longer than the test's settle time of
// 50 ms, so the file looks unchanged for long enough, and only the check for open writers keeps the
// outbox from claiming it.
const pace = 70 * time.Millisecond

// writer writes body to the outbox under name. tmpDir is on the same file system.
type writer func(outbox, tmpDir, name string, body []byte) error

// writers are the write patterns for which ready: auto must detect when a file is complete.
var writers = map[string]writer{
	"slowly":                  writeSlowly,
	"the end first":           writeBackwards,
	"through a mapping":       writeMapped,
	"renamed in":              renameIn,
	"renamed within":          renameWithin,
	"linked in":               linkIn,
	"linked before the end":   linkEarly,
	"linked from O_TMPFILE":   linkUnnamed,
	"through two descriptors": writeByTwo,
}

// inChunks calls put for each quarter of body, with a pause after each call.
func inChunks(body []byte, put func(off int, chunk []byte) error) error {
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for i := range 4 {
		from, to := len(body)*i/4, len(body)*(i+1)/4
		if err := put(from, body[from:to]); err != nil {
			return err
		}
		<-tick.C
	}
	return nil
}

func create(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
}

func writeSlowly(outbox, _, name string, body []byte) error {
	f, err := create(filepath.Join(outbox, name))
	if err != nil {
		return err
	}
	err = inChunks(body, func(off int, chunk []byte) error { _, err := f.WriteAt(chunk, int64(off)); return err })
	return errors.Join(err, f.Close())
}

// writeBackwards sets the file's size first and then writes the last quarter first.
func writeBackwards(outbox, _, name string, body []byte) error {
	f, err := create(filepath.Join(outbox, name))
	if err != nil {
		return err
	}
	err = f.Truncate(int64(len(body)))
	for i := 3; i >= 0 && err == nil; i-- {
		from, to := len(body)*i/4, len(body)*(i+1)/4
		err = inChunks(body[from:to], func(off int, chunk []byte) error { _, err := f.WriteAt(chunk, int64(from+off)); return err })
	}
	return errors.Join(err, f.Close())
}

// writeMapped closes the file and writes only through a memory mapping.
func writeMapped(outbox, _, name string, body []byte) error {
	f, err := create(filepath.Join(outbox, name))
	if err != nil {
		return err
	}
	if err := f.Truncate(int64(len(body))); err != nil || len(body) == 0 {
		return errors.Join(err, f.Close())
	}
	m, err := unix.Mmap(int(f.Fd()), 0, len(body), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	err = inChunks(body, func(off int, chunk []byte) error { copy(m[off:], chunk); return nil })
	return errors.Join(err, unix.Munmap(m))
}

func renameIn(outbox, tmpDir, name string, body []byte) error {
	if err := writeSlowly(tmpDir, "", name, body); err != nil {
		return err
	}
	return os.Rename(filepath.Join(tmpDir, name), filepath.Join(outbox, name))
}

// renameWithin writes under names that an outbox ignores, and then renames one file.
func renameWithin(outbox, _, name string, body []byte) error {
	for _, hidden := range []string{"." + name, name + ".tmp", name + ".part", name + ".partial", name + "~"} {
		if err := os.WriteFile(filepath.Join(outbox, hidden), body[:len(body)/2], 0o600); err != nil {
			return err
		}
	}
	if err := writeSlowly(outbox, "", "."+name+".new", body); err != nil {
		return err
	}
	return os.Rename(filepath.Join(outbox, "."+name+".new"), filepath.Join(outbox, name))
}

func linkIn(outbox, tmpDir, name string, body []byte) error {
	if err := writeSlowly(tmpDir, "", name, body); err != nil {
		return err
	}
	if err := os.Link(filepath.Join(tmpDir, name), filepath.Join(outbox, name)); err != nil {
		return err
	}
	return os.Remove(filepath.Join(tmpDir, name))
}

// linkEarly keeps writing after it has linked the file into the outbox and removed the first name.
func linkEarly(outbox, tmpDir, name string, body []byte) error {
	tmp := filepath.Join(tmpDir, name)
	f, err := create(tmp)
	if err != nil {
		return err
	}
	quarter := 0
	err = inChunks(body, func(off int, chunk []byte) error {
		_, err := f.WriteAt(chunk, int64(off))
		switch quarter++; quarter {
		case 2:
			err = errors.Join(err, os.Link(tmp, filepath.Join(outbox, name)))
		case 3:
			err = errors.Join(err, os.Remove(tmp))
		}
		return err
	})
	return errors.Join(err, f.Close())
}

// linkUnnamed writes an O_TMPFILE file and links it when it is complete.
func linkUnnamed(outbox, tmpDir, name string, body []byte) error {
	fd, err := unix.Open(tmpDir, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), name)
	err = inChunks(body, func(off int, chunk []byte) error { _, err := f.WriteAt(chunk, int64(off)); return err })
	if err == nil {
		err = unix.Linkat(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", fd), unix.AT_FDCWD, filepath.Join(outbox, name), unix.AT_SYMLINK_FOLLOW)
	}
	return errors.Join(err, f.Close())
}

// writeByTwo writes each half through its own descriptor, and closes the first descriptor early.
func writeByTwo(outbox, _, name string, body []byte) error {
	path, half := filepath.Join(outbox, name), len(body)/2
	first, err := create(path)
	if err != nil {
		return err
	}
	second, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return errors.Join(err, first.Close())
	}
	_, err = first.Write(body[:half])
	err = errors.Join(err, first.Close())
	err = errors.Join(err, inChunks(body[half:], func(off int, chunk []byte) error { _, err := second.WriteAt(chunk, int64(half+off)); return err }))
	return errors.Join(err, second.Close())
}
