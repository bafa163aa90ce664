package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool/safepath"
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
	User  string // needs access
	Owner *Owner // of the directory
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
	user           *Owner
	isInbox        bool
	files          bool // include the existing files
	subdirectories bool // include the existing subdirectories
}

// Share lets a user add, read and remove files in directories, including the existing files and
// subdirectories. The owner of each directory can use the files that the user creates. No other user
// gains access. After an error, which may be a [ShareError], Share has undone all changes.
func Share(user *Owner, dirs ...string) ([]Grant, error) {
	var in installer
	for _, dir := range dirs {
		if err := in.shareOrExplain(sharing{dir: dir, user: user, isInbox: exists(filepath.Join(dir, ".relay", "ledger.db")), files: true, subdirectories: true}); err != nil {
			return nil, errors.Join(err, in.rollBack())
		}
	}
	return in.result.Grants, nil
}

// shareDirs gives the node's user access to the directories that the operator named, and gives the
// owners of the outboxes access to a new archive.
func (in *installer) shareDirs(p Plan) error {
	if p.Owner == nil {
		return nil
	}
	var all []sharing
	for _, s := range p.SendDirs {
		all = append(all, sharing{dir: s.Path, user: p.Owner, files: true, subdirectories: p.Subdirectories})
		if owner := OwnerOf(s.Path); slices.Contains(in.result.Created, p.Archive) && owner.UID != 0 {
			all = append(all, sharing{dir: p.Archive, user: owner})
		}
	}
	for _, s := range p.CollectDirs {
		all = append(all, sharing{dir: s.Path, user: p.Owner, isInbox: true, subdirectories: p.Subdirectories})
	}
	if p.Archive != "" {
		all = append(all, sharing{dir: p.Archive, user: p.Owner, subdirectories: p.Subdirectories})
	}
	for _, s := range all {
		if err := in.shareOrExplain(s); err != nil {
			return err
		}
	}
	return in.admitOperator(all)
}

// admitOperator lets the user who runs sudo into those directories that were just created for the node's user.
func (in *installer) admitOperator(dirs []sharing) error {
	operator := Operator()
	for _, s := range dirs {
		if s.user = operator; operator == nil || !slices.Contains(in.result.Created, s.dir) || OwnerOf(s.dir).UID != in.owner.UID {
			continue
		}
		if err := in.shareOrExplain(s); err != nil && !errors.Is(err, errors.ErrUnsupported) { // the node works without it
			return err
		}
	}
	return nil
}

func (in *installer) shareOrExplain(s sharing) error {
	err := in.share(s)
	if _, isLink := errors.AsType[*safepath.LinkError](err); isLink {
		return err // it has its own remedy
	} else if err != nil {
		return &ShareError{Dir: s.dir, User: s.user.Name, Owner: OwnerOf(s.dir), Err: err}
	}
	return nil
}

// OwnerOf returns the owner of a directory, or root if it is unknown.
func OwnerOf(dir string) *Owner {
	info, err := safepath.Stat(dir)
	if err != nil {
		return &Owner{Name: "root"}
	}
	return ownerOf(info)
}

// walkVisible calls visit for the regular files and directories in dir, with their relative paths.
// Like an outbox, it skips symbolic links and names that begin with a dot.
func walkVisible(dir string, subdirectories bool, visit func(name string, isDir bool) error) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil || path == dir {
			return err
		}
		hidden := d.Name()[0] == '.'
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
