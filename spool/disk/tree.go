package disk

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Tree is a directory with its subdirectories. Its methods accept a slash-separated path where Dir
// accepts a name. Each directory is opened from its parent without following symbolic links, so a
// path cannot escape the tree, even if directories change concurrently. If a parent in the path is
// not a directory, the error is spool.ErrUnsafe.
//
// As the target of another directory's Rename, RenameNew or Link, a Tree accepts only single names.
// Use Put for paths.
type Tree struct {
	Dir // the root
	// Group is the group of directories that the Tree creates. If negative, the parent's group is
	// used.
	Group int
	// Writer distinguishes the processes that create directories in one tree. It ends the temporary name of a new
	// directory, so the same Writer reuses the leftover of a crash.
	Writer string
	// IgnoresCase says that [IgnoresCase] holds for the root. [Tree.ListedPath] needs it unless [HasWindowsNames] applies.
	IgnoresCase bool

	mkdirMu sync.Mutex // held while a directory is created
	held    heldTrail

	mu      sync.Mutex
	changes int            // counts changes; guarded by mu, like changed
	changed map[string]int // subdirectories with unsynced entries → their latest change
}

// NewTree returns the tree rooted at an open directory. Closing the tree closes the directory.
func NewTree(top Dir) *Tree { return &Tree{Dir: top, Group: -1, changed: map[string]int{}} }

// Unwrap returns the root directory.
func (t *Tree) Unwrap() Dir { return t.Dir }

// maxPutAttempts limits the attempts of Put when another process keeps removing the parent
// directories that Put has just created and that are still empty.
const maxPutAttempts = 8

// Put moves the entry called name out of the directory "from" to the given path in the tree, and
// creates missing parent directories. If the path exists, Put replaces it when replace is set and
// returns fs.ErrExist otherwise.
func (t *Tree) Put(from Dir, name, path string, replace bool) error {
	move := from.RenameNew
	if replace {
		move = from.Rename
	}
	for try := 1; ; try++ {
		err := t.withParent(path, true, func(d Dir, as string) error { return move(name, d, as) })
		if !errors.Is(err, fs.ErrNotExist) || try == maxPutAttempts {
			return err
		}
		if _, statErr := from.Stat(name); statErr != nil {
			return err
		}
	}
}

// MarkUnsynced marks the parent directories of path for the next Sync, because an earlier process may have
// left unsynced changes in them.
func (t *Tree) MarkUnsynced(path string) {
	for i, c := range path {
		if c == '/' {
			t.markChanged(path[:i])
		}
	}
}

// Sync syncs the root and all subdirectories that changed before the call. It syncs parents first,
// because losing a directory also loses its content.
func (t *Tree) Sync() error {
	t.mu.Lock()
	changed := maps.Clone(t.changed)
	t.mu.Unlock()
	if err := t.Dir.Sync(); err != nil || len(changed) == 0 {
		return err
	}
	byDepth := map[int][]string{}
	for _, dir := range slices.Sorted(maps.Keys(changed)) {
		depth := strings.Count(dir, "/")
		byDepth[depth] = append(byDepth[depth], dir)
	}
	defer t.Hold()()
	for _, depth := range slices.Sorted(maps.Keys(byDepth)) {
		if err := t.syncDirs(byDepth[depth]); err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.changed, func(dir string, last int) bool { return changed[dir] == last })
	return nil
}

// dirsPerSyncer and maxSyncers decide how many goroutines sync directories. Concurrent syncs share the flushes of the disk's
// cache, and each occupies a thread.
const (
	dirsPerSyncer = 4
	maxSyncers    = 16
)

// syncDirs syncs subdirectories in any order.
func (t *Tree) syncDirs(dirs []string) error {
	var syncers errgroup.Group
	for share := range slices.Chunk(dirs, max(dirsPerSyncer, len(dirs)/maxSyncers+1)) {
		syncers.Go(func() error {
			for _, dir := range share {
				err := t.withParent(dir+"/.", false, func(d Dir, _ string) error { return d.Sync() })
				if err != nil && !isChangedByOthers(err) {
					return err
				}
			}
			return nil
		})
	}
	return syncers.Wait()
}

// isChangedByOthers reports whether err means that another process has removed or replaced a directory, or
// revoked access to it.
func isChangedByOthers(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, spool.ErrUnsafe) || errors.Is(err, fs.ErrPermission)
}

// withParent calls the function "do" with the open parent directory of path and the last component
// of path. If create is set, it first creates missing parent directories.
func (t *Tree) withParent(path string, create bool, do func(d Dir, name string) error) error {
	dir, name, isNested := strings.CutLast(path, "/")
	if !isNested {
		return do(t.Dir, path)
	}
	if !fs.ValidPath(dir) || dir == "." || name == "" || name == ".." {
		return &fs.PathError{Op: "open", Path: path, Err: fs.ErrInvalid}
	}
	steps, d, err := t.follow(t.held.take(), dir, create)
	defer t.held.put(steps)
	if err != nil {
		return err
	}
	if err = do(d, name); err == nil && create {
		t.markChanged(dir)
	}
	return err
}

