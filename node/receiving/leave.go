package receiving

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// LeftBehind describes the files that stay in the inboxes if the node leaves its network now, with a sentence for
// each inbox. wouldLose reports whether an inbox with the option worker may hold the only copy of such a file.
// LeftBehind reads the disks, because the counts of a Status are seconds old.
func (in *Inboxes) LeftBehind() (sentences []string, wouldLose bool) {
	for _, r := range in.all() {
		name := fmt.Sprintf("the inbox %q of cluster %s", r.cfg.Spool, r.cfg.Cluster)
		left, err := unlessStalled(&r.monitor, func() (leftFiles, error) { return r.countLeft(in.cfg.NodeID) })
		switch {
		case err != nil:
			sentences = append(sentences, fmt.Sprintf("%s may keep waiting files, because it cannot be read: %q", name, err))
			wouldLose = wouldLose || r.cfg.Worker
		case left.total() > 0:
			sentences = append(sentences, name+" keeps "+left.String())
			wouldLose = wouldLose || (r.cfg.Worker && left.retained < left.total())
		}
	}
	return sentences, wouldLose
}

// leftFiles counts the files that the consumer of an inbox has not finished.
type leftFiles struct {
	unread, taken, dead int
	retained            int // the files of which another node has a copy
}

// countLeft counts nothing in an archive: an inbox that never had `bucket-relay each`, and awaits no other consumer.
func (r *role) countLeft(nodeID string) (left leftFiles, _ error) {
	if !r.acknowledgesProcessed() && !each.HasJournal(r.cfg.Spool) {
		return left, nil
	}
	var ids []spool.TrackingID
	counting := func(files *int) func(disk.Dir, string) {
		return func(dir disk.Dir, name string) {
			if r.acknowledgesProcessed() {
				id, err := trackingIDAt(dir, name) // a file that cannot be read counts as not retained
				if errors.Is(err, fs.ErrNotExist) {
					return
				}
				ids = append(ids, id)
			}
			*files++
		}
	}
	// This is the order in which files move.
	box := r.inbox.Load()
	if err := box.VisitUnread(counting(&left.unread)); err != nil {
		return left, err
	}
	err := each.VisitInputs(r.cfg.Spool, counting(&left.taken), counting(&left.dead))
	if err != nil || len(ids) == 0 {
		return left, err
	}
	left.retained, err = box.CountRetained(ids, nodeID)
	return left, err
}

func trackingIDAt(dir disk.Dir, name string) (spool.TrackingID, error) {
	f, err := dir.Open(name)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // only read
	return spool.TrackingIDOf(f.Tag()), nil
}

func (l leftFiles) total() int { return l.unread + l.taken + l.dead }

// String says how many files stay, and how to rescue them.
func (l leftFiles) String() string {
	text := countFiles(l.unread+l.taken, "waiting file")
	if l.dead > 0 {
		text += " and " + countFiles(l.dead, "dead letter")
	}
	if l.retained == l.total() {
		return text + "; their senders have copies, and treat them as undelivered"
	}
	if l.retained > 0 {
		text += fmt.Sprintf(", and other nodes have copies of only %d", l.retained)
	}
	var places []string
	if l.unread > 0 {
		places = append(places, "in that directory")
	}
	if l.taken > 0 {
		places = append(places, "below its .relay/each/try and .relay/each/later")
	}
	if l.dead > 0 {
		places = append(places, "in its .relay/each/dead as ID.NAME")
	}
	return text + "; to rescue them, move them into another node's outbox for that cluster; they are " + strings.Join(places, ", and ")
}
