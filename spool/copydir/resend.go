package copydir

import (
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Resend selects recorded files that are still in the directory.
type Resend struct {
	// To is the only queue, or "" for the targets that the rules choose.
	To string
	// Selects is called for each file that some of these targets are not still due to get. At is when its version was found.
	Selects func(outbox.Archived) bool
	DryRun  bool
}

// Resend durably adds files to the backlog again, including skipped files. After an error, it may have added some of them.
func (c *Copier) Resend(ctx context.Context, req Resend) error {
	return c.call(ctx, func() error {
		err := c.ledger.eachCurrent(ctx, 0, func(e entry, r record) error {
			if e.Lane == laneRepeat || r.AbsentAt != 0 || c.cfg.excludes(e.Name) {
				return nil
			}
			targets := c.resendTargets(req.To, e, r)
			file := outbox.Archived{Name: e.Name, Path: e.Name, Size: r.Size, At: time.UnixMilli(e.At)}
			if len(targets) == 0 || !req.Selects(file) || req.DryRun {
				return nil
			}
			c.repeat(entry{Name: e.Name, To: targets}, r)
			isOmitted := func(target string) bool { return !slices.Contains(targets, target) }
			if r.is(isDiscarded) && !slices.ContainsFunc(c.resendTargets("", e, r), isOmitted) { // any of them may lack the file
				c.ledger.setDiscarded(r.Key, false)
			}
			if r.IsSkipped && r.IsRead {
				r.IsSkipped = false
				c.ledger.setRecord(r)
			}
			return c.ledger.commitIfLarge()
		})
		if err == nil {
			err = c.ledger.commit()
		}
		if err != nil {
			c.reset(err)
		}
		return err
	})
}

func (c *Copier) resendTargets(only string, e entry, r record) (targets []string) {
	if only != "" {
		targets = []string{only}
	} else {
		for _, pool := range c.routes.poolsOf(e, r.Size) {
			targets = append(targets, c.routes.Targets[pool]...)
		}
	}
	return slices.DeleteFunc(targets, func(target string) bool {
		f := c.ledger.feeds[feedID{target, e.Lane}]
		return f != nil && f.wants(e, nil)
	})
}
