package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// installer changes the file system and records how to undo each change.
type installer struct {
	owner    *userdb.User
	deleted  *userdb.User // a former user whose ACL entries have no purpose any more; may be nil
	result   Result
	undo     []func() error // in the order of the changes
	obsolete []string       // replaced files that are removed after a success
}

func (in *installer) rollBack() error {
	var errs []error
	for _, undo := range slices.Backward(in.undo) {
		errs = append(errs, undo())
	}
	return errors.Join(errs...)
}

// newDir is a directory that a change creates unless it exists.
type newDir struct {
	path string
	mode fs.FileMode
	kind dirKind
}

// dirKind decides who owns a new directory.
type dirKind int

const (
	ownDir dirKind = iota // belongs to the node's user
	// namedDir was named by the operator. Inside a user's directory it belongs to that user, as do its missing parents.
	namedDir
	// managedParent is an ownDir in which the node creates directories. An earlier version has created it for root.
	managedParent
	privateDir // an ownDir that has secrets
)

func managedDirs(parents []string) (dirs []newDir) {
	for _, path := range parents {
		dirs = append(dirs, newDir{path, 0o755, managedParent})
	}
	return dirs
}

// namedSpool and namedArchive return directories that the operator has named. An outbox's mode may be all that
// protects the files in its archive.
func namedSpool(path string) newDir   { return newDir{path, 0o750, namedDir} }
func namedArchive(path string) newDir { return newDir{path, 0o700, namedDir} }

func (in *installer) create(d newDir) error {
	if d.kind == privateDir && !exists(d.path) {
		return cmp.Or(in.makeDir(d.path, d.mode, in.owner), service.MakePrivate(d.path))
	}
	if in.owner == nil {
		return in.makeDir(d.path, d.mode, nil)
	}
	owner := nearestOwner(d.path)
	switch {
	case d.kind == namedDir && !exists(d.path) && owner.UID != 0:
		if err := in.create(newDir{filepath.Dir(d.path), 0o755, namedDir}); err != nil {
			return err
		}
		return in.makeDir(d.path, d.mode, owner)
	case d.kind == managedParent && exists(d.path) && owner.UID == 0:
		if err := perm.ChownDir(d.path, 0, in.owner.UID); err != nil {
			return err
		}
		undo := func() error { return perm.ChownDir(d.path, in.owner.UID, 0) }
		in.record(perm.Edit{Path: d.path, Gained: []*userdb.User{in.owner}, Undo: undo}, "owns this directory, and creates one in it for each cluster")
		return nil
	}
	return in.makeDir(d.path, d.mode, in.owner)
}

// makeDir creates a directory unless it exists. Missing parents belong to the caller. The modes do
// not depend on the umask, because the node's user must be able to reach the directory.
func (in *installer) makeDir(path string, mode fs.FileMode, owner *userdb.User) error {
	if _, err := safepath.Stat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
		return err
	}
	if err := in.makeDir(filepath.Dir(path), 0o755, nil); err != nil {
		return err
	}
	if err := createOwnedDir(path, mode, owner); err != nil {
		return err
	}
	in.undo = append(in.undo, func() error { return safepath.Remove(path) })
	in.result.Created = append(in.result.Created, path)
	return nil
}

// createOwnedDir creates a directory for a user, unless its mount decides the owner.
func createOwnedDir(path string, mode fs.FileMode, owner *userdb.User) error {
	if mount.FixesOwners(path) {
		return safepath.Mkdir(path, mode.Perm())
	}
	uid, gid := owner.IDs()
	return safepath.CreateDir(path, mode, uid, gid)
}

// file is a file that a change writes.
type file struct {
	path, text string
	isSecret   bool
	keepBackup bool
	edited     string // the previous text of a file that keeps its permissions; empty for a new file
}

// content returns the text, which ends with a newline in a new file.
func (f file) content() []byte {
	if f.edited != "" {
		return []byte(f.text)
	}
	return []byte(strings.TrimSuffix(f.text, "\n") + "\n")
}

// replace writes the file. On Windows a secret gets its ACL before its content.
func (f file) replace(mode fs.FileMode, uid, gid int) error {
	if !f.isSecret || !service.IsBuiltIn {
		return safepath.ReplaceFile(f.path, f.content(), mode, uid, gid)
	}
	return safepath.ReplaceFileWith(f.path, nil, func(partial *os.File) error {
		if err := service.MakePrivate(partial.Name()); err != nil {
			return err
		}
		_, err := partial.Write(f.content())
		return err
	})
}

