package spool

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Status says whether a part of a node needs an operator. Its values appear in JSON and in metric
// labels. The empty Status means [StatusOK].
type Status string

// The statuses, from best to worst.
const (
	StatusOK      Status = "ok"
	StatusWaiting Status = "waiting" // recovers without an operator
	StatusStuck   Status = "stuck"   // an operator must act
)

// WorseThan reports whether s is more severe than other.
func (s Status) WorseThan(other Status) bool { return s.severity() > other.severity() }

// WorstFirst compares two statuses for sorting by descending severity.
func WorstFirst(a, b Status) int { return cmp.Compare(b.severity(), a.severity()) }

func (s Status) severity() int {
	switch s {
	case StatusWaiting:
		return 1
	case StatusStuck:
		return 2
	}
	return 0
}

// Condition is the health of a queue, an outbox, an inbox or a node. The code that detects a problem
// creates the Condition, and the same value reaches the API, the page, the metrics and the log.
// The zero value is healthy.
//
// Change Reason and Remedy only with SetReason and SetRemedy, which keep Detail in agreement with them.
type Condition struct {
	Status Status    `json:"status"`
	Code   Code      `json:"reason_code,omitempty"` // empty if the Condition is healthy
	Reason string    `json:"reason,omitempty"`      // what is wrong and why
	Remedy string    `json:"remedy,omitempty"`      // what an operator can do; required if Status is StatusStuck
	Since  time.Time `json:"since,omitzero"`        // when the problem began; zero if the source does not know
	// Detail is the structure of Reason and Remedy. Before [Condition.At], it is nil if they are only words.
	// Conditions share it, so it must not be modified.
	Detail *message.Detail `json:"detail,omitempty"`
}

// Waiting returns a Condition that ends without an operator.
func Waiting[R, M message.Source](code Code, reason R, remedy M) Condition {
	c := Condition{Status: StatusWaiting, Code: code}
	c.setTexts(message.Of(reason), message.Of(remedy))
	return c
}

// Stuck returns a Condition that lasts until an operator acts.
func Stuck[R, M message.Source](code Code, reason R, remedy M) Condition {
	c := Condition{Status: StatusStuck, Code: code}
	c.setTexts(message.Of(reason), message.Of(remedy))
	return c
}

// WithCode returns c with the given code.
func (c Condition) WithCode(code Code) Condition {
	c.Code = code
	return c
}

// WithCause returns c with a word that distinguishes it from other problems with the same code and subjects.
func (c Condition) WithCause(cause string) Condition {
	d := c.detail()
	d.Cause = cause
	c.Detail = &d
	return c
}

// ReasonText returns the reason with its structure.
func (c Condition) ReasonText() message.Text {
	return message.First(c.detail().Reason, message.Of(c.Reason))
}

// RemedyText returns the remedy with its structure.
func (c Condition) RemedyText() message.Text {
	return message.First(c.detail().Remedy, message.Of(c.Remedy))
}

// SetReason replaces the reason of one of this node's conditions. The arguments are those of [message.Format].
func (c *Condition) SetReason(format string, args ...any) {
	c.setTexts(message.Format(format, args...), c.RemedyText())
}

// SetRemedy is like SetReason for the remedy.
func (c *Condition) SetRemedy(format string, args ...any) {
	c.setTexts(c.ReasonText(), message.Format(format, args...))
}

// At returns the condition as it reads at a place. The first place must be the node that has created the condition.
func (c Condition) At(p message.Place) Condition {
	if c.OK() && c.Remedy == "" && c.Detail == nil {
		return c
	}
	d := c.detail()
	d.Reason = c.ReasonText()
	d.Remedy = c.RemedyText()
	d.Local = d.Local || c.Code.isLocal()
	c.Reason, c.Remedy, d = p.Render(d)
	if d.Reason.IsPlain() { // sites report over metered links
		d.Reason = nil
	}
	if d.Remedy.IsPlain() && d.Remedy.String() == c.Remedy {
		d.Remedy = nil
	}
	c.Detail = &d
	return c
}

// Cause identifies the problem by its code and the subjects of its remedy. Conditions that one action ends have the
// same cause. The result depends neither on the wording nor on the names of nodes.
func (c Condition) Cause() string {
	return strings.Join(append([]string{string(c.Code), c.detail().Cause}, c.detail().Remedy.SubjectIDs()...), " ")
}

// OK reports whether c is healthy.
func (c Condition) OK() bool { return !c.Status.WorseThan(StatusOK) }

// Worst returns the first of the most severe conditions, or a healthy Condition if there are none.
func Worst(conditions ...Condition) Condition {
	worst := Condition{Status: StatusOK}
	for _, c := range conditions {
		if c.Status.WorseThan(worst.Status) {
			worst = c
		}
	}
	return worst
}

func (c Condition) detail() message.Detail {
	if c.Detail == nil {
		return message.Detail{}
	}
	return *c.Detail
}

func (c *Condition) setTexts(reason, remedy message.Text) {
	cause := c.detail().Cause
	c.Reason = reason.String()
	c.Remedy = remedy.String()
	c.Detail = nil
	if !reason.IsPlain() || !remedy.IsPlain() || cause != "" {
		c.Detail = &message.Detail{Cause: cause, Reason: reason, Remedy: remedy}
	}
}

// Severity says how a problem alerts an operator. Its values appear in JSON and in metric labels.
//
// The commands, the page, the metrics and the log show a problem of every severity. The severity decides only whether
// the problem also raises an alarm: a failing exit code, a webhook and a Prometheus alert.
type Severity string

// The severities, from lowest to highest.
const (
	SeverityAdvice   Severity = "advice"   // nothing has failed; no status changes, and no alarm is raised
	SeverityNotice   Severity = "notice"   // the status is waiting, and no alarm is raised
	SeverityWarning  Severity = "warning"  // work continues, but a further failure would stop it
	SeverityCritical Severity = "critical" // the status is stuck
)

// Compare returns a positive number if s is higher than other. An unknown severity is the lowest.
func (s Severity) Compare(other Severity) int {
	order := []Severity{SeverityAdvice, SeverityNotice, SeverityWarning, SeverityCritical}
	return slices.Index(order, s) - slices.Index(order, other)
}

// IsAlarm reports whether a problem of this severity raises an alarm.
func (s Severity) IsAlarm() bool { return s.Compare(SeverityWarning) >= 0 }

// Severity returns the severity of a problem. A stuck condition is always critical, and the [Policy] of its code decides
// for a waiting one.
func (c Condition) Severity() Severity {
	if c.Status == StatusStuck {
		return SeverityCritical
	}
	return c.Code.Policy().Waiting
}

// NoWorker returns the condition of a pool whose workers come and go, while it has none. That is normal, so only the age of
// a job raises an alarm.
func NoWorker(code Code, cluster string) Condition {
	work := message.Run("work", message.Choice("INVITATION")).With("--", message.Choice("COMMAND"))
	return Waiting(code, "cluster "+cluster+" has no worker",
		message.Format("start one on any machine with %s; %s creates an invitation, and a member needs only %s", work.Mention(),
			message.RunOnMember("invite").With("--work").Mention(), message.Run("work").With("--from").Mention()))
}
