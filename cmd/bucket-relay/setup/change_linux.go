package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// lockDir keeps other commands from changing the configuration in a directory.
func lockDir(path string) (unlock func(), err error) {
	dir, err := safepath.OpenDir(path)
	if err != nil {
		return nil, err
	}
	unlock = func() { _ = dir.Close() } // only read
	// NFS cannot lock a directory. The comparison of the file's content still applies there.
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		unlock()
		return nil, errors.New("another command is changing the configuration, so this command must be repeated")
	}
	return unlock, nil
}

// checkReplaceable returns an error if the caller can neither create a path nor replace it and keep its owner.
func checkReplaceable(path string) error {
	dir := nearestExisting(filepath.Dir(path))
	if err := unix.Access(dir, unix.R_OK|unix.W_OK|unix.X_OK); err != nil {
		return fmt.Errorf("directory %s: %w", dir, err)
	}
	if caller := os.Geteuid(); caller != 0 && exists(path) && OwnerOf(path).UID != caller {
		return fmt.Errorf("it belongs to another user: %w", fs.ErrPermission)
	}
	return nil
}

// replaceContent atomically replaces a file, and keeps its owner, group, mode and ACL.
func replaceContent(path, text string) error {
	old, err := safepath.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = old.Close() }() // only read
	info, err := old.Stat()
	if err != nil {
		return err
	}
	access, _ := readACL(old, accessACL) // the file system may have no ACLs
	stat := info.Sys().(*syscall.Stat_t)
	if err := safepath.ReplaceFile(path, []byte(text), info.Mode().Perm(), int(stat.Uid), int(stat.Gid)); err != nil || len(access) == 0 {
		return err
	}
	f, err := safepath.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return errors.Join(access.write(f, accessACL), f.Close())
}

// inode identifies a file.
type inode struct{ device, number uint64 }

// handOver changes the owner of the entries that belong to the previous user, and records how to undo that.
// The undo also covers the files that have been created or replaced in the meantime.
func (in *installer) handOver(h handover) error {
	back := h
	back.from, back.to = h.to, h.from
	linked, err := in.shareLinked(h)
	if err != nil {
		return err
	}
	theirs := map[inode]bool{} // the entries that belong to the new user already
	if err := h.chownTree(func(st *unix.Stat_t) ([2]int, bool) {
		if _, isTheirs := back.choose(st); isTheirs {
			theirs[inode{st.Dev, st.Ino}] = true
		}
		return [2]int{}, false
	}); err != nil {
		return err
	}
	in.undo = append(in.undo, func() error {
		return h.chownTree(func(st *unix.Stat_t) ([2]int, bool) {
			ids, change := back.choose(st)
			return ids, change && !theirs[inode{st.Dev, st.Ino}]
		})
	})
	return h.chownTree(func(st *unix.Stat_t) ([2]int, bool) {
		ids, change := h.choose(st)
		return ids, change && !linked[inode{st.Dev, st.Ino}]
	})
}

// shareLinked finds a person's queued files that also have a name elsewhere, and lets the new user read them.
// A change of owner would take the original from that person.
func (in *installer) shareLinked(h handover) (linked map[inode]bool, _ error) {
	linked = map[inode]bool{}
	if !h.hasQueues || h.from.Name == ServiceUser {
		return linked, nil
	}
	names := map[inode][]string{}
	err := walkVisible(h.path, true, func(name string, isDir bool) error {
		var st unix.Stat_t
		if !isDir && filepath.Dir(name) != "." && unix.Lstat(filepath.Join(h.path, name), &st) == nil && st.Nlink > 1 && int(st.Uid) == h.from.UID {
			id := inode{st.Dev, st.Ino}
			names[id] = append(names[id], filepath.Join(filepath.Base(h.path), name))
			linked[id] = len(names[id]) < int(st.Nlink)
		}
		return nil
	})
	for id, isLinked := range linked {
		if isLinked && err == nil {
			err = withDir(filepath.Dir(h.path), func(dir *os.File) error {
				return in.permit(dir, names[id][0], []*Owner{h.from, h.to}, mayRead, "may read this file")
			})
		}
	}
	return linked, err
}

// choose is the ownerChoice of a handover.
func (h handover) choose(st *unix.Stat_t) (ids [2]int, change bool) {
	old := [2]int{int(st.Uid), int(st.Gid)}
	if ids = old; old[0] == h.from.UID {
		ids[0] = h.to.UID
	}
	if h.group && old[1] == h.from.GID && (old[0] == h.from.UID || old[0] == 0) {
		ids[1] = h.to.GID
	}
	return ids, ids != old && (!h.dirsOnly || st.Mode&unix.S_IFMT == unix.S_IFDIR)
}

// ownerChoice returns the user and group that an entry gets, or false to leave the entry unchanged.
type ownerChoice func(*unix.Stat_t) (ids [2]int, change bool)

// chownTree visits the path, if it exists, and everything below it. It follows no symbolic link below the path.
func (h handover) chownTree(choose ownerChoice) error {
	flag := os.O_RDONLY | unix.O_NONBLOCK
	if h.noFollow {
		flag = unix.O_PATH | unix.O_NOFOLLOW
	}
	f, err := safepath.OpenFile(h.path, flag, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return errors.Join(chownOpen(f, choose), f.Close())
}

func chownOpen(f *os.File, choose ownerChoice) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return &fs.PathError{Op: "stat", Path: f.Name(), Err: err}
	}
	if ids, change := choose(&st); change {
		if err := unix.Fchownat(int(f.Fd()), "", ids[0], ids[1], unix.AT_EMPTY_PATH); err != nil {
			return &fs.PathError{Op: "chown", Path: f.Name(), Err: err}
		}
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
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
		entry, err := safepath.OpenIn(f, name, unix.O_PATH|unix.O_NOFOLLOW, 0)
		if err == nil {
			err = errors.Join(chownOpen(entry, choose), entry.Close())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a consumer may have taken it
			return err
		}
	}
	return nil
}
