package connector

import (
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// StuckAfter is how long a failure that could be temporary may last. After that the node reports it as
// stuck, so that webhooks announce it.
const StuckAfter = 15 * time.Minute

// IsOverdue reports whether something that began at the given time has lasted for StuckAfter.
func IsOverdue(since time.Time) bool { return !since.IsZero() && time.Since(since) >= StuckAfter }

// StatusByAge rates work that a connector has seen and not finished, whatever the cause. since is its last progress, or
// zero if there is no such work. Slow work is normal, so the status is ok for StuckAfter. The work then counts as a
// failure that could be temporary: it is waiting for another StuckAfter, and then stuck.
func StatusByAge(since time.Time) spool.Status {
	switch {
	case !IsOverdue(since):
		return spool.StatusOK
	case !IsOverdue(since.Add(StuckAfter)):
		return spool.StatusWaiting
	}
	return spool.StatusStuck
}

// ConditionByAge returns a condition with the status of StatusByAge.
func ConditionByAge[R, M message.Source](code spool.Code, since time.Time, reason R, remedy M) spool.Condition {
	c := spool.Waiting(code, reason, remedy)
	c.Status = StatusByAge(since)
	c.Since = since
	return c
}
