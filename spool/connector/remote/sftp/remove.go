package sftp

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// asidePattern matches the result of asideName, and captures the former name.
var asidePattern = regexp.MustCompile(`(?s)^(.*[^/])\.[0-9a-f]{16}\.removing\.tmp$`)

// asideName returns the name of a version during its removal. Each version has its own, because some servers replace a
// file in a rename. The name is not hidden, because some servers do not list hidden files.
func asideName(v remote.Version) string { return v.Name + "." + v.Fingerprint()[:16] + ".removing.tmp" }

// entryOf returns the entry of a listed regular file.
func entryOf(v remote.Version) remote.Entry {
	if !strings.HasSuffix(v.Name, ".removing.tmp") {
		return remote.Entry{Version: v}
	}
	match := asidePattern.FindStringSubmatch(v.Name)
	if match == nil {
		return remote.Entry{Version: v}
	}
	return remote.Entry{
		Version: remote.Version{Name: v.Name},
		Kind:    remote.SetAside,
		Former:  match[1],
		Problem: &remote.Failure{
			Cause:  remote.Conflict,
			Reason: "an interrupted --delete has left the file under this name",
			Remedy: "run `fetch` with --delete, or rename the file on the server",
		},
	}
}

// Remove implements remote.Source. SFTP has no conditional request, so Remove sets the file aside and compares it again.
// From then on, no upload can open or replace the file by its name.
func (s *Source) Remove(ctx context.Context, v remote.Version) error {
	return s.withHandle(ctx, func(d remoteDir) error {
		before, err := s.verifyToRemove(d, v)
		if err != nil {
			return err
		}
		if v.ETag == "" { // otherwise a mailbox has several messages under the name
			switch err := d.conn.Rename(d.path(v.Name), d.path(asideName(v))); {
			case err == nil:
				return s.removeAside(d, v, before)
			case !isResponse(err):
				return err
			}
			// Many accounts may delete files but not rename them.
			if _, err := s.verifyToRemove(d, v); err != nil {
				return err
			}
		}
		return d.fileFailure(v.Name, "remove the file", d.remove(v.Name))
	})
}

// removeAside deletes a file that has been set aside if it is unchanged, and otherwise gives it its name back.
func (s *Source) removeAside(d remoteDir, v remote.Version, before entry) error {
	err := s.removeIfUnchanged(d, v, before)
	if isResponse(err) {
		err = d.refusal("remove the file", err)
	} else if !errors.Is(err, remote.ErrChanged) { // the file is deleted, or the connection is broken
		return err
	}
	return cmp.Or(d.restore(asideName(v), v.Name), err)
}

func (s *Source) removeIfUnchanged(d remoteDir, v remote.Version, before entry) error {
	if err := s.verifyAside(d, v, before); err != nil {
		return err
	}
	return d.remove(asideName(v))
}

// verifyAside returns remote.ErrChanged unless the file that has been set aside is still v. before is its stat from before
// the rename. A server that renames by copying gives the file a new time, so the time counts only once a rename has kept it.
func (s *Source) verifyAside(d remoteDir, v remote.Version, before entry) error {
	statHasSize := before.presence == present && (before.Size() > 0 || v.Size == 0)
	if !statHasSize {
		files, err := d.listName(asideName(v))
		if err == nil && (len(files) != 1 || files[0].Size() != v.Size) {
			return remote.ErrChanged
		}
		return err
	}
	after, err := d.stat(asideName(v))
	switch {
	case err != nil:
		return err
	case after.presence != present || after.Size() != before.Size():
		return remote.ErrChanged
	case after.ModTime().Equal(before.ModTime()):
		s.keepsTime.Store(true)
	case s.keepsTime.Load():
		return remote.ErrChanged
	}
	return nil
}

// Restore implements remote.Source.
func (s *Source) Restore(ctx context.Context, e remote.Entry) error {
	return s.withHandle(ctx, func(d remoteDir) error { return d.restore(e.Name, e.Former) })
}

// restore renames a file that has been set aside to the first free name.
func (d remoteDir) restore(aside, former string) error {
	current, err := d.stat(aside)
	if err != nil {
		return err
	}
	for _, name := range (remote.Version{Name: former}).MoveNames() {
		isTaken, err := d.isTaken(d.path(name), current.presence == present) // some servers replace a file in a rename
		if err != nil {
			return err
		}
		if !isTaken {
			return d.fileFailure(aside, "rename "+printable(aside)+" back", d.conn.Rename(d.path(aside), d.path(name)))
		}
	}
	return &remote.Failure{
		Cause:  remote.Conflict,
		Reason: "other files have the former name of " + printable(aside) + " and all its alternatives",
		Remedy: "rename the file on the server",
	}
}
