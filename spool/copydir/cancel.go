package copydir

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Cancellation selects the files of the backlog that one cluster is not to get.
type Cancellation struct {
	Cluster string
	Matches func(name string) bool
	Before  time.Time // versions that are found later stay
	DryRun  bool
}

// cancelledVersion is a version that some targets have yet to get.
type cancelledVersion struct {
	entry   ledger.Entry // its first
	targets []string
	// provisional stands for the digest until the file has been read. It is zero if the file has changed or is out of reach.
	provisional ledger.Sum
}

// Cancel durably takes files out of the backlog of a cluster, and returns their number. They count as discarded, so only
// a new version or a resend sends them. After an error, it may have taken some of them.
func (c *Copier) Cancel(ctx context.Context, req Cancellation) (files int, _ error) {
	err := c.call(ctx, func() error {
		versions, err := c.feeds.unqueuedVersions(ctx, req)
		files = len(versions)
		if err != nil || req.DryRun {
			return err
		}
		c.describeUnread(versions)
		err = c.feeds.cancel(versions, req, c.checkpoints.countLoss)
		if err != nil {
			c.reset(err)
		}
		return err
	})
	return files, err
}

// describeUnread gives the versions without a digest a provisional one. A chmod changes the stamp, so nothing else would
// show that such a file is still the cancelled version.
func (c *Copier) describeUnread(versions []*cancelledVersion) {
	if err := c.openDirectory(); err != nil {
		return // the next step reports the error, and the files are read when the directory returns
	}
	defer c.dir.release()
	for _, v := range versions {
		r := c.ledger.RecordOf(v.entry)
		if !r.IsUntouched() {
			continue
		}
		if st, err := c.dir.Tree.Stat(v.entry.Name); err == nil && ledger.StampOf(st) == r.Stamp {
			v.provisional = ledger.CancelledDigest(st)
		}
	}
}

func (w Cancellation) includes(target string) bool {
	return strings.HasPrefix(target, outbox.QueueName(w.Cluster, ""))
}

// unqueuedVersions returns the selected versions that a target of the cluster has yet to get.
func (s *feedSet) unqueuedVersions(ctx context.Context, req Cancellation) ([]*cancelledVersion, error) {
	var versions []*cancelledVersion
	byKey := map[ledger.Sum]*cancelledVersion{}
	err := s.ledger.EachCurrent(ctx, 0, func(e ledger.Entry, r ledger.Record) error {
		isSelected := r.AbsentAt == 0 && req.Matches(e.Name) && e.At <= req.Before.UnixMilli()
		if e.Lane != ledger.LaneRepeat && isSelected && r.IsUnqueued() {
			byKey[r.Key] = &cancelledVersion{entry: e, targets: r.Owed().List()}
			versions = append(versions, byKey[r.Key])
		}
		v := byKey[r.Key]
		if v == nil {
			return nil
		}
		clusters := s.lazyClusterQueues(e, r)
		for f := range s.ledger.Feeds() {
			if f.Lane != ledger.LaneSkipped && f.Wants(e, clusters) && !slices.Contains(v.targets, f.Target) {
				v.targets = append(v.targets, f.Target)
			}
		}
		return nil
	})
	return slices.DeleteFunc(versions, func(v *cancelledVersion) bool { return !slices.ContainsFunc(v.targets, req.includes) }), err
}

// cancel replaces the entries of versions. The targets of other clusters get them as repeats, in the same transaction.
func (s *feedSet) cancel(versions []*cancelledVersion, req Cancellation, onLoss func(ledger.Record)) error {
	s.backlog.invalidate()
	for _, v := range versions {
		onLoss(s.ledger.RecordOf(v.entry))
		r := s.ledger.Cancel(v.entry, v.provisional)
		s.repeat(ledger.Entry{Name: v.entry.Name, To: slices.DeleteFunc(v.targets, req.includes)}, r)
		if err := s.ledger.CommitIfLarge(); err != nil {
			return err
		}
	}
	return s.ledger.Commit()
}
