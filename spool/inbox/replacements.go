package inbox

import (
	"errors"
	"io"
	"io/fs"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
)

const (
	// replacedDir is the directory in .relay that has a second link to each recent replacement.
	replacedDir = "replaced"
	// replacementTime is how long a consumer may take between opening a file and removing its name.
	replacementTime = 10 * time.Minute
	// maxReplacementChecks limits the paths that one check examines.
	maxReplacementChecks = 1024
)

var errConsumerChanged = errors.New("the consumer has changed the file")

// replacements watches the updates and results that have just taken the place of another file. A consumer may have read
// that file, and then remove the update unread. If the name vanishes within replacementTime, the update is therefore published again as a
// possible duplicate. Its content comes from a hard link, so the sender need not be online or still have the original.
// Safe for concurrent use.
type replacements struct {
	in          *Inbox
	isRepeating atomic.Bool // a goroutine runs repeatAll

	mu         longlock.Mutex // guards the fields below; acquired after publisher.workMu
	dir        disk.Dir       // nil until it exists
	byPath     map[string]*replacement
	isUnsynced bool
	hasWarned  bool
}

// replacement is one watched update. It does not change.
type replacement struct {
	path, link string
	tag        string
	sender     spool.Sender // zero after a restart
	until      time.Time
}

// load finds the links of an earlier process, and watches them from now on. It precedes the recovery.
func (r *replacements) load() error {
	r.byPath = map[string]*replacement{}
	dir, err := r.in.dirs.relay.Sub(replacedDir, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	r.dir = disk.WithLongNames(dir)
	return disk.Each(r.dir, func(e disk.Entry) error { return r.loadLink(e.Name) })
}

func (r *replacements) loadLink(link string) error {
	_, _, path, ok := spool.CutFileName(link)
	if !ok {
		return nil
	}
	tag, err := r.in.tags.tagAt(r.dir, link, path)
	if err != nil {
		return err
	}
	v, hasVersion := versionOf(tag)
	if other := r.byPath[path]; other != nil {
		otherVersion, _ := versionOf(other.tag)
		hasVersion = hasVersion && !otherVersion.supersedes(v)
	}
	if !hasVersion || r.in.cfg.OnConflict != ConflictUpdate {
		r.unlinkLocked(link)
		return nil
	}
	r.setLocked(path, &replacement{path: path, link: link, tag: tag, until: r.in.cfg.seams.now().Add(replacementTime)})
	return nil
}

// around calls move, which renames the entry staged of stage/, and returns its results. The item ends the watch of any
// earlier file at its path. If it displaces a file, its own watch begins.
func (r *replacements) around(s *staging, staged string, displaces bool, move func() (bool, error)) (unpublished bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	path := s.row.publishedAs
	if s.repeats != nil && r.byPath[path] != s.repeats { // a later version has arrived meanwhile
		s.row.isSuperseded = true
		return true, errSuperseded
	}
	var next *replacement
	if displaces && s.row.key.kind == keyItem { // a copy has no id, and is not repeated again
		next = r.linkLocked(s, staged)
	}
	unpublished, err = move()
	switch {
	case err == nil:
		r.setLocked(path, next)
	case unpublished && next != nil:
		r.unlinkLocked(next.link)
	}
	return unpublished, err
}

// linkLocked links the stage file of an update. It returns nil if that fails, because delivery does not depend on the link.
func (r *replacements) linkLocked(s *staging, staged string) *replacement {
	link := s.row.key.id().FileName(s.row.publishedAs)
	if err := r.createLinkLocked(staged, link); err != nil && !errors.Is(err, fs.ErrExist) { // as in a recovery
		if !r.hasWarned {
			r.in.log.Warn("cannot keep a link to a new version, so it will not arrive again if a consumer removes it unread",
				"name", s.row.publishedAs, "err", err, "remedy", "if a program takes files from this inbox, set `on_conflict: suffix`")
		}
		r.hasWarned = true
		return nil
	}
	r.isUnsynced = true
	until := r.in.cfg.seams.now().Add(replacementTime)
	return &replacement{path: s.row.publishedAs, link: link, tag: s.tag, sender: s.row.provenance.Sender, until: until}
}

func (r *replacements) createLinkLocked(staged, link string) error {
	if err := r.openLocked(); err != nil {
		return err
	}
	return disk.WithLongNames(r.in.dirs.stage).Link(staged, r.dir, link)
}

func (r *replacements) openLocked() error {
	if r.dir != nil {
		return nil
	}
	dir, err := r.in.dirs.relay.Sub(replacedDir, true)
	if err != nil {
		return err
	}
	if err := r.in.dirs.relay.Sync(); err != nil {
		return errors.Join(err, dir.Close())
	}
	r.dir = disk.WithLongNames(dir)
	return nil
}

// setLocked replaces the watch of a path. next may be nil.
func (r *replacements) setLocked(path string, next *replacement) {
	previous := r.byPath[path]
	delete(r.byPath, path)
	if next != nil {
		r.byPath[path] = next
	}
	if previous != nil && (next == nil || next.link != previous.link) {
		r.unlinkLocked(previous.link)
	}
}

func (r *replacements) unlinkLocked(link string) {
	_ = r.dir.Remove(link) // a link that stays is watched again after the next start
	r.isUnsynced = true
}

// release durably ends the watches at the paths of some updates, before the inbox itself renames the files there. If an
// update then failed, its free path would look like the work of a consumer.
func (r *replacements) release(updates []*staging) error {
	r.mu.Lock()
	for _, s := range updates {
		r.setLocked(s.row.publishedAs, nil)
	}
	r.mu.Unlock()
	return r.sync()
}

// releasePath is release for a result that the inbox is about to remove.
func (r *replacements) releasePath(path string) error {
	return r.release([]*staging{{row: row{publishedAs: path}}})
}

// sync makes the changed links durable.
func (r *replacements) sync() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isUnsynced {
		return nil
	}
	r.isUnsynced = false
	return r.dir.Sync()
}

