package sftp

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// attributes are the size and the modification time of a file, in Unix seconds.
type attributes struct{ size, modTime int64 }

func attributesOf(st fs.FileInfo) attributes { return attributes{st.Size(), st.ModTime().Unix()} }

func listedAttributes(v remote.Version) attributes { return attributes{v.Size, v.ModTime.Unix()} }

func versionOf(name string, st fs.FileInfo) remote.Version {
	return remote.Version{Name: name, Size: st.Size(), ModTime: st.ModTime().UTC()}
}

// nextVersion returns the version that an open would get. A mailbox may list several files under one name, and hands
// out the file that stat describes, or else the oldest. Files with the same size and time get their number as an
// ETag, so that the version changes when one of them has been collected. The ETag includes the time, because equal
// ETags mean equal content.
func nextVersion(name string, files []fs.FileInfo, stat entry) remote.Version {
	next := slices.MinFunc(files, func(a, b fs.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	counts := map[attributes]int{}
	for _, st := range files {
		counts[attributesOf(st)]++
		if stat.presence == present && attributesOf(st) == attributesOf(stat) {
			next = st
		}
	}
	v := versionOf(name, next)
	if count := counts[attributesOf(next)]; count > 1 {
		v.ETag = fmt.Sprintf("queued-%d-%d", count, v.ModTime.Unix())
	}
	return v
}

// statFile describes a name, and returns remote.ErrGone if it is no regular file. It does not follow a link.
func (d remoteDir) statFile(name string) (entry, error) {
	if !remote.IsRelativePath(name) {
		return entry{}, remote.NotARelativePath()
	}
	var wg sync.WaitGroup
	var isLink bool
	if d.conn.isProFTPD() { // its lstat follows links
		wg.Go(func() {
			_, err := d.conn.ReadLink(d.path(name))
			isLink = err == nil
		})
	}
	e, err := d.stat(name)
	wg.Wait()
	switch {
	case remote.CauseOf(err) != "", isLink, e.presence == present && !e.Mode().IsRegular(): // includes a name that the server cannot have
		return entry{}, remote.ErrGone
	default:
		return e, err
	}
}

// verifyToRead returns the attributes with which the server describes v, if v is the current version of its name.
func (s *Source) verifyToRead(d remoteDir, v remote.Version, isResumed bool) (attributes, error) {
	e, err := d.statFile(v.Name)
	if err != nil {
		return attributes{}, err
	}
	current := listedAttributes(v)
	if e.presence == present {
		current = attributesOf(e)
	}
	diff := differenceOf(v, e)
	if diff == (difference{}) {
		return current, nil
	}
	if !isResumed && s.quirks.isUsual(diff) {
		return current, nil
	}
	if err := d.verifyListed(v, e); err != nil {
		return attributes{}, err
	}
	s.quirks.recordUsual(diff)
	return current, nil
}

// verifyToRemove returns nil if v is the current version of its name. It also returns the result of stat.
func (s *Source) verifyToRemove(d remoteDir, v remote.Version) (entry, error) {
	e, err := d.statFile(v.Name)
	if err != nil {
		return e, err
	}
	if e.presence != present {
		return e, d.verifyListed(v, e)
	}
	current := attributesOf(e)
	listed := listedAttributes(v)
	read, wasRead := s.quirks.asRead(v)
	hasNewTime := current.modTime != read.modTime && read.modTime == listed.modTime
	isAsRead := wasRead && current == read && current.modTime > 0
	switch {
	case wasRead && (current.size != read.size || hasNewTime):
		return e, remote.ErrChanged // even if the listing comes from a cache and still has v
	case v.ETag == "" && (current == listed || isAsRead):
		return e, nil
	}
	return e, d.verifyListed(v, e)
}

// verifyListed returns nil if a new listing still has v. On some servers, stat is denied, finds no file, or has
// another size or time than the listing. e is the result of stat.
func (d remoteDir) verifyListed(v remote.Version, e entry) error {
	files, err := d.listName(v.Name)
	switch {
	case isResponse(err) && e.presence == absent, err == nil && len(files) == 0:
		return remote.ErrGone
	case isResponse(err):
		return d.refusal("list the file's directory", err)
	case err != nil:
		return err
	case !nextVersion(v.Name, files, e).Same(v):
		return remote.ErrChanged
	}
	return nil
}

// listName returns the regular files that the listing of its directory has under a name.
func (d remoteDir) listName(name string) ([]fs.FileInfo, error) {
	entries, err := d.conn.ReadDir(d.path(path.Dir(name)))
	return slices.DeleteFunc(entries, func(st fs.FileInfo) bool { return st.Name() != path.Base(name) || !isFile(st) }), err
}

// isGone reports whether neither stat nor the listing shows a regular file.
func (d remoteDir) isGone(name string) bool {
	e, err := d.statFile(name)
	if err != nil || e.presence == present {
		return errors.Is(err, remote.ErrGone)
	}
	files, err := d.listName(name)
	if err != nil {
		return isResponse(err) && e.presence == absent
	}
	return len(files) == 0
}

// difference says how the result of stat differs from the listing. It is zero if they agree.
type difference struct {
	hasNoStat, hasOtherSize bool
	seconds                 int64
}

func differenceOf(v remote.Version, e entry) difference {
	if e.presence != present {
		return difference{hasNoStat: true}
	}
	return difference{hasOtherSize: e.Size() != v.Size, seconds: e.ModTime().Unix() - v.ModTime.Unix()}
}

// maxRemembered limits each map of quirks. Without an entry, the listing decides.
const maxRemembered = 1 << 14

// quirks remembers how a server's stat relates to its listing. It saves a listing for each file on a server where
// the two disagree. It is safe for concurrent use.
type quirks struct {
	mu    sync.Mutex
	usual map[difference]bool           // differences that meant no change, since the last call of List
	read  map[remote.Version]attributes // the stat of downloaded versions
}

func (q *quirks) isUsual(diff difference) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.usual[diff]
}

func (q *quirks) recordUsual(diff difference) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.usual == nil || len(q.usual) == maxRemembered {
		q.usual = map[difference]bool{}
	}
	q.usual[diff] = true
}

func (q *quirks) forgetUsual() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.usual = nil
}

func (q *quirks) asRead(v remote.Version) (attributes, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	a, ok := q.read[v]
	return a, ok
}

func (q *quirks) recordRead(v remote.Version, a attributes) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.read == nil || len(q.read) == maxRemembered {
		q.read = map[remote.Version]attributes{}
	}
	q.read[v] = a
}
