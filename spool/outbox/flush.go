package outbox

import (
	"context"
	"time"
)

// BeginFlush notifies the outbox that its node stops after the given time. See [intake.Finder.BeginFlush].
func (o *Outbox) BeginFlush(flush time.Duration) { o.finder.BeginFlush(flush) }

// FlushWait returns the longest time for which a closed file must be unchanged during a flush of the given length,
// because its writers cannot be seen. It returns 0 if the outbox never waits for that reason.
func (o *Outbox) FlushWait(flush time.Duration) time.Duration {
	if !o.finder.MayMissWriters() {
		return 0
	}
	return o.finder.FlushWait(flush)
}

// UnfinishedHidden returns the hidden files that a program may still publish. See [intake.Finder.UnfinishedHidden].
func (o *Outbox) UnfinishedHidden(ctx context.Context, quiet time.Duration) ([]string, error) {
	if err := o.calls.enter(); err != nil {
		return nil, err
	}
	defer o.calls.leave()
	return o.finder.UnfinishedHidden(ctx, quiet, o.cfg.Archive)
}
