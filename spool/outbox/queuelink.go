package outbox

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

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

// removeV1QueueLinks removes the queue links of an earlier attempt to claim a file of version 1, which keeps its
// id. They would distort the link count, and the table may have named other collectors then.
func (cl *claimer) removeV1QueueLinks(c *claimBatch, f *claim) error {
	if f.id.Seq >= firstSeq {
		return nil
	}
	for _, q := range cl.queues.all() {
		name := f.id.FileName(f.Name)
		st, err := q.dir.Stat(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if st.Mode&fs.ModeSymlink == 0 {
			continue
		}
		if err := q.dir.Remove(name); err != nil {
			return err
		}
		c.addQueue(q)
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
