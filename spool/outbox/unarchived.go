package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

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
