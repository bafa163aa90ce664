package httpapi

import (
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// SourceExpect is the source of a problem that an [Expectation] reports.
const SourceExpect = "expect"

// The states of an [Expectation].
const (
	ExpectOK      = "ok"      // no file is overdue
	ExpectMissing = "missing" // a file is overdue
	ExpectUnknown = "unknown" // no file is known to be overdue, but the member cannot tell for all senders
	ExpectPending = "pending" // the member has not read the history yet
)

// Expectation is a member's result for one entry of its setting expect.
type Expectation struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster"`
	State   string `json:"state"` // ok, missing, unknown (the member cannot tell) or pending (not evaluated yet)
	// Senders counts the senders that must have delivered a file. An entry without `from` has at most one.
	Senders int `json:"senders"`
	// Missing has the sorted names of the senders whose file is overdue. The name * stands for any sender.
	Missing []string `json:"missing,omitempty"`
	// Unknown has the sorted names of the senders whose file was not found in an incomplete history.
	Unknown []string `json:"unknown,omitempty"`

	Status string          `json:"status" schema:"Condition"`
	Reason string          `json:"reason,omitempty"`      // why the status is not ok
	Remedy string          `json:"remedy,omitempty"`      // what an operator can do
	Code   spool.Code      `json:"reason_code,omitempty"` // the kind of problem, as in the node's status
	Detail *message.Detail `json:"detail,omitempty"`
	Since  *time.Time      `json:"since,omitempty"` // when the status became waiting or stuck, in UTC
}

// SetCondition sets Status, Code, Reason, Remedy, Detail and Since.
func (e *Expectation) SetCondition(c spool.Condition) {
	e.Status, e.Reason, e.Remedy, e.Since = conditionFields(c)
	e.Code = c.Code
	e.Detail = c.Detail
}

// Condition returns the expectation's condition.
func (e Expectation) Condition() spool.Condition {
	return newCondition(e.Status, e.Reason, e.Remedy, e.Since, e.Code, e.Detail)
}

// Overdue has the expectations with an overdue file, by the lower-case name of the sender.
type Overdue map[string][]Expectation

// OverdueBySender indexes expectations by their missing senders.
func OverdueBySender(all []Expectation) Overdue {
	overdue := Overdue{}
	for _, e := range all {
		for _, sender := range e.Missing {
			overdue[strings.ToLower(sender)] = append(overdue[strings.ToLower(sender)], e)
		}
	}
	return overdue
}

// Of returns the expectations whose file is overdue from a sender.
func (o Overdue) Of(sender string) []Expectation { return o[strings.ToLower(sender)] }

// SharedSettings is the response to GET /v1/internal/settings. It has a checksum of each setting that all
// members should share. A checksum is empty if the setting is absent.
type SharedSettings struct {
	Expect string `json:"expect,omitempty"`
	Notify string `json:"notify,omitempty"` // too short to identify a webhook's URL
	// Webhooks is the number of webhooks.
	Webhooks int `json:"webhooks,omitempty"`
	// Expectations has each entry of expect as a value of the flag --expect, by name.
	Expectations map[string]string `json:"expectations,omitempty"`
}
