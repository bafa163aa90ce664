package perm

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// Edit is a change of one file's ACL. It is zero if nothing has changed.
type Edit struct {
	Path   string
	Gained []*userdb.User // the users who have new rights
	Undo   func() error
}

// Permit gives users rights to a file or directory below dir, unless they have them. No other user gains a right. It
// does nothing if the entry is missing or behind a symbolic link.
func Permit(dir *os.File, name string, users []*userdb.User, r Rights) (Edit, error) {
	return edit(dir, name, Access, func(a, _ ACL, info fs.FileInfo) (_ ACL, gained []*userdb.User) {
		uid, gid := IDs(info)
		isOwner := func(u *userdb.User) bool { return u.UID == uid }
		if _, names := Identify(info); !info.IsDir() && names > 1 && !slices.ContainsFunc(users, isOwner) {
			return a, nil // a hard link may lead to a third user's private file
		}
		for _, u := range users {
			if has := a.RightsOf(u, uint32(gid)); u.UID != uid && has&r != r {
				a = a.with(u.UID, has|r)
				gained = append(gained, u)
			}
		}
		return a, gained
	})
}

// Inherit is like Permit with all rights for the entries that will be created in a directory.
//
// A default ACL replaces the umask of every writer, so a new one gives nothing to other users. The
// group keeps its rights only where the administrator chooses it: with the setgid bit, or with keepGroup.
func Inherit(dir *os.File, name string, users []*userdb.User, keepGroup bool) (Edit, error) {
	return edit(dir, name, Default, func(a, access ACL, info fs.FileInfo) (_ ACL, gained []*userdb.User) {
		if len(a) == 0 {
			a = ACL{OwningUser: All, OwningGroup: 0, Others: 0}
			if keepGroup || info.Mode()&fs.ModeSetgid != 0 {
				a[OwningGroup] = access.effective(OwningGroup)
			}
		}
		for _, u := range users {
			if a.effective(Subject{TagUser, uint32(u.UID)}) != All {
				a = a.with(u.UID, All)
				gained = append(gained, u)
			}
		}
		return a, gained
	})
}

// Withdraw reverses [Permit] and [Inherit] for one ACL: it reduces a user's entry to the rights in keep, and removes an
// entry that is then empty. It leaves an entry that restricts the user, so that no user gains a right.
func Withdraw(dir *os.File, name string, kind Kind, user *userdb.User, keep Rights) (Edit, error) {
	return edit(dir, name, kind, func(a, _ ACL, info fs.FileInfo) (ACL, []*userdb.User) {
		entry := Subject{TagUser, uint32(user.UID)}
		if _, isNamed := a[entry]; !isNamed {
			return a, nil
		}
		_, gid := IDs(info)
		changed := a.without(user.UID)
		if a[entry]&keep != 0 || changed.RightsOf(user, uint32(gid))&^a.effective(entry) != 0 {
			changed = maps.Clone(a)
			changed[entry] &= keep
		}
		return changed, nil
	})
}

// Erase removes the entry of a deleted user, even if it is a restriction.
func Erase(dir *os.File, name string, kind Kind, user *userdb.User) (Edit, error) {
	return edit(dir, name, kind, func(a, _ ACL, _ fs.FileInfo) (ACL, []*userdb.User) {
		if _, isNamed := a[Subject{TagUser, uint32(user.UID)}]; isNamed {
			a = a.without(user.UID)
		}
		return a, nil
	})
}

// edit replaces one ACL of an entry with the result of change, which also gets the access ACL.
func edit(dir *os.File, name string, kind Kind, change func(old, access ACL, _ fs.FileInfo) (ACL, []*userdb.User)) (done Edit, _ error) {
	err := withEntry(dir, name, func(f *os.File, info fs.FileInfo) error {
		access, err := ReadAccess(f, info.Mode())
		if err != nil {
			return err
		}
		old := access
		if kind == Default {
			old, err = ReadACL(f, Default)
			if err != nil {
				return err
			}
		}
		changed, gained := change(old, access, info)
		if maps.Equal(changed, old) {
			return nil
		}
		if err := changed.write(f, kind); err != nil {
			return err
		}
		restore := func(f *os.File, now fs.FileInfo) error {
			if !os.SameFile(info, now) {
				return nil
			}
			return old.write(f, kind)
		}
		done = Edit{
			Path:   filepath.Join(dir.Name(), name),
			Gained: gained,
			Undo: func() error {
				return WithDir(dir.Name(), func(reopened *os.File) error { return withEntry(reopened, name, restore) })
			},
		}
		return nil
	})
	return done, err
}

// WithDir opens a directory whose path another user may control.
func WithDir(path string, use func(*os.File) error) error {
	dir, err := safepath.OpenDir(path)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // only read
	return use(dir)
}

// WithFile is like WithDir for any kind of file. A FIFO does not block.
func WithFile(path string, use func(*os.File, fs.FileInfo) error) error {
	f, err := safepath.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // no content was written
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return use(f, info)
}

// withEntry opens a file or directory below dir. It does nothing if the entry is missing or behind a symbolic link.
func withEntry(dir *os.File, name string, use func(*os.File, fs.FileInfo) error) error {
	f, err := safepath.OpenBelow(dir, name, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ELOOP) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // no content was written
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if !info.IsDir() && !info.Mode().IsRegular() {
		return nil
	}
	return use(f, info)
}
