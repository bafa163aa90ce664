package sftp

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/remote"
)

const (
	// pageEntries is the size of a page of a listing.
	pageEntries = 1000
	// maxDepth ends a cycle on a server that lists a link to a directory as a directory.
	maxDepth = 32
)

// listing is one call of Source.List.
type listing struct {
	directory
	enter     func(string) bool
	page      func([]remote.Entry) error
	pending   []remote.Entry
	isPartial bool
}

// walk adds the entries of a directory, whose name is empty or ends in a slash, and then walks its subdirectories.
func (l *listing) walk(dir string, entries []fs.FileInfo) error {
	var subdirectories []string
	for _, st := range entries {
		e := remote.Entry{Version: remote.Version{Name: dir + st.Name()}, Kind: remote.Irregular}
		switch {
		case !remote.IsRelativePath(st.Name()):
			e.Problem = remote.NotARelativePath()
		case st.IsDir():
			subdirectories = append(subdirectories, e.Name)
			continue
		case st.Mode()&fs.ModeSymlink != 0:
			e.Problem = &remote.Failure{Cause: remote.Rejected, Reason: "it is a symbolic link, and links are not followed", Remedy: remedyRegular}
		case !st.Mode().IsRegular() || st.Size() < 0:
			e.Problem = &remote.Failure{Cause: remote.Rejected, Reason: "it is not a regular file", Remedy: remedyRegular}
		default:
			e = remote.Entry{Version: versionOf(e.Name, st)}
		}
		if err := l.add(e); err != nil {
			return err
		}
	}
	slices.Sort(subdirectories)
	for _, name := range slices.Compact(subdirectories) {
		if l.enter != nil && l.enter(name) {
			if err := l.descend(name); err != nil {
				return err
			}
		}
	}
	return nil
}

const remedyRegular = "ask the partner for a regular file, or leave it out with --exclude"

func (l *listing) descend(name string) error {
	problem := &remote.Failure{
		Cause: remote.Rejected, Reason: fmt.Sprintf("the directory is more than %d levels deep", maxDepth),
		Remedy: "ask the partner to remove any link that forms a cycle",
	}
	if strings.Count(name, "/") < maxDepth {
		entries, err := l.conn.ReadDir(l.path(name))
		if err == nil {
			return l.walk(name+"/", entries)
		}
		if !isResponse(err) {
			return err
		}
		// Some servers report a forbidden directory as missing, so only its entry shows that it is gone.
		if errors.Is(err, fs.ErrNotExist) {
			if e, err := l.stat(name); err != nil || e.presence == absent {
				return err
			}
		}
		problem = l.refusal("list the directory", err)
	}
	l.isPartial = true
	return l.add(remote.Entry{Version: remote.Version{Name: name}, Kind: remote.Unlisted, Problem: problem})
}

func (l *listing) add(e remote.Entry) error {
	if l.pending = append(l.pending, e); len(l.pending) < pageEntries {
		return nil
	}
	return l.flush()
}

func (l *listing) flush() error {
	err := l.page(l.pending)
	if l.pending = l.pending[:0]; err != nil {
		return localError{err}
	}
	return nil
}

func (l *listing) finish() error {
	if len(l.pending) > 0 {
		if err := l.flush(); err != nil {
			return err
		}
	}
	if l.isPartial {
		return remote.ErrPartial
	}
	return nil
}

// listFailure describes an error for the directory itself.
func (d directory) listFailure(err error) error {
	if !isResponse(err) {
		return err
	}
	if missing := d.check(); missing != nil {
		if f, ok := errors.AsType[*remote.Failure](missing); ok { // a new, empty directory would hide a typo
			f.Remedy = strings.Replace(f.Remedy, remedyCreate, "correct the URL, which must name a directory, and select files with --match", 1)
		}
		return missing
	}
	return d.refusal("list "+d.dir, err)
}
