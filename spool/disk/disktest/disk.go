//go:build unix

package disktest

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// ErrPowerCut is what every operation answers after CutPower.
var ErrPowerCut = errors.New("power is cut")

// Op is one change that the code under test wants to make on a Disk.
// Looking (stat, open for reading, list) is not counted, but for readlink.
type Op struct {
	N    int    // from 1 on, since the last reset
	Kind string // create write overwrite overwritten truncate sync dirsync syncall rename link symlink readlink remove mkdir rmdir times owner tag reserve
	Dir  string // path of the directory
	Name string // "" for dirsync and syncall
}

func (op Op) String() string {
	return fmt.Sprintf("%d: %s %s/%s", op.N, op.Kind, filepath.Base(op.Dir), op.Name)
}

// Disk puts a thin layer over real directories. It counts every change,
// fails the ones it is told to, and remembers what was not synced, so that a
// test can cut the power and look at what a disk would have kept:
//
//   - creates, renames, links of both kinds and removes whose directory was not synced since
//     are undone, newest first (a rename is kept when its target was synced);
//   - files that were made here lose the bytes written since their last sync.
//
// A sync of everything that fails takes with it all bytes that were not safe, of
// all files, whoever is writing them; each file's own sync reports that once.
//
// What happens beside it (bbolt, the test's own os calls) counts as durable.
//
// Use: make directories with MemDir, give Open to the config, run, CutPower (or FailAt with ErrPowerCut),
// close what uses the disk, Restore, open again with the same Disk. All methods are safe for concurrent use.
type Disk struct {
	t     testing.TB
	limbo string // removed files wait here until their removal is durable

	mu      sync.Mutex // held over every operation: one at a time, in one order
	fail    func(Op) error
	space   func(disk.Space) disk.Space // nil: as it is
	frozen  bool
	trace   []Op
	undo    []*undoStep           // not durable yet, oldest first
	inodes  map[uint64]*faultNode // files made here
	limboed int
	hidden  map[uint64]uint64 // names in limbo by inode, which Stat does not count
}

// faultNode is what the disk would know of a file.
type faultNode struct {
	size   int64 // bytes written
	synced int64 // bytes that are safe
	gone   bool  // a sync failed: the dirty bytes are gone, later syncs save nothing
	unseen bool  // it was a sync of everything, and the file's own sync has not said so yet
}

// undoStep takes back one change of a directory.
type undoStep struct {
	op     Op
	target string // syncing this directory makes the change durable
	back   func() // takes it back; a no-op when the file is not where the step left it
	done   func() // called when durable; may be nil
}

// New returns a layer that fails nothing yet. The directories that are
// opened through it must be on the file system of MemDir.
func New(t testing.TB) *Disk {
	t.Helper()
	return &Disk{t: t, limbo: MemDir(t), inodes: map[uint64]*faultNode{}, hidden: map[uint64]uint64{}}
}

// Open is disk.Open with the layer in between.
func (d *Disk) Open(path string) (disk.Dir, error) {
	in, err := disk.Open(path)
	if err != nil {
		return nil, err
	}
	return &faultDir{d: d, Dir: in}, nil
}

// FailWhen makes every change fail for which f returns an error. The change is
// then not made, but for a write without space, which writes half.
// ErrPowerCut cuts the power before the change.
func (d *Disk) FailWhen(f func(Op) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fail = f
}

// FailAt fails the n-th change from now on with err, and more after it.
func (d *Disk) FailAt(n int, err error, more ...int) {
	last := n
	for _, m := range more {
		last += m
	}
	d.Reset()
	d.FailWhen(func(op Op) error {
		if op.N >= n && op.N <= last {
			return err
		}
		return nil
	})
}

// Step counts a change that is made beside the layer, such as a database
// commit, and says whether it may happen.
func (d *Disk) Step(kind, what string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, err := d.stepLocked(kind, "", what)
	return err
}

// SetSpace lets f change what Space reports.
func (d *Disk) SetSpace(f func(disk.Space) disk.Space) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.space = f
}

// Reset forgets the trace, so that counting starts at 1 again.
func (d *Disk) Reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.trace = nil
}

// Ops returns the changes since the last reset, failed ones included.
func (d *Disk) Ops() []Op {
	d.mu.Lock()
	defer d.mu.Unlock()
	return append([]Op(nil), d.trace...)
}

// CutPower makes everything fail from now on.
func (d *Disk) CutPower() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.frozen = true
}

// Revive lets operations through again after CutPower, with everything as it
// was: what a kill -9 leaves. What was not synced still isn't.
func (d *Disk) Revive() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fail, d.frozen, d.trace = nil, false, nil
}

