package perm

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// Handover describes the entries at and below a path that pass from one user to another.
type Handover struct {
	Path      string // may be missing; no symbolic link below it is followed
	From, To  *userdb.User
	Group     bool            // From's group becomes To's group too, in the entries that From or root owns
	DirsOnly  bool            // skip files: a new owner would reset the time by which they are ordered or expire
	NoFollow  bool            // a symbolic link at Path is not followed either
	PlainOnly bool            // only directories, and regular files with one name: another name may be outside Path
	Keep      map[FileID]bool // files that keep their owner
}

// Apply changes the owner of the entries that belong to the previous user. Even after an error, it may return a
// function that undoes the change. That function also covers the files that have been created or replaced since.
func (h Handover) Apply() (undo func() error, _ error) {
	if !IsSupported {
		return nil, errors.ErrUnsupported
	}
	back := h
	back.From = h.To
	back.To = h.From
	back.Keep = map[FileID]bool{}
	err := h.walk(func(_ *os.File, info fs.FileInfo) error {
		if _, _, isTheirs := back.choose(info); isTheirs { // the entry belongs to the new user already
			id, _ := Identify(info)
			back.Keep[id] = true
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return func() error { return back.walk(back.chown) }, h.walk(h.chown)
}

// choose returns the user and group that an entry gets, and whether that is a change.
func (h Handover) choose(info fs.FileInfo) (uid, gid int, change bool) {
	oldUID, oldGID := IDs(info)
	uid = oldUID
	gid = oldGID
	if oldUID == h.From.UID {
		uid = h.To.UID
	}
	if h.Group && oldGID == h.From.GID && (oldUID == h.From.UID || oldUID == 0) {
		gid = h.To.GID
	}
	id, names := Identify(info)
	isPlainFile := info.Mode().IsRegular() && names == 1
	isExcluded := h.DirsOnly || (h.PlainOnly && !isPlainFile)
	isKept := h.Keep[id] || (isExcluded && !info.IsDir())
	return uid, gid, !isKept && (uid != oldUID || gid != oldGID)
}

func (h Handover) chown(f *os.File, info fs.FileInfo) error {
	if uid, gid, change := h.choose(info); change {
		if err := chownEntry(f, uid, gid); err != nil {
			return &fs.PathError{Op: "chown", Path: f.Name(), Err: err}
		}
	}
	return nil
}

// walk visits the path, if it exists, and everything below it.
func (h Handover) walk(visit func(*os.File, fs.FileInfo) error) error {
	flag := os.O_RDONLY | syscall.O_NONBLOCK
	if h.NoFollow {
		flag = openEntry
	}
	f, err := safepath.OpenFile(h.Path, flag, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return errors.Join(walkOpen(f, visit), f.Close())
}

func walkOpen(f *os.File, visit func(*os.File, fs.FileInfo) error) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := visit(f, info); err != nil {
		return err
	}
	if !info.IsDir() {
		return nil
	}
	dir, err := safepath.OpenIn(f, ".", os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	names, err := dir.Readdirnames(0)
	if err := errors.Join(err, dir.Close()); err != nil {
		return err
	}
	for _, name := range names {
		err := walkEntry(f, name, visit)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a consumer may have taken it
			return err
		}
	}
	return nil
}

// walkEntry is walkOpen for an entry of an open directory.
func walkEntry(dir *os.File, name string, visit func(*os.File, fs.FileInfo) error) error {
	entry, err := safepath.OpenIn(dir, name, openEntry, 0)
	if err != nil {
		return err
	}
	return errors.Join(walkOpen(entry, visit), entry.Close())
}

// ChownDir changes the owner of one directory from the user id "from" to "to", and keeps its group. If the directory
// has another owner, the error wraps [safepath.ErrReplaced].
func ChownDir(path string, from, to int) error {
	return WithDir(path, func(dir *os.File) error {
		if info, err := dir.Stat(); err != nil || Owner(info).UID != from {
			return cmp.Or[error](err, &fs.PathError{Op: "chown", Path: path, Err: safepath.ErrReplaced})
		}
		return dir.Chown(to, -1)
	})
}
