package copydir

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Withdrawal selects the files of the backlog that one cluster is not to get.
type Withdrawal struct {
	Cluster string
	Matches func(name string) bool
	Before  time.Time // versions that are found later stay
	DryRun  bool
}

// withdrawnVersion is a version that some targets have yet to get.
type withdrawnVersion struct {
	entry   ledger.Entry // its first
	targets []string
}

// Withdraw durably takes files out of the backlog of a cluster, and returns their number. They count as discarded, so only
// a new version or a resend sends them. After an error, it may have taken some of them.
func (c *Copier) Withdraw(ctx context.Context, req Withdrawal) (files int, _ error) {
	err := c.call(ctx, func() error {
		versions, err := c.feeds.unqueuedVersions(ctx, req)
		files = len(versions)
		if err != nil || req.DryRun {
			return err
		}
		err = c.feeds.withdraw(versions, req, c.checkpoints.countLoss)
		if err != nil {
			c.reset(err)
		}
		return err
	})
	return files, err
}

func (w Withdrawal) includes(target string) bool {
	return strings.HasPrefix(target, outbox.QueueName(w.Cluster, ""))
}

// unqueuedVersions returns the selected versions that a target of the cluster has yet to get.
func (s *feedSet) unqueuedVersions(ctx context.Context, req Withdrawal) ([]*withdrawnVersion, error) {
	var versions []*withdrawnVersion
	byKey := map[ledger.Sum]*withdrawnVersion{}
	err := s.ledger.EachCurrent(ctx, 0, func(e ledger.Entry, r ledger.Record) error {
		isSelected := r.AbsentAt == 0 && req.Matches(e.Name) && e.At <= req.Before.UnixMilli()
		if e.Lane != ledger.LaneRepeat && isSelected && r.IsUnqueued() {
			byKey[r.Key] = &withdrawnVersion{entry: e, targets: r.Owed().List()}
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
	return slices.DeleteFunc(versions, func(v *withdrawnVersion) bool { return !slices.ContainsFunc(v.targets, req.includes) }), err
}

// withdraw replaces the entries of versions. The targets of other clusters get them as repeats, in the same transaction.
func (s *feedSet) withdraw(versions []*withdrawnVersion, req Withdrawal, onLoss func(ledger.Record)) error {
	s.backlog.invalidate()
	for _, v := range versions {
		onLoss(s.ledger.RecordOf(v.entry))
		r := s.ledger.Cancel(v.entry)
		s.repeat(ledger.Entry{Name: v.entry.Name, To: slices.DeleteFunc(v.targets, req.includes)}, r)
		if err := s.ledger.CommitIfLarge(); err != nil {
			return err
		}
	}
	return s.ledger.Commit()
}