func (t *Tree) markChanged(dir string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.changes++
	t.changed[dir] = t.changes
}

// OpenDir opens a subdirectory by its path.
func (t *Tree) OpenDir(path string) (d Dir, err error) {
	err = t.withParent(path, false, func(in Dir, name string) (err error) { d, err = in.Sub(name, false); return err })
	return d, err
}

// EnsureDir is like OpenDir, and creates missing directories with the permissions of their parents.
func (t *Tree) EnsureDir(path string) (Dir, error) {
	steps, d, err := t.follow(nil, path, true)
	if err == nil {
		steps = steps[:len(steps)-1] // the caller closes d
	}
	steps.cut(0)
	return d, err
}

// follow opens a subdirectory, and creates missing directories if create is set. It reuses the steps of an earlier path
// that still apply. The returned trail owns the directory, and is also valid after an error.
func (t *Tree) follow(steps trail, path string, create bool) (trail, Dir, error) {
	at := t.Dir
	var depth, done int
	for name := range strings.SplitSeq(path, "/") {
		if depth == len(steps) || !steps[depth].leadsTo(at, name) {
			steps = steps.cut(depth)
			next, err := at.Sub(name, false)
			if create && errors.Is(err, fs.ErrNotExist) {
				next, err = t.mkdir(at, name)
				if err == nil && depth > 0 {
					t.markChanged(path[:done-1])
				}
			}
			if err != nil {
				return steps, nil, err
			}
			steps = append(steps, trailStep{name: name, dir: next})
		}
		at = steps[depth].dir
		depth++
		done += len(name) + 1
	}
	return steps, at, nil
}

// mkdir creates a directory with the permissions of its parent, so that a reader of the parent can
// also remove files from it. The directory gets its final name only after the permissions are set.
func (t *Tree) mkdir(parent Dir, name string) (Dir, error) {
	fresh := NewPrefix + "dir" + t.Writer
	t.mkdirMu.Lock()
	defer t.mkdirMu.Unlock()
	st, err := parent.Self()
	if err != nil {
		return nil, err
	}
	// A chmod drops the inherited setgid bit if the process is not in the group, or may not set that bit.
	inherited := st.Mode&fs.ModeSetgid != 0 && (t.Group < 0 || t.Group == int(st.GID)) && mkdirUnmasked(parent, fresh, st.Mode)
	d, err := parent.Sub(fresh, true)
	if err != nil {
		return nil, err
	}
	if !inherited {
		t.inheritPermissions(d, st)
	}
	err = parent.RenameNew(fresh, parent, name)
	if LacksRenameNew(err) {
		// NFS and FUSE may not support RenameNew. A plain rename is safe here, because it can
		// replace only an empty directory.
		err = parent.Rename(fresh, parent, name)
	}
	if err := errors.Join(err, d.Close()); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if err != nil {
		_ = parent.RemoveSub(fresh) // another process has created it
	}
	return parent.Sub(name, false)
}

// inheritPermissions gives a new directory the mode and group of its parent, as far as the system allows. A
// systemd service may be forbidden to set the setgid bit, only a member of a group may assign that
// group, and some file systems have no modes.
func (t *Tree) inheritPermissions(d Dir, parent Stat) {
	group := t.Group
	plain := parent.Mode &^ fs.ModeSetgid
	if group < 0 {
		group = int(parent.GID)
	}
	if d.SetOwner(parent.Mode, group) != nil && d.SetOwner(plain, group) != nil {
		_ = d.SetOwner(plain, -1)
	}
}

// Open is like Dir.Open but accepts a path.
func (t *Tree) Open(path string) (f File, err error) {
	err = t.withParent(path, false, func(d Dir, name string) (err error) { f, err = d.Open(name); return err })
	return f, err
}

// Create is like Dir.Create but accepts a path, and creates missing parent directories.
func (t *Tree) Create(path string, mode fs.FileMode) (f File, err error) {
	err = t.withParent(path, true, func(d Dir, name string) (err error) { f, err = d.Create(name, mode); return err })
	return f, err
}

// Stat is like Dir.Stat but accepts a path.
func (t *Tree) Stat(path string) (st Stat, err error) {
	err = t.withParent(path, false, func(d Dir, name string) (err error) { st, err = d.Stat(name); return err })
	return st, err
}

// Rename is like Dir.Rename but accepts a path as the source.
func (t *Tree) Rename(path string, to Dir, newName string) error {
	return t.withParent(path, false, func(d Dir, name string) error {
		return createIn(to, newName, func(to Dir, stored string) error { return d.Rename(name, to, stored) })
	})
}

// RenameNew is like Dir.RenameNew but accepts a path as the source.
func (t *Tree) RenameNew(path string, to Dir, newName string) error {
	return t.withParent(path, false, func(d Dir, name string) error {
		return createIn(to, newName, func(to Dir, stored string) error { return d.RenameNew(name, to, stored) })
	})
}

