package each

import (
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A full disk normally says nothing about an input, so all files wait. An attempt that has filled the disk itself would
// do so again for ever. This file distinguishes them. It adds up the attempt's files instead of measuring the disk after
// their removal, because parallel attempts free space too, and some file systems free it late.

// errFillsDisk is returned for an attempt whose own files have caused a shortage of space.
var errFillsDisk = errors.New("the attempt's own files have filled the disk")

func fillsDisk(path string) error {
	return fmt.Errorf("%w of %s; provide more space, lower --parallel, or make the command write less", errFillsDisk, path)
}

// isShort reports whether a disk has less than the space that a node keeps free by default.
func isShort(space disk.Space) bool { return space.Shortage(space.Reserve(), 0) != "" }

// lacksSpace is like isShort for the disk of a directory. Other steps report a disk that has failed.
func lacksSpace(dir disk.Dir) bool {
	space, err := dir.Space()
	return err == nil && isShort(space)
}

// ownEntry is a file or directory that is deleted after a failed attempt.
type ownEntry struct {
	parent disk.Dir
	name   string
}

// addTo adds the space that the removal of the entry would free. It skips what it cannot read.
func (e ownEntry) addTo(space *disk.Space, device uint64) {
	st, err := e.parent.Stat(e.name)
	if err != nil || st.Dev != device {
		return
	}
	if runtime.GOOS != "linux" { // only Linux states the allocated bytes
		st.Used = st.Size
	}
	space.FreeInodes++
	if !st.Mode.IsDir() {
		space.FreeBytes += st.Used / int64(max(st.Links, 1))
		return
	}
	space.FreeBytes += st.Used
	_ = withSub(e.parent, e.name, func(dir disk.Dir) error {
		return disk.Each(dir, func(below disk.Entry) error {
			ownEntry{dir, below.Name}.addTo(space, device)
			return nil
		})
	})
}

// eachLeftover visits the entries that the command has created beside its input and beside the input's directories.
func (in *input) eachLeftover(visit func(ownEntry)) {
	elements := strings.Split(in.name, "/")
	for depth := 1; depth < len(elements); depth++ {
		dir, err := in.dir.OpenDir(strings.Join(elements[:depth], "/"))
		if err != nil {
			return // deleteWorkDir deals with the rest
		}
		_ = disk.Each(dir, func(e disk.Entry) error {
			if e.Name != elements[depth] {
				visit(ownEntry{dir, e.Name})
			}
			return nil
		})
		_ = dir.Close() // nothing in it needs to be durable
	}
}

// eachOwnEntry visits all that the attempt has written.
func (in *input) eachOwnEntry(visit func(ownEntry)) {
	in.eachLeftover(visit)
	if in.scratch != nil {
		visit(ownEntry{in.scratch.parent, in.scratch.name})
	}
	if out := in.output; out != nil {
		visit(ownEntry{out.outbox.Stage, out.names.part})
		if out.names.job != "" {
			visit(ownEntry{out.outbox.Stage, out.names.job})
		}
	}
}

// checkOwnFiles returns errFillsDisk if the removal of the attempt's files would end a shortage of space.
func (in *input) checkOwnFiles() error {
	disks := []disk.Dir{in.dir}
	if in.output != nil {
		disks = []disk.Dir{in.output.outbox.Root, in.dir}
	}
	for _, dir := range disks {
		space, spaceErr := dir.Space()
		st, statErr := dir.Self()
		if spaceErr != nil || statErr != nil || !isShort(space) {
			continue
		}
		in.eachOwnEntry(func(e ownEntry) { e.addTo(&space, st.Dev) })
		if !isShort(space) {
			return fillsDisk(dir.Path())
		}
	}
	return nil
}

// makeRoom deletes the leftovers of a failed attempt ahead of its work directory if the disk is full. The input could not
// move otherwise.
func (r *runner) makeRoom(in *input) {
	if in.checkInput() != nil || !isDiskFull(in.dir) { // a leftover may be the input
		return
	}
	defer r.store.fullDisk.beginIfFull(in.dir)()
	in.eachLeftover(func(e ownEntry) { _ = removeTree(e.parent, e.name) }) // deleteWorkDir deals with the rest
}

// lacksRoom reports whether a command lacks free space on the disk of the inbox or the outbox.
func (r *runner) lacksRoom() bool {
	if r.cfg.To != nil {
		return false
	}
	if lacksSpace(r.store.each) {
		return true
	}
	if r.cfg.Out == "" {
		return false
	}
	out, err := r.cfg.seams.open(r.cfg.Out)
	if err != nil {
		return false // the attempts report that
	}
	defer func() { _ = out.Close() }() // only read
	return lacksSpace(out)
}

// fullDiskBytes is the free space below which a command may have failed to write.
const fullDiskBytes = 1 << 20

func isDiskFull(dir disk.Dir) bool {
	space, err := dir.Space()
	if err != nil {
		return false // the next step reports a disk that has failed
	}
	lacksBytes := space.FreeBytes < min(fullDiskBytes, space.TotalBytes/100)
	lacksInodes := space.TotalInodes > 0 && space.FreeInodes == 0
	return lacksBytes || lacksInodes
}

// fullDiskEvents counts the periods in which an attempt knew that a disk of its command was full. Discarding one
// attempt's files frees space, so a parallel attempt cannot see at its end that its writes may have failed. It is
// safe for concurrent use.
type fullDiskEvents struct {
	begun atomic.Int64
	ended atomic.Int64
}

// beginIfFull begins a period if the disk of a directory is full. The caller must call the result.
func (e *fullDiskEvents) beginIfFull(dir disk.Dir) (end func()) {
	if !isDiskFull(dir) {
		return func() {}
	}
	e.begun.Add(1)
	return func() { e.ended.Add(1) }
}

// mark returns a value that stands for the present moment.
func (e *fullDiskEvents) mark() int64 { return e.ended.Load() }

// check returns an error if the disk of a directory is full, or if a period was in progress at the mark or has begun after it.
func (e *fullDiskEvents) check(dir disk.Dir, mark int64) error {
	e.beginIfFull(dir)()
	if e.begun.Load() > mark {
		return &fs.PathError{Op: "write", Path: dir.Path(), Err: syscall.ENOSPC}
	}
	return nil
}