// write replaces a file. The configuration is not public, because it may hold a proxy's password or
// a webhook's URL.
func (in *installer) write(f file) error {
	if f.edited != "" {
		if err := perm.Rewrite(f.path, f.content()); err != nil {
			return err
		}
		in.undo = append(in.undo, func() error { return perm.Rewrite(f.path, []byte(f.edited)) })
		return nil
	}
	if err := in.setAside(f); err != nil {
		return err
	}
	mode := fs.FileMode(0o600)
	uid, gid := in.owner.IDs()
	if !f.isSecret {
		mode = 0o640
		uid = -1
	}
	needsEntry := !f.isSecret && in.owner != nil && perm.IsSupported && !in.owner.HasOwnGroup()
	if needsEntry {
		mode = 0o600
		gid = -1
	}
	if err := f.replace(mode, uid, gid); err != nil {
		return err
	}
	in.undo = append(in.undo, func() error { return safepath.Remove(f.path) })
	if needsEntry {
		return in.addReader(f.path)
	}
	return nil
}

// setAside renames an existing file to the first free name of FILE.bak, FILE.bak2 and so on.
func (in *installer) setAside(f file) error {
	backup := backupName(f.path, 1)
	for n := 2; exists(backup); n++ {
		backup = backupName(f.path, n)
	}
	err := datadir.Rename(f.path, backup)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case f.keepBackup:
		in.result.Backups = append(in.result.Backups, backup)
	default:
		in.obsolete = append(in.obsolete, backup)
	}
	in.undo = append(in.undo, func() error { return datadir.Rename(backup, f.path) })
	return nil
}

func backupName(path string, n int) string {
	if n == 1 {
		return path + ".bak"
	}
	return fmt.Sprintf("%s.bak%d", path, n)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// addReader lets the node's user read a new file that has root's group. Without ACLs, the user gets the file.
//
// The node's user reads the configuration and root's other files through its primary group, or through an ACL entry if
// other users share that group.
func (in *installer) addReader(path string) error {
	err := in.changeAttributes(path, func(a perm.Attributes) perm.Attributes { return a.WithReader(in.owner.UID) })
	if !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return in.changeAttributes(path, func(a perm.Attributes) perm.Attributes {
		a.UID = in.owner.UID
		return a
	})
}

// replaceReader lets one user read a file in place of another. It leaves the owner, and the step from one private group
// to the next, to [perm.Handover].
func (in *installer) replaceReader(path string, from, to *userdb.User) error {
	hasOwnGroup := to.HasOwnGroup()
	return in.changeAttributes(path, func(a perm.Attributes) perm.Attributes {
		_, hasEntry := a.Access[perm.Subject{Tag: perm.TagUser, ID: uint32(from.UID)}]
		if hasEntry {
			a = a.WithoutEntry(from.UID).WithReader(to.UID)
		}
		isHandedOver := a.GID == from.GID && (a.UID == 0 || a.UID == from.UID)
		if !isHandedOver || hasOwnGroup || a.Mode&0o070 == 0 {
			return a
		}
		a.GID = 0
		if a.UID == 0 {
			a = a.WithReader(to.UID)
		}
		return a
	})
}

// changeAttributes replaces the attributes of a file, unless the file is missing or they stay the same.
func (in *installer) changeAttributes(path string, change func(perm.Attributes) perm.Attributes) error {
	withFile := func(use func(*os.File, os.FileInfo) error) error {
		if err := perm.WithFile(path, use); !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	}
	err := withFile(func(f *os.File, info os.FileInfo) error {
		old, err := perm.AttributesOf(f, info)
		if err != nil {
			return err
		}
		changed := change(old)
		if changed.UID == old.UID && changed.GID == old.GID && maps.Equal(changed.Access, old.Access) {
			return nil
		}
		in.undo = append(in.undo, func() error { return withFile(func(f *os.File, _ os.FileInfo) error { return old.Apply(f) }) })
		return changed.Apply(f)
	})
	if err != nil {
		return fmt.Errorf("let only the node's user read %s: %w", path, err)
	}
	return nil
}