// Restore brings the directories to the state that a disk would have after the
// cut, and lets operations through again. With rng nil nothing unsynced
// survives; else a random part does: the oldest changes and some of the bytes.
// Whatever used the disk must be closed.
func (d *Disk) Restore(rng *rand.Rand, roots ...string) {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	keep := 0
	if rng != nil {
		keep = rng.IntN(len(d.undo) + 1)
	}
	for i := len(d.undo) - 1; i >= keep; i-- {
		d.undo[i].back()
	}
	finish(d.undo[:keep])
	for _, root := range roots {
		d.dropUnsynced(rng, root)
	}
	d.undo, d.fail, d.frozen, d.trace = nil, nil, false, nil
	d.inodes = map[uint64]*faultNode{}
}

// dropUnsynced cuts the files below root down to what was synced.
func (d *Disk) dropUnsynced(rng *rand.Rand, root string) {
	err := filepath.WalkDir(root, func(path string, de fs.DirEntry, err error) error {
		if err != nil || !de.Type().IsRegular() {
			return err
		}
		fi, err := os.Lstat(path)
		if err != nil {
			return err
		}
		node := d.inodes[inodeOf(fi)]
		if node == nil || node.synced >= fi.Size() {
			return nil
		}
		size := node.synced
		if rng != nil && !node.gone {
			size += rng.Int64N(fi.Size() - node.synced + 1)
		}
		return os.Truncate(path, size)
	})
	if err != nil {
		d.t.Errorf("restore %s: %v", root, err)
	}
}

// stepLocked counts a change and says whether it may happen.
func (d *Disk) stepLocked(kind, dir, name string) (Op, error) {
	op := Op{N: len(d.trace) + 1, Kind: kind, Dir: dir, Name: name}
	if d.frozen {
		return op, &fs.PathError{Op: kind, Path: filepath.Join(dir, name), Err: ErrPowerCut}
	}
	d.trace = append(d.trace, op)
	if d.fail == nil {
		return op, nil
	}
	err := d.fail(op)
	if errors.Is(err, ErrPowerCut) {
		d.frozen = true
	}
	if err != nil {
		err = &fs.PathError{Op: kind, Path: filepath.Join(dir, name), Err: err}
	}
	return op, err
}

// lookLocked guards operations that change nothing.
func (d *Disk) lookLocked() error {
	if d.frozen {
		return ErrPowerCut
	}
	return nil
}

// hideLocked moves what is at path into limbo; "" when nothing is there.
func (d *Disk) hideLocked(path string) string {
	d.limboed++
	to := filepath.Join(d.limbo, fmt.Sprint(d.limboed))
	err := os.Rename(path, to)
	if errors.Is(err, syscall.EXDEV) {
		d.t.Errorf("%s is on another file system than MemDir: the cut would undo nothing", path)
	}
	if err != nil {
		return ""
	}
	return to
}

// durableLocked forgets the undo steps that a sync of the directory saves.
func (d *Disk) durableLocked(dir string) {
	left := d.undo[:0]
	for _, s := range d.undo {
		if s.target != dir {
			left = append(left, s)
			continue
		}
		if s.done != nil {
			s.done()
		}
	}
	d.undo = left
}

func (d *Disk) rememberLocked(op Op, target string, back, done func()) {
	d.undo = append(d.undo, &undoStep{op: op, target: target, back: back, done: done})
}

// linkedLocked remembers a name that is new in a directory: a cut takes it away
// again, and leaves other names of the same file alone.
func (d *Disk) linkedLocked(op Op, dir, name string) {
	path := filepath.Join(dir, name)
	ino := inodeAt(path)
	d.rememberLocked(op, dir, func() {
		if inodeAt(path) == ino {
			_ = os.Remove(path)
		}
	}, nil)
}

// dropLocked removes a name from limbo.
func (d *Disk) dropLocked(path string, ino uint64) {
	if os.Remove(path) == nil {
		d.hidden[ino]--
	}
}

// seenLocked leaves out of a look at a file its names in limbo.
func (d *Disk) seenLocked(st disk.Stat) disk.Stat {
	st.Links -= min(st.Links, d.hidden[st.Ino])
	return st
}

// finish ends steps that have become durable.
func finish(steps []*undoStep) {
	for _, s := range steps {
		if s.done != nil {
			s.done()
		}
	}
}

// moveBack renames to back to from if it is still the file with that inode.
func moveBack(to, from string, ino uint64) bool {
	fi, err := os.Lstat(to)
	if err != nil || inodeOf(fi) != ino {
		return false
	}
	if _, err := os.Lstat(from); err == nil {
		return false
	}
	return os.Rename(to, from) == nil
}

// inodeOf numbers a file; 0 where the system has no numbers.
func inodeOf(fi fs.FileInfo) uint64 {
	if st, ok := fi.Sys().(*syscall.Stat_t); ok {
		return st.Ino
	}
	return 0
}

func inodeAt(path string) uint64 {
	fi, err := os.Lstat(path)
	if err != nil {
		return 0
	}
	return inodeOf(fi)
}
