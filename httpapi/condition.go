package httpapi

import (
	"cmp"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file converts between spool.Condition and the JSON shapes, which each declare their
// own status, reason, remedy and since fields. Other code calls SetCondition and Condition instead
// of copying those fields.
//
// SetCondition writes the status "ok" for a healthy Condition, and Since in UTC or not at all.
// Condition returns the fields as they are.

// The statuses of a node, an outbox, an inbox, a queue and a [Target].
const (
	StatusOK      = "ok"
	StatusWaiting = "waiting" // recovers without intervention
	StatusStuck   = "stuck"   // an operator must act
)

// The kinds of parts that can be the source of a problem, in addition to [KindOutbox] and [KindInbox].
const (
	SourceNode  = "node"
	SourceQueue = "queue"
)

// SetCondition sets Status, Code, Why, Remedy, Detail and Since.
func (s *Standing) SetCondition(c spool.Condition) {
	s.Status, s.Why, s.Remedy, s.Since = conditionFields(c)
	s.Code = c.Code
	s.Detail = c.Detail
}

// Condition returns the node's condition.
func (s Standing) Condition() spool.Condition {
	return newCondition(s.Status, s.Why, s.Remedy, s.Since, s.Code, s.Detail)
}

// SetCondition sets Status, Code, Reason, Remedy, Detail and Since. It does not change State.
func (s *Spool) SetCondition(c spool.Condition) {
	s.Status, s.Reason, s.Remedy, s.Since = conditionFields(c)
	s.Code = c.Code
	s.Detail = c.Detail
}

// Condition returns the worst condition in the spool.
func (s Spool) Condition() spool.Condition {
	return newCondition(s.Status, s.Reason, s.Remedy, s.Since, s.Code, s.Detail)
}

// SetCondition sets Status, Code, Reason, Remedy, Detail and Since. It does not change State.
func (t *Target) SetCondition(c spool.Condition) {
	t.Status, t.Reason, t.Remedy, t.Since = conditionFields(c)
	t.Code = c.Code
	t.Detail = c.Detail
}

// Condition returns the condition of the deliveries to the collector.
func (t Target) Condition() spool.Condition {
	return newCondition(t.Status, t.Reason, t.Remedy, t.Since, t.Code, t.Detail)
}

// SetCondition sets Status, Code, Reason, Remedy, Detail and Since.
func (q *Queue) SetCondition(c spool.Condition) {
	q.Status, q.Reason, q.Remedy, q.Since = conditionFields(c)
	q.Code = c.Code
	q.Detail = c.Detail
}

// Condition returns the queue's condition.
func (q Queue) Condition() spool.Condition {
	return newCondition(q.Status, q.Reason, q.Remedy, q.Since, q.Code, q.Detail)
}

// SetCondition sets Status, Code, Reason, Remedy, Detail and Since.
func (w *Waiting) SetCondition(c spool.Condition) {
	w.Status, w.Reason, w.Remedy, w.Since = conditionFields(c)
	w.Code = c.Code
	w.Detail = c.Detail
}

// Condition returns the condition of the waiting files. It has a Reason even if it is healthy.
func (w Waiting) Condition() spool.Condition {
	return newCondition(w.Status, w.Reason, w.Remedy, w.Since, w.Code, w.Detail)
}

// SetCondition sets Status, Code, Reason, Remedy, Detail and Since.
func (f *Fetcher) SetCondition(c spool.Condition) {
	f.Status, f.Reason, f.Remedy, f.Since = conditionFields(c)
	f.Code = c.Code
	f.Detail = c.Detail
}

// Condition returns the fetcher's condition.
func (f Fetcher) Condition() spool.Condition {
	return newCondition(f.Status, f.Reason, f.Remedy, f.Since, f.Code, f.Detail)
}

// SetCondition sets Code, Reason, Remedy and Detail. A Step has no status, and its At is not changed.
func (s *Step) SetCondition(c spool.Condition) {
	s.Code = c.Code
	s.Reason = c.Reason
	s.Remedy = c.Remedy
	s.Detail = c.Detail
}

// Condition returns the step's reason and remedy, without a status.
func (s Step) Condition() spool.Condition {
	return newCondition("", s.Reason, s.Remedy, nil, s.Code, s.Detail)
}

func conditionFields(c spool.Condition) (status, reason, remedy string, since *time.Time) {
	if !c.Since.IsZero() {
		utc := c.Since.UTC()
		since = &utc
	}
	return string(cmp.Or(c.Status, spool.StatusOK)), c.Reason, c.Remedy, since
}

// maxDetailNode limits the bytes of the node's name in a condition, and exceeds the length of any real name. Rendering
// repeats the name for each step, and the condition may come from a site.
const maxDetailNode = 128

func newCondition(status, reason, remedy string, since *time.Time, code spool.Code, detail *message.Detail) spool.Condition {
	c := spool.Condition{Status: spool.Status(status), Reason: reason, Remedy: remedy, Code: code, Detail: detail}
	if detail != nil && len(detail.Node) > maxDetailNode {
		c.Detail = new(*detail)
		c.Detail.Node = boundedText(detail.Node, maxDetailNode)
	}
	if since != nil {
		c.Since = *since
	}
	return c
}
