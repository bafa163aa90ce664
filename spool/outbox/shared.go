package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// bodyStore is the directory shared/, which holds the bodies of shared files. It is safe for concurrent use.
//
// The queue links of a file are durable before its body enters the directory, and the body has durably left
// before the last queue link is removed. A queue link without a body is therefore stale.
type bodyStore struct {
	dir   disk.SyncedDir
	count atomic.Int64 // bodies in dir
	// linkMu is held while a queue checks and removes a queue link. Lock order: linkMu before Queue.mu.
	linkMu  sync.Mutex
	damaged sync.Map // the last *CorruptError of each body, by its name; see item.go
}

// load counts the bodies of earlier runs.
func (s *bodyStore) load() error {
	return disk.Each(s.dir.Dir, func(e disk.Entry) error {
		if isBody(e.Name) {
			s.count.Add(1)
		}
		return nil
	})
}

// bodyName is the name of a file in shared/.
func bodyName(id spool.ID) string { return strings.TrimSuffix(id.FileName(""), ".") }

// isBody reports whether a name in shared/ is the name of a body.
func isBody(name string) bool {
	_, _, rest, ok := spool.CutFileName(name + ".x")
	return ok && rest == "x"
}

// copyInto copies a body into a queue. The copy is complete and durable before it gets its name.
func (s *bodyStore) copyInto(q *Queue, body, name string) error {
	return s.copyFrom(s.dir.Dir, body, body, q.dir.Dir, name)
}

// copyFrom is copyInto for a body that is still an entry of another directory.
func (s *bodyStore) copyFrom(from disk.Dir, entry, body string, to disk.Dir, name string) error {
	src, err := from.Open(entry)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }()
	part := body + partSuffix
	if err := disk.RemoveIfExists(s.dir, part); err != nil {
		return err
	}
	if err := copyFile(src, s.dir, part); err != nil {
		return errors.Join(err, disk.RemoveIfExists(s.dir, part))
	}
	return s.dir.Rename(part, to, name)
}

// bodyPrefix is the part of a queue link's target that precedes the name of the body.
const bodyPrefix = "../../" + sharedName + "/"

func isQueueLink(e disk.Entry) bool { return e.Type&fs.ModeSymlink != 0 }

// bodyOf returns the name of the body that a queue link points to. An unreadable queue link must not cause
// any removal.
func (q *Queue) bodyOf(entry string) (string, error) {
	target, err := q.dir.Readlink(entry)
	if err != nil {
		return "", err
	}
	body, ok := strings.CutPrefix(target, bodyPrefix)
	if !ok || !isBody(body) {
		return "", fmt.Errorf("%s: %w", entry, errInvalidQueueLink)
	}
	return body, nil
}

// errInvalidQueueLink is returned for a queue link with an invalid target. Some versions of btrfs leave such
// links after a power cut.
var errInvalidQueueLink = errors.New("symbolic link does not point to a file in .relay/shared")

// createQueueLink creates the queue link of an item. A file's first queue link is a symbolic link, and the others are
// hard links to it. The node owns the symbolic link, so it is always permitted to link it. The link
// count is the number of queues that still have the file.
func (cl *claimer) createQueueLink(f *claim, it Item) error {
	q := it.queue
	if len(f.items) == 0 {
		return wrapNoQueueLinks(cl.reserve.retryIfFull(func() error { return q.dir.Symlink(bodyPrefix+it.body, it.fileName()) }))
	}
	first := f.items[0]
	err := cl.reserve.retryIfFull(func() error { return first.queue.dir.Link(first.fileName(), q.dir.Dir, it.fileName()) })
	if err != nil {
		return wrapNoQueueLinks(err)
	}
	if cl.countsLinks {
		return nil
	}
	if err := checkLinkedTwice(first.queue.dir.Dir, first.fileName()); err != nil {
		return errors.Join(err, disk.RemoveIfExists(q.dir, it.fileName()))
	}
	cl.countsLinks = true
	return nil
}

// checkLinkedTwice checks that the file system reports the link count of a queue link that has two names. Otherwise
// the first receipt would remove a body that other queues need.
func checkLinkedTwice(d disk.Dir, name string) error {
	st, err := d.Stat(name)
	if err != nil {
		return err
	}
	if st.Links != 2 {
		return fmt.Errorf("%w: link counts are not reported", errNoQueueLinks)
	}
	return nil
}

// removeStaleQueueLink removes a queue link without a body, unless its claim is in progress. Such a queue link is
// stale: its claim never completed, or the file is settled.
func (q *Queue) removeStaleQueueLink(it Item) error {
	q.o.bodies.linkMu.Lock()
	defer q.o.bodies.linkMu.Unlock()
	if q.expects(it.key()) {
		return nil
	}
	if _, err := q.sharedDir().Stat(it.body); !errors.Is(err, fs.ErrNotExist) {
		return err // the claim has completed in the meantime and adds the file
	}
	return disk.RemoveIfExists(q.dir, it.fileName())
}

// A shared file enters the archive when its last queue link is removed. Until then, collectors may have
// received a file that the archive lacks, so a resend reads such a file from shared/.

// unarchivedPrefix precedes the name of the body in [Archived.Path]. No archived name starts with a dot.
const unarchivedPrefix = relayName + "/" + sharedName + "/"

// Unarchived reports whether the file is a shared file that has not entered the archive yet.
func (f Archived) Unarchived() bool { return strings.HasPrefix(f.Path, unarchivedPrefix) }

