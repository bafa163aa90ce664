package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// withdrawal describes the ACL entries that a user loses in a directory tree.
type withdrawal struct {
	dir      string // absolute, without symbolic links
	user     *userdb.User
	dirsOnly bool     // users' files stay as they are; see keepsFileTimes
	mayList  bool     // the user keeps the right to list the directories
	except   []string // directories that stay as they are
}

// Unshare reverses [Share]. The user can still pass through the parents, which may lead to other shared directories.
// After an error, Unshare has undone all changes.
func Unshare(user *userdb.User, dirs ...string) ([]Grant, error) {
	var in installer
	for _, dir := range dirs {
		if err := in.withdraw(withdrawal{dir: dir, user: user}); err != nil {
			return nil, errors.Join(err, in.rollBack())
		}
	}
	return in.result.Grants, nil
}

// Withdraw removes the access that the node's previous user, or the node, no longer needs. Call it after [Change.Apply],
// once the node has accepted the change. An error does not stop the other directories, and undoes nothing.
func (c *Change) Withdraw() ([]Grant, error) {
	if c.Owner == nil || c.Owner.UID < 0 || !c.isTrusted() {
		return nil, nil
	}
	all, needed := c.closedWithdrawals()
	if c.NewOwner != nil && c.NewOwner.UID != c.Owner.UID {
		all, needed = c.formerWithdrawals()
	}
	var in installer
	var errs []error
	if c.NewOwner != nil && c.Owner.IsUnlisted {
		in.deleted = c.Owner
	}
	for _, s := range c.closed {
		if dir := s.dir; !s.isUnused && perm.OwnerOf(dir).UID != c.NewOwner.UID {
			errs = append(errs, in.withdraw(withdrawal{dir: dir, user: c.NewOwner, mayList: true, except: []string{filepath.Join(dir, ".relay")}}))
		}
	}
	for _, w := range all {
		if isDir(w.dir) {
			errs = append(errs, in.withdraw(w), in.withdrawPassage(w, needed))
		}
	}
	return in.result.Grants, errors.Join(errs...)
}

// formerWithdrawals returns what the previous user loses, and the directories that this user still owns.
func (c *Change) formerWithdrawals() (all []withdrawal, needed []string) {
	for _, s := range c.handedDirs() {
		dir, err := LocalDir(s.dir)
		switch {
		case err != nil: // it was not shared either
		case perm.OwnerOf(dir).UID == c.Owner.UID:
			needed = append(needed, dir)
		default:
			all = append(all, withdrawal{dir: dir, user: c.Owner, dirsOnly: c.keepsFileTimes(s)})
		}
	}
	return all, needed
}

// closedWithdrawals returns what the node loses in the directories that the change closes, and the paths that the node,
// each and fetch still use. The node keeps counting the files in a closed outbox, and its queues must stay usable.
func (c *Change) closedWithdrawals() (all []withdrawal, needed []string) {
	used := slices.Concat(c.Next.WritableDirs(), spoolPaths(c.Next), c.Next.Files(), c.formerStaging)
	for _, moved := range c.Moved { // the inbox has yet to read its ledger there
		used = append(used, moved.Path)
	}
	for _, i := range readInstances(c.Config.File) {
		used = append(append(used, i.inbox, i.out), i.otherPaths...)
	}
	for _, path := range slices.DeleteFunc(used, func(path string) bool { return path == "" }) {
		needed = append(needed, path)
		if resolved, err := ResolveDir(path); err == nil {
			needed = append(needed, resolved)
		}
	}
	inUse := slices.Clone(needed)
	needed = slices.Concat(needed, c.closedOutboxes(), c.Next.CopiedDirs())
	for _, s := range sharingsOf(c.Config, c.Owner) {
		dir, err := LocalDir(s.dir)
		if err != nil || c.Config.HasFault(s.dir) || slices.ContainsFunc(inUse, func(path string) bool { return isBelow(path, dir) }) {
			continue
		}
		if s.files {
			needed = append(needed, dir)
		}
		if perm.OwnerOf(dir).UID != c.Owner.UID {
			isArchive := !s.files && !s.isInbox
			all = append(all, withdrawal{
				dir:      dir,
				user:     c.Owner,
				dirsOnly: isArchive,
				mayList:  s.files,
				except:   []string{filepath.Join(dir, ".relay")},
			})
		}
	}
	return all, needed
}

// withdraw changes a whole tree, including hidden entries, because they have inherited the user's entry too.
func (in *installer) withdraw(w withdrawal) error {
	effect := "has lost the access that was granted"
	if w.mayList {
		effect = "keeps the queued files, and may only list new files, so that the node can report them"
	}
	defer in.summarize(len(in.result.Grants), w.dir, effect)
	err := perm.WithDir(w.dir, func(dir *os.File) error {
		return filepath.WalkDir(w.dir, func(path string, d fs.DirEntry, err error) error {
			name, _ := filepath.Rel(w.dir, path) // the path is below the directory
			switch {
			case errors.Is(err, fs.ErrNotExist):
				return nil
			case err != nil:
				return err
			case d.IsDir() && slices.Contains(w.except, path):
				return fs.SkipDir
			case d.IsDir():
				var keep perm.Rights
				if w.mayList {
					keep = perm.Read | perm.Search
				}
				return errors.Join(in.reduce(dir, name, perm.Access, w.user, keep), in.reduce(dir, name, perm.Default, w.user, 0))
			case d.Type().IsRegular() && (!w.dirsOnly || isBelow(name, stateDirs...)):
				return in.reduce(dir, name, perm.Access, w.user, 0)
			}
			return nil
		})
	})
	if err != nil {
		return fmt.Errorf("withdraw the access of the user %s to %s: %w", w.user.Name, w.dir, err)
	}
	return nil
}

// withdrawPassage removes the right to pass through each parent that leads to no needed path. An entry with further
// rights has another purpose, and stays.
func (in *installer) withdrawPassage(w withdrawal, needed []string) error {
	for path := w.dir; path != filepath.Dir(path); {
		if path = filepath.Dir(path); slices.ContainsFunc(needed, func(dir string) bool { return isBelow(dir, path) }) {
			return nil
		}
		from := len(in.result.Grants)
		err := perm.WithDir(path, func(dir *os.File) error {
			a, err := perm.ReadACL(dir, perm.Access)
			hasOtherPurpose := w.user != in.deleted && a[perm.Subject{Tag: perm.TagUser, ID: uint32(w.user.UID)}] != perm.Search
			if err != nil || hasOtherPurpose {
				return err
			}
			return in.reduce(dir, ".", perm.Access, w.user, 0)
		})
		if err != nil {
			return fmt.Errorf("withdraw the passage of the user %s through %s: %w", w.user.Name, path, err)
		}
		in.summarize(from, path, "may no longer pass through this directory")
	}
	return nil
}

// reduce is [perm.Withdraw]. It records the change without an effect, which summarize adds.
func (in *installer) reduce(dir *os.File, name string, kind perm.Kind, user *userdb.User, keep perm.Rights) (err error) {
	var edit perm.Edit
	if user == in.deleted {
		edit, err = perm.Erase(dir, name, kind, user)
	} else {
		edit, err = perm.Withdraw(dir, name, kind, user, keep)
	}
	if edit.Undo != nil {
		in.undo = append(in.undo, edit.Undo)
		in.result.Grants = append(in.result.Grants, Grant{Path: edit.Path, User: user.Name})
	}
	return err
}
