package sftp

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

const (
	// pageEntries is the size of a page of a listing.
	pageEntries = 1000
	// maxDepth ends a cycle on a server that lists a link to a directory as a directory.
	maxDepth = spool.MaxDepth
)

// listing is one call of Source.List.
type listing struct {
	remoteDir
	enter     func(string) bool
	page      func([]remote.Entry) error
	pending   []remote.Entry
	isPartial bool
}

// walk adds the entries of a directory, whose name is empty or ends in a slash, and then walks its subdirectories.
func (l *listing) walk(dir string, entries []fs.FileInfo) error {
	var subdirectories []string
	slices.SortStableFunc(entries, func(a, b fs.FileInfo) int { return strings.Compare(a.Name(), b.Name()) })
	for len(entries) > 0 {
		st, count := entries[0], 1
		for count < len(entries) && entries[count].Name() == st.Name() && isFile(st) && isFile(entries[count]) {
			count++
		}
		namesakes := entries[:count]
		entries = entries[count:]
		e := remote.Entry{Version: remote.Version{Name: dir + st.Name()}, Kind: remote.Irregular}
		switch {
		case !remote.IsRelativePath(st.Name()):
			e.Problem = remote.NotARelativePath()
		case st.IsDir():
			subdirectories = append(subdirectories, e.Name)
			continue
		case st.Mode()&fs.ModeSymlink != 0:
			e.Problem = &remote.Failure{Cause: remote.Rejected, Reason: "it is a symbolic link, and links are not followed", Remedy: remedyRegular}
		case !isFile(st):
			e.Problem = &remote.Failure{Cause: remote.Rejected, Reason: "it is not a regular file", Remedy: remedyRegular}
		default:
			next, err := l.listedVersion(e.Name, namesakes)
			if err != nil {
				return err
			}
			e = entryOf(next)
		}
		if err := l.add(e); err != nil {
			return err
		}
	}
	for _, name := range slices.Compact(subdirectories) {
		if l.enter != nil && l.enter(name) {
			if err := l.descend(name); err != nil {
				return err
			}
		}
	}
	return nil
}

func isFile(st fs.FileInfo) bool { return st.Mode().IsRegular() && st.Size() >= 0 }

// listedVersion returns the version for the files with one name. It sends a request only if there are several.
func (d remoteDir) listedVersion(name string, files []fs.FileInfo) (remote.Version, error) {
	if len(files) == 1 {
		return versionOf(name, files[0]), nil
	}
	e, err := d.stat(name)
	if err != nil && remote.CauseOf(err) == "" {
		return remote.Version{}, err
	}
	return nextVersion(name, files, e), nil
}

// errUnsearchable is returned for a directory that may be read but not entered.
var errUnsearchable = fmt.Errorf("the directory lacks its search permission: %w", fs.ErrPermission)

// readDir lists a path on the server. OpenSSH omits each entry that it cannot stat, so a directory without search
// permission looks empty. A server may have other reasons to deny one request, so all three must fit.
func (d remoteDir) readDir(dir string) ([]fs.FileInfo, error) {
	entries, err := d.conn.ReadDir(dir)
	if err != nil || len(entries) > 0 {
		return entries, err
	}
	for _, probe := range []struct {
		path string
		want error
	}{{dir + "/.", fs.ErrPermission}, {path.Join(dir, probeMark), fs.ErrPermission}, {dir, nil}} {
		if _, err := d.conn.Lstat(probe.path); err != nil && !isResponse(err) {
			return nil, err
		} else if !errors.Is(err, probe.want) {
			return nil, nil
		}
	}
	return nil, errUnsearchable
}

const remedyRegular = "ask the partner for a regular file, or leave it out with --exclude"

func (l *listing) descend(name string) error {
	problem := &remote.Failure{
		Cause:  remote.Rejected,
		Reason: fmt.Sprintf("the directory is more than %d levels deep", maxDepth),
		Remedy: "ask the partner to remove any link that forms a cycle",
	}
	if strings.Count(name, "/") < maxDepth {
		entries, err := l.readDir(l.path(name))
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
	l.pending = append(l.pending, e)
	if len(l.pending) < pageEntries {
		return nil
	}
	return l.flush()
}

func (l *listing) flush() error {
	err := l.page(l.pending)
	l.pending = l.pending[:0]
	if err != nil {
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
func (d remoteDir) listFailure(err error) error {
	if !isResponse(err) {
		return err
	}
	// The remedy does not offer to create the directory, because an empty one would hide a typo.
	if missing := d.checkWith("correct the URL, which must name a directory, and select files with --match"); missing != nil {
		return missing
	}
	return d.refusal("list "+d.dir, err)
}
