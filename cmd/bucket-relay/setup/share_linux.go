package setup

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// stageDir is where an inbox creates its files. They inherit their ACL there, and keep it when they are published.
const stageDir = ".relay/stage"

// ownerOf returns the user that owns a file.
func ownerOf(info fs.FileInfo) *Owner { return ownerByID(int(info.Sys().(*syscall.Stat_t).Uid)) }

// share lets a user and the owner of a directory use the directory and each other's files in it.
func (in *installer) share(s sharing) error {
	return withDir(s.dir, func(dir *os.File) error { return in.shareOpen(dir, s) })
}

func (in *installer) shareOpen(dir *os.File, s sharing) error {
	info, err := dir.Stat()
	if err != nil {
		return err
	}
	users := []*Owner{s.user}
	if owner := ownerOf(info); owner.UID == s.user.UID {
		return in.shareWithOwner(dir, s)
	} else if owner.UID != 0 {
		users = append(users, owner)
	}
	pass := func(parent *os.File) error {
		return in.permit(parent, ".", users[:1], maySearch, "may pass through this directory")
	}
	for path := s.dir; path != filepath.Dir(path); path = filepath.Dir(path) {
		if err := withDir(filepath.Dir(path), pass); err != nil {
			return err
		}
	}
	if err := in.permit(dir, ".", users, mayAll, "may list, add and remove files"); err != nil {
		return err
	}
	if err := in.inherit(dir, ".", users, s.isInbox); err != nil {
		return err
	}
	if err := in.inherit(dir, stageDir, users, true); err != nil {
		return err
	}
	if err := errors.Join(in.shareQueues(dir, s), in.shareFetchers(dir, s, users)); err != nil {
		return err
	}
	return walkVisible(s.dir, s.subdirectories, func(name string, isDir bool) error {
		switch {
		case isDir && s.subdirectories:
			if err := in.permit(dir, name, users, mayAll, "may list, add and remove files"); err != nil {
				return err
			}
			return in.inherit(dir, name, users, s.isInbox)
		case !isDir && s.files:
			return in.permit(dir, name, users, mayRead, "may read this file")
		}
		return nil
	})
}

// shareWithOwner lets the owner of a directory use the existing entries that other users have put there.
func (in *installer) shareWithOwner(dir *os.File, s sharing) error {
	if !s.files || s.user.UID == 0 {
		return nil
	}
	return walkVisible(s.dir, s.subdirectories, func(name string, isDir bool) error {
		switch {
		case !isDir:
			return in.permit(dir, name, []*Owner{s.user}, mayRead, "may read this file")
		case s.subdirectories:
			return in.permit(dir, name, []*Owner{s.user}, mayAll, "may list, add and remove files")
		}
		return nil
	})
}

// shareQueues lets the user list an outbox's queues and dead letters, as it could if the node had started after the
// grant. `fetch --delete` needs that to see which files are delivered.
func (in *installer) shareQueues(dir *os.File, s sharing) error {
	const relay = ".relay"
	if queues := filepath.Join(s.dir, relay, "queues"); !exists(queues) || OwnerOf(queues).UID == s.user.UID {
		return nil
	}
	defer in.summarize(len(in.result.Grants), filepath.Join(s.dir, relay), "may list the queued files")
	user := []*Owner{s.user}
	list := func(name string) error { return in.permit(dir, name, user, mayRead|maySearch, "") }
	errs := []error{list(relay)}
	for _, name := range []string{relay + "/queues", relay + "/dead", relay + "/shared"} {
		// The node creates its entries without write permission for the group class, which masks the inherited entry.
		errs = append(errs, list(name), in.inherit(dir, name, user, true), walkVisible(filepath.Join(s.dir, name), false, func(entry string, isDir bool) error {
			if !isDir {
				return nil
			}
			return list(filepath.Join(name, entry))
		}))
	}
	return errors.Join(errs...)
}

// shareFetchers lets users run `fetch` in an outbox in which another user has run it, and read its status.
func (in *installer) shareFetchers(dir *os.File, s sharing, users []*Owner) error {
	const fetch = ".fetch"
	defer in.summarize(len(in.result.Grants), filepath.Join(s.dir, fetch), "may use the records of `fetch`")
	share := func(entry string, isDir bool) error {
		name := filepath.Join(fetch, entry)
		if !isDir {
			return in.permit(dir, name, users, mayRead|mayWrite, "")
		}
		return errors.Join(in.permit(dir, name, users, mayAll, ""), in.inherit(dir, name, users, true))
	}
	if info, err := os.Lstat(filepath.Join(s.dir, fetch)); err != nil || !info.IsDir() {
		return nil
	}
	return errors.Join(share(".", true), walkVisible(filepath.Join(s.dir, fetch), true, share))
}

