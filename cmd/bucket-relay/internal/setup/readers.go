package setup

import (
	"errors"
	"fmt"
	"maps"
	"os"

	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// This file decides who can read the configuration and the files that it names. The node's user reads root's files through
// its primary group, or through an ACL entry if other users share that group.

// addReader lets the node's user read a new file that has root's group. Without ACLs, the user gets the file.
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
