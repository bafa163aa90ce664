package setup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// stageDir is where an inbox creates its files. They inherit their ACL there, and keep it when they are published.
const stageDir = ".relay/stage"

// shareOpen lets a user and the owner of a directory use the directory and each other's files in it.
func (in *installer) shareOpen(dir *os.File, s sharing) error {
	info, err := dir.Stat()
	if err != nil {
		return err
	}
	users := []*userdb.User{s.user}
	owner := perm.Owner(info)
	switch {
	case owner.UID == s.user.UID && (!s.files || owner.UID == 0):
		return nil
	case owner.UID == s.user.UID: // the owner lacks only the entries that other users have put there
		return in.shareContent(dir, s, users, false)
	case owner.UID != 0:
		users = append(users, owner)
	}
	pass := func(parent *os.File) error {
		return in.permit(parent, ".", users[:1], perm.Search, "may pass through this directory")
	}
	for path := s.dir; path != filepath.Dir(path); path = filepath.Dir(path) {
		if err := perm.WithDir(filepath.Dir(path), pass); err != nil {
			return err
		}
	}
	if err := in.permit(dir, ".", users, perm.All, "may list, add and remove files"); err != nil {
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
	return in.shareContent(dir, s, users, true)
}

// shareContent lets users use the existing entries of a directory. With inherits, that extends to the later entries of
// its subdirectories.
func (in *installer) shareContent(dir *os.File, s sharing, users []*userdb.User, inherits bool) error {
	if err := in.shareQueuedFiles(dir, s, users); err != nil {
		return err
	}
	isHidden := spool.IsHidden
	if s.isTree || exists(filepath.Join(s.dir, ".relay", spool.TreeFlag)) {
		isHidden = spool.IsReserved
	}
	return walkExcept(s.dir, s.subdirectories, isHidden, func(name string, isDir bool) error {
		switch {
		case isDir && s.subdirectories:
			if err := in.permit(dir, name, users, perm.All, "may list, add and remove files"); err != nil || !inherits {
				return err
			}
			return in.inherit(dir, name, users, s.isInbox)
		case !isDir && s.files:
			return in.permit(dir, name, users, perm.Read, mayReadFile)
		}
		return nil
	})
}

// shareQueuedFiles lets the node's user read the files that it has claimed. An ordered outbox claims an unreadable file
// too, to keep its position.
func (in *installer) shareQueuedFiles(dir *os.File, s sharing, users []*userdb.User) error {
	const relay = ".relay"
	if !s.files || perm.OwnerOf(filepath.Join(s.dir, relay, "queues")).UID != s.user.UID {
		return nil
	}
	defer in.summarize(len(in.result.Grants), filepath.Join(s.dir, relay), "may read the queued files")
	var errs []error
	for _, name := range []string{relay + "/queues", relay + "/dead", relay + "/shared"} {
		errs = append(errs, walkVisible(filepath.Join(s.dir, name), true, func(entry string, isDir bool) error {
			entry = filepath.Join(name, entry)
			info, _ := os.Lstat(filepath.Join(s.dir, entry)) // permit skips a file that has been delivered meanwhile
			uid, _ := perm.IDs(info)
			if isDir || uid == s.user.UID {
				return nil
			}
			// The directory's owner gains nothing. It is listed so that its own hard links are accepted.
			readers := slices.DeleteFunc(slices.Clone(users), func(u *userdb.User) bool { return u != s.user && u.UID != uid })
			return in.permit(dir, entry, readers, perm.Read, "")
		}))
	}
	return errors.Join(errs...)
}

// shareQueues lets the user list an outbox's queues and dead letters, as it could if the node had started after the
// grant. `fetch --delete` needs that to see which files are delivered.
func (in *installer) shareQueues(dir *os.File, s sharing) error {
	const relay = ".relay"
	if queues := filepath.Join(s.dir, relay, "queues"); !exists(queues) || perm.OwnerOf(queues).UID == s.user.UID {
		return nil
	}
	defer in.summarize(len(in.result.Grants), filepath.Join(s.dir, relay), "may list the queued files")
	user := []*userdb.User{s.user}
	list := func(name string) error { return in.permit(dir, name, user, perm.Read|perm.Search, "") }
	errs := []error{list(relay)}
	for _, name := range []string{relay + "/queues", relay + "/dead", relay + "/shared"} {
		// The node creates its entries without write permission for the group class, which masks the inherited entry.
		errs = append(errs, list(name),
			in.inherit(dir, name, user, true), walkVisible(filepath.Join(s.dir, name), false, func(entry string, isDir bool) error {
				if !isDir {
					return nil
				}
				return list(filepath.Join(name, entry))
			}))
	}
	return errors.Join(errs...)
}

// shareFetchers lets users run `fetch` in an outbox in which another user has run it, and read its status.
func (in *installer) shareFetchers(dir *os.File, s sharing, users []*userdb.User) error {
	const fetch = ".fetch"
	defer in.summarize(len(in.result.Grants), filepath.Join(s.dir, fetch), "may use the records of `fetch`")
	share := func(entry string, isDir bool) error {
		name := filepath.Join(fetch, entry)
		if !isDir {
			return in.permit(dir, name, users, perm.Read|perm.Write, "")
		}
		return errors.Join(in.permit(dir, name, users, perm.All, ""), in.inherit(dir, name, users, true))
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

// permit is [perm.Permit]. It records the change with the given effect.
func (in *installer) permit(dir *os.File, name string, users []*userdb.User, r perm.Rights, effect string) error {
	edit, err := perm.Permit(dir, name, users, r)
	in.record(edit, effect)
	return err
}

// inherit is [perm.Inherit]. It records the change. In an inbox, file_group chooses the group, which keeps its rights.
func (in *installer) inherit(dir *os.File, name string, users []*userdb.User, keepGroup bool) error {
	edit, err := perm.Inherit(dir, name, users, keepGroup)
	in.record(edit, "may use the files that are created here")
	return err
}

func (in *installer) record(edit perm.Edit, effect string) {
	if edit.Undo != nil {
		in.undo = append(in.undo, edit.Undo)
	}
	for _, u := range edit.Gained {
		in.result.Grants = append(in.result.Grants, Grant{Path: edit.Path, User: u.Name, Effect: effect})
	}
}
