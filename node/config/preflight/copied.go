package preflight

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// UnreadableCopies returns the problems that come from the permissions of copied directories.
func (c Check) UnreadableCopies() config.Problems {
	copied := c.Config.CopiedDirs()
	problems, _ := c.accessProblems()
	return slices.DeleteFunc(problems, func(p config.Problem) bool { return !slices.Contains(copied, p.Inaccessible) })
}

// checkCopied tests whether the node can read a copied directory and its files.
func (a *access) checkCopied(u config.Directory) {
	unit := a.unit.ForReading()
	if unit.Hides(u.Path) || unit.Hides(u.Resolved) {
		a.problems.AddSandboxed(u, "hidden by")
		return
	}
	top := a.throughMount(unit, u.Path)
	path := u.Path
	dir, err := os.Open(top + string(filepath.Separator) + ".")
	if err == nil {
		_ = dir.Close() // it was not read
		var name string
		name, err = a.findDenied(top, u.Path)
		path = filepath.Join(path, name)
	}
	switch {
	case err == nil:
	case mount.IsUnreachable(err):
		a.problems.Add(u.At, message.Of("repair its disk or share, and mount it again"), "%s %s is unreachable: %v", u.Role, u.Path, config.Cause(err))
	case a.unit.ReadsAll() && !safepath.ReadsAll() && errors.Is(err, fs.ErrPermission): // only root can test with the service's capability
	default:
		a.problems.Add(u.At, config.ReadAccessRemedy(a.user), "%s: %s cannot read %q: %v", u.Role, a.subject, path, config.Cause(err))
		a.problems[len(a.problems)-1].Inaccessible = u.Path
	}
}

// maxSampled limits the entries that findDenied visits. The running node reports all others.
const maxSampled = 10000

// findDenied returns the first entry of a copied directory that the node would send but may not read, and the error.
// The path top leads to that directory.
func (a *access) findDenied(top, copied string) (denied string, _ error) {
	i := slices.IndexFunc(a.Uploaders, func(u config.Uploader) bool { return u.Copy == copied })
	if i < 0 {
		return "", nil
	}
	selection := a.Uploaders[i].Selection()
	visited := 0
	err := fs.WalkDir(os.DirFS(top), ".", func(name string, entry fs.DirEntry, err error) error {
		visited++
		if name == "." || err != nil { // a directory is tested before it is listed
			return nil
		}
		isSent := selection.Judge(intake.Entry{Name: name, Stat: disk.Stat{Mode: entry.Type()}}).Decision == intake.Send &&
			!a.own.Has(filepath.Join(top, name))
		switch {
		case visited > maxSampled:
			return fs.SkipAll
		case entry.IsDir() && !isSent:
			return fs.SkipDir
		case !isSent:
			return nil
		}
		if err := perm.CheckReadable(filepath.Join(top, name)); errors.Is(err, fs.ErrPermission) {
			denied = name
			return err
		}
		return nil
	})
	return denied, err
}
