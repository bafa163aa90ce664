package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/preflight"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// Grant is one change of permissions.
type Grant struct {
	Path   string `json:"path"`
	User   string `json:"user"`
	Effect string `json:"effect"` // completes a sentence that begins with the user
}

// ShareError is returned if the ACL of a directory or of its content cannot be changed.
type ShareError struct {
	Dir   string
	User  string       // needs access
	Owner *userdb.User // of the directory
	Err   error
}

// Error names the user, the directory and the cause.
func (e *ShareError) Error() string {
	return fmt.Sprintf("cannot give the user %s access to %s: %v", e.User, e.Dir, e.Err)
}

// Unwrap returns the cause.
func (e *ShareError) Unwrap() error { return e.Err }

// sharing describes a directory that its owner shares with a user.
type sharing struct {
	dir            string // absolute, without symbolic links
	user           *userdb.User
	isInbox        bool
	files          bool // include the existing files
	subdirectories bool // include the existing subdirectories
	isTree         bool // include hidden entries
	isUnused       bool // the node has files in the directory, but needs no access

	isConfigured, wasOpened bool // by the node, before the change
}

// Share lets a user add, read and remove files in directories, including the existing files and
// subdirectories. The owner of each directory can use the files that the user creates. No other user
// gains access. After an error, which may be a [ShareError], Share has undone all changes.
func Share(user *userdb.User, dirs ...string) ([]Grant, error) {
	var in installer
	for _, dir := range dirs {
		if err := in.shareOrExplain(sharing{dir: dir, user: user, isInbox: hasLedger(dir), files: true, subdirectories: true}); err != nil {
			return nil, errors.Join(err, in.rollBack())
		}
	}
	return in.result.Grants, nil
}

// shareDirs gives the node access to the named directories. It also lets the owners of outboxes into a new
// archive, and the operator into every new directory that belongs to the node.
func (c *Change) shareDirs(in *installer) error {
	if in.owner == nil {
		return nil
	}
	if c.NewOwner != nil { // before the handover, so that default ACLs name the new user
		for _, s := range c.handedDirs() {
			s.files = s.files || (s.isInbox && c.ownerKeepsDirs()) // a person keeps the unread files, which each must read
			if !s.isUnused {
				c.use(s, false)
			}
		}
	}
	for _, s := range c.shared {
		users := []*userdb.User{in.owner}
		operator := userdb.Operator()
		isNew := slices.Contains(in.result.Created, s.dir)
		if isNew && perm.OwnerOf(s.dir).UID == in.owner.UID {
			users = append(users, operator)
		}
		for _, o := range c.Outboxes {
			if o.Archive == s.dir {
				s.subdirectories = s.subdirectories || o.Subdirectories
				if isNew {
					users = append(users, perm.OwnerOf(o.Path))
				}
			}
		}
		wasWithdrawn := !s.isConfigured && perm.HasDefaultACL(s.dir) // by close
		if s.wasOpened && !wasWithdrawn && !s.subdirectories && c.NewOwner == nil {
			continue // an administrator may have arranged its permissions without ACLs
		}
		for _, s.user = range slices.DeleteFunc(users, func(u *userdb.User) bool { return u == nil || u.UID == 0 }) {
			// A new node can still choose another archive. repairAccess tests a configured directory.
			isOptional := s.user == operator || (s.user != in.owner && !c.isPlanned) || s.isConfigured
			err := in.shareOrExplain(s)
			if isOptional && errors.Is(err, errors.ErrUnsupported) {
				continue
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// repairAccess shares the configured directories that the node's user cannot use.
func (c *Change) repairAccess(ctx context.Context, in *installer) error {
	if in.owner == nil || !c.repairs || !c.isTrusted() {
		return nil
	}
	account, err := preflight.Account(ctx, c.Next, strconv.Itoa(in.owner.UID))
	if err != nil || account == nil {
		return err
	}
	check := preflight.Check{Config: c.Next, User: account}
	if c.Unit != nil {
		check.Unit = new(*c.Unit)
		check.Unit.Apply(c.dropIn, c.settings().DropIn())
	}
	denied := check.InaccessibleDirs()
	for _, s := range sharingsOf(c.Next, in.owner) {
		if !slices.Contains(denied, s.dir) || c.Next.HasFault(s.dir) {
			continue
		}
		s.dir, err = LocalDir(s.dir)
		if err != nil {
			return err
		}
		if err := in.shareOrExplain(s); err != nil {
			return err
		}
	}
	return nil
}

// sharingsOf returns the access that a node's user needs to each outbox, archive and inbox.
func sharingsOf(c config.Config, user *userdb.User) (all []sharing) {
	for _, u := range c.Uploaders {
		if u.HasDefaultSpool {
			continue
		}
		all = append(all, sharing{dir: u.Spool, user: user, files: true, subdirectories: u.Subdirectories})
		if u.Archive != "" {
			all = append(all, sharing{dir: u.Archive, user: user, subdirectories: u.Subdirectories})
		}
	}
	for _, col := range inboxes(c) {
		all = append(all, sharing{dir: col.Spool, user: user, isInbox: true, isTree: col.Tree, subdirectories: col.HasDirectories()})
	}
	return all
}

func (in *installer) shareOrExplain(s sharing) error {
	err := errors.ErrUnsupported
	if perm.IsSupported {
		err = perm.WithDir(s.dir, func(dir *os.File) error { return in.shareOpen(dir, s) })
	}
	if safepath.IsRejectedLink(err) {
		return err // it has its own remedy
	}
	if err != nil {
		return &ShareError{Dir: s.dir, User: s.user.Name, Owner: perm.OwnerOf(s.dir), Err: err}
	}
	return nil
}

// walkVisible calls visit for the regular files and directories in dir, with their relative paths.
// Like an outbox, it skips symbolic links and names that begin with a dot.
func walkVisible(dir string, subdirectories bool, visit func(name string, isDir bool) error) error {
	return walkExcept(dir, subdirectories, spool.IsHidden, visit)
}

// walkExcept is walkVisible with another rule for the names that it skips.
func walkExcept(dir string, subdirectories bool, isHidden func(name string) bool, visit func(name string, isDir bool) error) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil || path == dir {
			return err
		}
		hidden := isHidden(d.Name())
		if !hidden && (d.IsDir() || d.Type().IsRegular()) {
			name, _ := filepath.Rel(dir, path) // the path is below dir
			err = visit(name, d.IsDir())
		}
		if err == nil && d.IsDir() && (hidden || !subdirectories) {
			return fs.SkipDir
		}
		return err
	})
}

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