// IsPendingFor reports whether a recipient is still due to get the original of an unarchived file. A
// recipient that is not Fixed stands for its whole cluster.
func (f Archived) IsPendingFor(to intake.Recipient) bool {
	cluster, _, _ := strings.Cut(to.Queue, "@")
	return slices.ContainsFunc(f.queueLinks, func(l pendingQueueLink) bool {
		return l.queue == to.Queue || (!to.Fixed && strings.HasPrefix(l.queue, cluster+"@"))
	})
}

// pendingQueueLink is a queue link of an unarchived file in a queue or among the queue's dead letters.
type pendingQueueLink struct {
	queue string
	id    spool.ID
}

// unarchivedFiles returns the shared files whose names match, except for the copies of an earlier resend.
// Their time of archiving is the last change of their queue links, which is the claim, a move, or the latest delivery.
func (rs *resender) unarchivedFiles(ctx context.Context, archive *disk.Tree, matches func(name string) bool) ([]Archived, error) {
	if err := rs.calls.enter(); err != nil {
		return nil, err
	}
	defer rs.calls.leave()
	positions := rs.positions.open()
	defer positions.close()
	// Queue links move while they are listed: between unassigned and other queues, and from both to the dead letters.
	unassigned := slices.DeleteFunc(rs.queues.all(), func(q *Queue) bool { return !strings.HasSuffix(q.name, "@") })
	var files []Archived
	index := map[string]int{}
	for _, q := range slices.Concat(unassigned, rs.queues.all(), unassigned, rs.dead.all()) {
		err := disk.Each(q.dir, func(e disk.Entry) error {
			epoch, seq, name, ok := spool.CutFileName(e.Name)
			if !ok || !isQueueLink(e) || !matches(name) {
				return ctx.Err()
			}
			f, st, err := q.unarchivedFile(e.Name, name, positions)
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errInvalidQueueLink) {
				return nil // the queue link has left or is stale, or its delivery reports the error
			}
			if err != nil || rs.records.isRedundantCopy(archive, name, st) {
				return err
			}
			if _, known := index[f.Path]; !known {
				index[f.Path] = len(files)
				files = append(files, f)
			}
			links := &files[index[f.Path]].queueLinks
			*links = append(*links, pendingQueueLink{q.name, spool.ID{Epoch: epoch, Seq: seq}})
			return ctx.Err()
		})
		if err != nil {
			return nil, fmt.Errorf("list queue %s: %w", q.name, err)
		}
	}
	return files, nil
}

func (q *Queue) unarchivedFile(entry, name string, positions positionRecords) (f Archived, st disk.Stat, err error) {
	body, err := q.bodyOf(entry)
	if err != nil {
		return f, st, err
	}
	link, err := q.dir.Stat(entry)
	if err != nil {
		return f, st, err
	}
	st, err = q.sharedDir().Stat(body)
	id := digestIDOf(q.name, fileKey{}, body)
	f = Archived{
		Name:     name,
		Path:     unarchivedPrefix + body,
		Size:     st.Size,
		At:       link.Changed(),
		modified: st.MTime,
		version:  st.MTime,
		position: positions.of(id),
	}
	if claimed, ok := claimTime(id.seq); ok {
		f.version = claimed
	}
	return f, st, err
}

// withoutListed removes the unarchived files that have entered the archive since they were found, and that
// the later listing of the archive contains.
func (rs *resender) withoutListed(archive *disk.Tree, unarchived, listed []Archived) ([]Archived, error) {
	if err := rs.calls.enter(); err != nil {
		return nil, err
	}
	defer rs.calls.leave()
	isListed := map[string]bool{}
	for _, f := range listed {
		isListed[f.Path] = true
	}
	return slices.DeleteFunc(unarchived, func(f Archived) bool {
		_, err := rs.bodies.dir.Stat(strings.TrimPrefix(f.Path, unarchivedPrefix))
		return errors.Is(err, fs.ErrNotExist) && isListed[f.findIn(archive)]
	}), nil
}

// findIn returns the name under which an unarchived file has entered the archive, or "".
func (f Archived) findIn(archive *disk.Tree) (path string) {
	for _, l := range f.queueLinks { // the last queue link gives the suffix
		found := findArchived(archive, Item{ID: l.id, Name: f.Name, Size: f.Size, MTime: f.modified})
		hasSuffix := found != "" && found != f.Name
		if path == "" || hasSuffix {
			path = found
		}
	}
	return path
}

// openOriginal opens the file that a resend copies, and returns its current path.
func (rs *resender) openOriginal(ctx context.Context, archive *disk.Tree, f Archived) (src disk.File, path string, err error) {
	path = f.Path
	if f.Unarchived() {
		src, err = rs.digests.openVerified(ctx, strings.TrimPrefix(path, unarchivedPrefix))
		if !errors.Is(err, fs.ErrNotExist) {
			return src, path, err
		}
		path = f.findIn(archive)
		if path == "" {
			return nil, "", fmt.Errorf("%s has left its queues since the resend began; run the resend again", f.Name)
		}
	}
	src, err = archive.Open(path)
	return src, path, err
}

// A shared file belongs in the archive if any collector has received it, even if an operator drops its
// last queue link. The first delivery therefore sets the nanoseconds of the queue links' modification time to
// receivedNanos. All queue links of a file are one inode, so this needs one system call and no space. If the
// flag is lost, a drop deletes the file.
const receivedNanos = 999_999_999

func wasReceived(queueLink disk.Stat) bool { return queueLink.MTime.Nanosecond() == receivedNanos }

// flagReceived records in the queue links of a shared file that a collector has received the file.
func (q *Queue) flagReceived(it Item) {
	_ = q.dir.SetLinkTime(it.fileName(), time.Unix(time.Now().Unix()-1, receivedNanos)) // not every system can do this
}