// summarize replaces the grants from an index on with one for each user.
func (in *installer) summarize(from int, path, effect string) {
	details := slices.Clone(in.result.Grants[from:])
	in.result.Grants = in.result.Grants[:from]
	for _, detail := range details {
		if g := (Grant{Path: path, User: detail.User, Effect: effect}); !slices.Contains(in.result.Grants[from:], g) {
			in.result.Grants = append(in.result.Grants, g)
		}
	}
}

// permit gives users permissions for an existing file or directory, unless they have them.
func (in *installer) permit(dir *os.File, name string, users []*Owner, p permission, effect string) error {
	return in.changeACL(dir, name, accessACL, effect, func(a acl, info fs.FileInfo) (_ acl, gained []*Owner) {
		stat := info.Sys().(*syscall.Stat_t)
		if !info.IsDir() && stat.Nlink > 1 && !slices.ContainsFunc(users, func(u *Owner) bool { return u.UID == int(stat.Uid) }) {
			return a, nil // a hard link may lead to a third user's private file
		}
		for _, u := range users {
			if has := a.permissionsOf(u, stat.Gid); u.UID != int(stat.Uid) && has&p != p {
				a, gained = a.with(u.UID, has|p), append(gained, u)
			}
		}
		return a, gained
	})
}

// inherit gives users access to the entries that will be created in a directory.
//
// A default ACL replaces the umask of every writer, so a new one gives nothing to other users. The
// group keeps its permissions only where the administrator chooses it: with the setgid bit, or with
// file_group in an inbox.
func (in *installer) inherit(dir *os.File, name string, users []*Owner, keepGroup bool) error {
	group := permission(0)
	if err := withEntry(dir, name, func(f *os.File, info fs.FileInfo) error {
		access, err := readAccessACL(f, info)
		if keepGroup || info.Mode()&fs.ModeSetgid != 0 {
			group = access.effective(owningGroup)
		}
		return err
	}); err != nil {
		return err
	}
	return in.changeACL(dir, name, defaultACL, "may use the files that are created here", func(a acl, _ fs.FileInfo) (_ acl, gained []*Owner) {
		if len(a) == 0 {
			a = acl{owningUser: mayAll, owningGroup: group, others: 0}
		}
		for _, u := range users {
			if a.effective(subject{tagUser, uint32(u.UID)}) != mayAll {
				a, gained = a.with(u.UID, mayAll), append(gained, u)
			}
		}
		return a, gained
	})
}

// changeACL edits one ACL of an entry, and records the change and how to undo it.
func (in *installer) changeACL(dir *os.File, name, attribute, effect string, edit func(acl, fs.FileInfo) (acl, []*Owner)) error {
	return withEntry(dir, name, func(f *os.File, info fs.FileInfo) error {
		old, err := readACL(f, attribute)
		if attribute == accessACL {
			old, err = readAccessACL(f, info)
		}
		if err != nil {
			return err
		}
		changed, gained := edit(old, info)
		if maps.Equal(changed, old) {
			return nil
		}
		if err := changed.write(f, attribute); err != nil {
			return err
		}
		restore := func(f *os.File, now fs.FileInfo) error {
			if !os.SameFile(info, now) {
				return nil
			}
			return old.write(f, attribute)
		}
		in.undo = append(in.undo, func() error {
			return withDir(dir.Name(), func(reopened *os.File) error { return withEntry(reopened, name, restore) })
		})
		for _, u := range gained {
			in.result.Grants = append(in.result.Grants, Grant{Path: filepath.Join(dir.Name(), name), User: u.Name, Effect: effect})
		}
		return nil
	})
}

func readAccessACL(f *os.File, info fs.FileInfo) (acl, error) {
	a, err := readACL(f, accessACL)
	if len(a) == 0 {
		a = modeACL(info.Mode())
	}
	return a, err
}

// withDir opens a directory whose path another user may control.
func withDir(path string, use func(*os.File) error) error {
	dir, err := safepath.OpenDir(path)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // only read
	return use(dir)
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
	if err != nil || !info.IsDir() && !info.Mode().IsRegular() {
		return err
	}
	return use(f, info)
}
