package intake

import (
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"path"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// inUsePause separates the checks of a file that another SMB client has open. Linux keeps a closed handle for up to
	// five seconds (closetimeo), and an open that reuses the handle does not ask the server for a new lease.
	inUsePause = 10 * time.Second
	// contentStep is the number of bytes that one check reads, so that other files can pass a large file.
	contentStep = 32 << 20
)

var unknownFileSystem = disk.FileSystem{Kind: disk.OtherRemote, Name: "an unknown file system"}

// volume is a file system that holds files of the directory.
type volume struct {
	disk.FileSystem
	isProbed     bool
	grantsLeases bool // it has granted a write lease, so a refusal shows that a file is open
}

// volumeOf returns the volume of an entry.
func (ck *checker) volumeOf(name string, st disk.Stat) *volume {
	if v := ck.volumes[st.Dev]; v != nil {
		return v
	}
	v := &volume{FileSystem: ck.fs}
	if st.Mode.IsDir() { // a mount point has another device than its parent
		return v
	}
	if parent := path.Dir(name); parent != "." {
		dir, err := ck.dir.OpenDir(parent)
		if err == nil {
			v.FileSystem, err = dir.FileSystem()
			_ = dir.Close() // it was not read
		}
		if err != nil {
			return &volume{FileSystem: unknownFileSystem}
		}
	}
	ck.volumes[st.Dev] = v
	return v
}

// ProbeLeases reports the rule for a directory on a share. It also tests whether the share grants leases, with a file
// that no program has open. Otherwise only the first closed file shows that. It must not be called during Find.
func (f *Finder) ProbeLeases(name string) {
	if f.checker.fs.IsLocal() || !f.cfg.Ready.ChecksWriters() {
		return
	}
	f.ReportNoLease(disk.ErrNoLease)
	if st, err := f.dir.Stat(name); err == nil {
		f.checker.probeVolume(name, st)
	}
}

// probeVolume requests a lease for the first finished file of an SMB share.
func (ck *checker) probeVolume(name string, st disk.Stat) {
	if v := ck.volumeOf(name, st); v.Kind == disk.SMB && !v.isProbed {
		v.isProbed = true
		_, _ = v.isOpen(ck.dir, name) // after an error, refusals stay meaningless
	}
}

// isOpen reports whether an SMB client has a file open that may be writing. It returns disk.ErrNoLease without evidence.
func (v *volume) isOpen(d disk.Dir, name string) (bool, error) {
	file, err := d.Open(name)
	if err != nil {
		return false, err
	}
	defer func() { _ = file.Close() }()                               // it was not written
	if busy, err := file.Writer(); !errors.Is(err, disk.ErrNoLease) { // Windows can ask with a share mode
		return busy, err
	}
	switch granted, err := file.LeaseForWriting(); {
	case err != nil:
		return false, err
	case granted:
		v.grantsLeases = true
		return false, nil
	case v.grantsLeases:
		return true, nil
	}
	return false, disk.ErrNoLease
}

// checkOnSMB is checkSettled for a file whose metadata may not show its writer. The file first rests unopened, because an
// open handle obstructs a PC that shares nothing, and a lease misses the programs on the server itself.
func (ck *checker) checkOnSMB(file *File, on *volume, now time.Time) (why Reason, after time.Duration) {
	if left := file.remaining(ck.cfg.SettleUnseen, now); left > 0 {
		file.wasOpen = false // the close has changed the time, so this is the rest that follows it
		return Resting, left
	}
	if ck.opens.state(file.Name) == writing {
		return ck.backoff(file, HasWriter)
	}
	isOpen, err := on.isOpen(ck.dir, file.Name)
	if errors.Is(err, disk.ErrNoLease) {
		after, err = ck.checkContent(file)
	}
	switch {
	case isOpen || errors.Is(err, spool.ErrInUse):
		file.wasOpen = true
		return InUse, ck.reopenPause(inUsePause)
	case err != nil:
		return Unreadable(err), 0
	case after > 0:
		return Unconfirmed, after
	case file.wasOpen: // its program may open it again
		file.wasOpen = false
		file.restart(now)
		return Resting, ck.cfg.SettleUnseen
	}
	return Reason{}, 0
}

// IsOpenOnSMB reports whether a lease shows that a client has a file open. This process must have closed the file. It must
// not be called during Find.
func (f *Finder) IsOpenOnSMB(name string, st disk.Stat) bool {
	on := f.checker.volumeOf(name, st)
	if !on.grantsLeases {
		return false
	}
	isOpen, err := on.isOpen(f.dir, name)
	return isOpen || errors.Is(err, spool.ErrInUse)
}

// readAhead gives the listed files of an ordered directory their first read while the first file awaits its second.
// Otherwise each file would hold the line for SettleUnseen. It reports whether files remain.
func (f *Finder) readAhead(r *findState) (more bool) {
	p := f.order.pass
	if p == nil || !p.hasFiles() {
		return false
	}
	for _, listed := range p.files[:min(len(p.files), f.cfg.Bounds.Observe)] {
		file := p.readAhead[listed.name]
		if file == nil {
			st, _ := f.dir.Stat(listed.name) // the file's own turn reports any error
			file = &File{Name: listed.name, Stat: st, since: time.Now()}
			if routed := r.admit(*file); len(routed.To) > 0 {
				file.content = &contentCheck{}
			}
			p.readAhead[listed.name] = file
			r.checksLeft--
		}
		for file.content != nil && file.content.previous == nil && !r.done() {
			if _, err := f.checker.checkContent(file); err != nil {
				file.content = nil
			}
		}
		if r.done() {
			return true
		}
	}
	return false
}

// contentCheck compares consecutive reads of a whole file.
type contentCheck struct {
	hash     maphash.Hash // of the current read
	offset   int64
	previous *uint64 // nil during the first read
}

// checkContent continues to read a file, and returns the time until the next step. It returns 0 when two reads that are
// SettleUnseen apart have found the same content.
func (ck *checker) checkContent(file *File) (after time.Duration, err error) {
	opened, err := ck.dir.Open(file.Name)
	if err != nil {
		return 0, err
	}
	defer func() { _ = opened.Close() }() // it was only read
	if file.content == nil {
		file.content = &contentCheck{}
	}
	c := file.content
	buffer := make([]byte, min(file.Stat.Size+1, 1<<20)) // without a lease, each read is a round trip
	n, err := io.CopyBuffer(&c.hash, io.NewSectionReader(opened, c.offset, contentStep), buffer)
	c.offset += n
	ck.contentBytes += n
	if err != nil {
		return 0, err
	}
	if n == contentStep {
		file.checks = 0 // a file that makes progress keeps its place in a full observedSet
		return time.Nanosecond, nil
	}
	sum := c.hash.Sum64()
	previous := c.previous
	c.hash.Reset()
	c.offset = 0
	c.previous = &sum
	if previous == nil || *previous != sum {
		file.since = time.Now()
		file.wasOpen = false
		return ck.cfg.SettleUnseen, nil
	}
	ck.reportFallback("content", fmt.Sprintf("the SMB share grants no leases: each file is read twice, %v apart, to see that it has stopped changing", ck.cfg.SettleUnseen))
	return 0, nil
}
