package spool

import (
	"cmp"
	"time"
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

// Code identifies a kind of problem for programs, which must not depend on the wording of a reason. Its
// values appear in JSON. A problem has a Code only if some program treats it specially.
type Code string

// The codes of problems.
const (
	CodePaused       Code = "paused"       // an operator has paused the outbox, queue or collector
	CodeSendWindow   Code = "send-window"  // files wait for the next send window
	CodeUnclaimed    Code = "unclaimed"    // files stay in the outbox
	CodeDeadLetters  Code = "dead-letters" // there are dead letters, or files wait behind one
	CodeEachBlocked  Code = "each-blocked" // `bucket-relay each` cannot process files
	CodeFetch        Code = "fetch"        // `bucket-relay fetch` has stopped, is blocked, or fails for some files
	CodeRetained     Code = "retained"     // files that are delivered and not processed approach or reach a limit
	CodeUnregistered Code = "unregistered" // a collector is not in the table
	CodeWebhook      Code = "webhook"      // notifications do not reach a webhook
)

// Condition is the health of a queue, an outbox, an inbox or a node. The code that detects a problem
// creates the Condition, and the same value reaches the API, the page, the metrics and the log.
// The zero value is healthy.
type Condition struct {
	Status Status    `json:"status"`
	Code   Code      `json:"reason_code,omitempty"` // may be empty
	Reason string    `json:"reason,omitempty"`      // what is wrong and why
	Remedy string    `json:"remedy,omitempty"`      // what an operator can do; required if Status is StatusStuck
	Since  time.Time `json:"since,omitzero"`        // when the problem began; zero if the source does not know
}

// Waiting returns a Condition that ends without an operator.
func Waiting(reason, remedy string) Condition {
	return Condition{Status: StatusWaiting, Reason: reason, Remedy: remedy}
}

// Stuck returns a Condition that lasts until an operator acts.
func Stuck(reason, remedy string) Condition {
	return Condition{Status: StatusStuck, Reason: reason, Remedy: remedy}
}

// WithCode returns c with the given code.
func (c Condition) WithCode(code Code) Condition {
	c.Code = code
	return c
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