// RemoveDir is like Dir.RemoveSub but accepts a path.
func (t *Tree) RemoveDir(path string) error {
	return t.withParent(path, false, func(d Dir, name string) error { return d.RemoveSub(name) })
}

// Remove is like Dir.Remove but accepts a path.
func (t *Tree) Remove(path string) error {
	return t.withParent(path, false, func(d Dir, name string) error { return d.Remove(name) })
}

// Walk is a Lister that reads a directory recursively and returns paths as names. It skips files
// and directories whose names begin with a dot. A directory that is unreadable, the node's own or deeper than
// spool.MaxDepth is returned as an entry. Walk holds two open descriptors per level.
type Walk struct {
	Dirs int // number of directories entered so far
	// Skip, if not nil, reports whether a directory below is left out together with its contents.
	Skip func(path string) bool
	// Omitted, if not nil, is called for each hidden entry and each empty subdirectory.
	Omitted func(path string)
	// Fills, if not nil, makes the walk return the entries of a whole tree. Only reserved names then count as hidden. A
	// subdirectory for whose entries Fills is never true is returned like a file, with a slash at the end of its name.
	Fills  func(Entry) bool
	enter  func(path string) // called before a subdirectory is read
	levels []level           // from the top down
}

// level is a directory that is being read.
type level struct {
	dir        Dir
	list       Lister
	path       string   // prefix of its entries: "" or "sub/"
	subs       []string // subdirectories that are still to be read
	hasEntries bool
}

// Walk starts reading the tree. If enter is not nil, it is called with the path of each
// subdirectory before that directory is read.
func (t *Tree) Walk(enter func(path string)) (*Walk, error) {
	list, err := t.List()
	if err != nil {
		return nil, err
	}
	return &Walk{Dirs: 1, enter: enter, levels: []level{{dir: t.Dir, list: list}}}, nil
}

// Next returns up to n entries, and io.EOF at the end. It may return no entries and a nil error.
func (w *Walk) Next(n int) ([]Entry, error) {
	if len(w.levels) == 0 {
		return nil, io.EOF
	}
	l := &w.levels[len(w.levels)-1]
	if last := len(l.subs) - 1; last >= 0 {
		name := l.subs[last]
		l.subs = l.subs[:last]
		return w.descend(l.dir, name, l.path+name)
	}
	es, err := l.list.Next(n)
	if errors.Is(err, io.EOF) {
		return w.endLevel(l)
	}
	out := es[:0]
	for _, e := range es {
		l.hasEntries = l.hasEntries || w.Fills == nil || w.Fills(Entry{Name: l.path + e.Name, Type: e.Type})
		if w.isHidden(e.Name) {
			w.omit(l.path + e.Name)
			continue
		}
		if e.Type.IsDir() && len(w.levels) <= spool.MaxDepth {
			l.subs = append(l.subs, e.Name)
			continue
		}
		e.Name = l.path + e.Name
		out = append(out, e)
	}
	return out, err
}

func (w *Walk) isHidden(name string) bool {
	if w.Fills != nil {
		return spool.IsReserved(name)
	}
	return spool.IsHidden(name)
}

// endLevel leaves a directory that has been read completely.
func (w *Walk) endLevel(l *level) (empty []Entry, _ error) {
	switch {
	case l.hasEntries || l.path == "":
	case w.Fills != nil:
		empty = []Entry{{Name: l.path}}
	default:
		w.omit(strings.TrimSuffix(l.path, "/"))
	}
	return empty, w.ascend()
}

func (w *Walk) omit(path string) {
	if w.Omitted != nil {
		w.Omitted(path)
	}
}

// descend starts reading a subdirectory. It skips a directory that has been removed meanwhile.
func (w *Walk) descend(in Dir, name, path string) ([]Entry, error) {
	if w.Skip != nil && w.Skip(path) {
		return nil, nil
	}
	w.Dirs++
	d, err := in.Sub(name, false)
	if w.enter != nil && !IsOwn(err) {
		w.enter(path)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, spool.ErrUnsafe) {
		return nil, nil
	}
	if err != nil {
		return []Entry{{Name: path, Type: fs.ModeDir}}, nil
	}
	list, err := d.List()
	if err != nil {
		return []Entry{{Name: path, Type: fs.ModeDir}}, d.Close()
	}
	w.levels = append(w.levels, level{dir: d, list: list, path: path + "/"})
	return nil, nil
}

// ascend closes the current directory and returns to its parent.
func (w *Walk) ascend() error {
	last := len(w.levels) - 1
	l := w.levels[last]
	w.levels = w.levels[:last]
	if last == 0 { // the caller owns the root
		return errors.Join(l.list.Close(), io.EOF)
	}
	return errors.Join(l.list.Close(), l.dir.Close())
}

// Close ends the walk.
func (w *Walk) Close() error {
	var errs []error
	for len(w.levels) > 0 {
		if err := w.ascend(); !errors.Is(err, io.EOF) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