// check ends the expired watches, and starts to repeat the files whose names have vanished.
func (r *replacements) check() {
	if r.isRepeating.Load() || r.in.index.unavailableErr() != nil {
		return
	}
	removed := r.findRemoved()
	_ = r.sync() // a link that returns causes at most a flagged duplicate
	if len(removed) == 0 || r.in.index.enter() != nil {
		return
	}
	r.isRepeating.Store(true)
	go func() { // Close waits for it
		defer r.in.index.leave()
		defer r.isRepeating.Store(false)
		r.repeatAll(removed)
	}()
}

// findRemoved examines a random part of the watched paths. A watch expires only after its path was examined.
func (r *replacements) findRemoved() (removed []*replacement) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.in.cfg.seams.now()
	var checked int
	for path, e := range r.byPath {
		checked++
		if checked > maxReplacementChecks {
			break
		}
		if _, err := r.in.dirs.root.Stat(path); errors.Is(err, fs.ErrNotExist) {
			removed = append(removed, e)
		} else if now.After(e.until) {
			r.setLocked(path, nil)
		}
	}
	return removed
}

// repeatAll publishes files again. After a temporary error, the next check continues.
func (r *replacements) repeatAll(removed []*replacement) {
	for _, e := range removed {
		switch err := r.repeat(e); {
		case err == nil:
			r.in.log.Info("published a new version again, because its name was removed soon after it had replaced another file", "name", e.path)
		case errors.Is(err, spool.ErrClosed), errors.Is(err, spool.ErrUnavailable), errors.Is(err, spool.ErrFull):
			continue
		case errors.Is(err, spool.ErrInDoubt): // the recovery decides, and ends the watch if it publishes the copy
			continue
		case errors.Is(err, errConsumerChanged), errors.Is(err, fs.ErrNotExist): // or a later version has ended the watch
		default:
			r.in.log.Warn("cannot publish a new version again whose name was removed soon after it had replaced another file",
				"name", e.path, "err", err, "remedy", "if the consumer has not read that version, resend the file")
		}
		r.forget(e)
	}
}

// repeat publishes a copy of a watched file. The file itself will not do, because the consumer may have moved it elsewhere.
func (r *replacements) repeat(e *replacement) error {
	f, err := r.dir.Open(e.link) // dir is constant once there is a watch
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	v, _ := versionOf(e.tag)
	a := spool.Arrival{
		Name:              e.path,
		Executable:        r.in.cfg.Tree && spool.IsExecutable(f.Opened().Mode),
		Size:              f.Opened().Size,
		MTime:             v.mtime,
		Sender:            e.sender,
		From:              v.sender,
		Hops:              v.hops,
		PossibleDuplicate: true,
	}
	if _, below, isNested := strings.Cut(e.path, "/"); isNested && r.in.cfg.BySender {
		a.Name = below
	}
	begun, err := r.in.Begin(a)
	if err != nil {
		return err
	}
	s := begun.(*staging)
	defer func() { _ = s.Drop() }() // it has no effect after Publish
	s.repeats = e
	if _, err := io.Copy(s, io.NewSectionReader(f, 0, a.Size)); err != nil {
		return err
	}
	if shortDigest(spool.Digest(s.hash.Sum(nil))) != v.fingerprint.content {
		return errConsumerChanged
	}
	_, err = s.Publish()
	return err
}

func (r *replacements) forget(e *replacement) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byPath[e.path] == e {
		r.setLocked(e.path, nil)
	}
}

// repeatedTag returns the tag of the file's copy.
func (e *replacement) repeatedTag() string {
	return strings.TrimSuffix(e.tag, spool.DuplicateTag) + spool.DuplicateTag
}

func (r *replacements) close() error {
	if r.dir == nil {
		return nil
	}
	return r.dir.Close()
}
