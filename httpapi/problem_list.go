package httpapi

import (
	"cmp"
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The kinds of subjects that belong to the network and not to one node, in addition to [SourceExpect].
const (
	SourceMember  = "member"
	SourceNetwork = "network"
	SourceCluster = "cluster"
	SourceSite    = "site"
	SourceFleet   = "fleet" // many sites with one problem
)

// ProblemList is the response to GET /v1/problems: every problem that a node knows. A member also lists the problems of
// the network and of its sites.
type ProblemList struct {
	Problems []ListedProblem `json:"problems"` // highest severity first
}

// ListedProblem is one cause in a node's list of problems.
type ListedProblem struct {
	// ID identifies the cause, as in notifications. All members give a problem of the network the same id.
	ID       string         `json:"id"`
	Severity spool.Severity `json:"severity"` // advice, notice, warning or critical; the last two raise alarms
	// Kind is the kind of the subject: node, outbox, inbox, queue, member, network, cluster, site, fleet or expect.
	Kind string `json:"kind"`
	Name string `json:"name"` // of the subject
	// CollectorName names the collector of a queue or inbox, such as "prices on shop-4". Name has its id.
	CollectorName string `json:"collector_name,omitempty"`

	Status string          `json:"status" schema:"Condition"`
	Reason string          `json:"reason"`
	Remedy string          `json:"remedy,omitempty"` // what an operator can do
	Code   spool.Code      `json:"reason_code,omitempty"`
	Detail *message.Detail `json:"detail,omitempty"`
	Since  *time.Time      `json:"since,omitempty"` // when the problem began, in UTC

	Files   int     `json:"files,omitempty"`    // number of affected files, if it is known
	OldestS float64 `json:"oldest_s,omitempty"` // age of the oldest affected file, if it is known
}

// SetCondition sets Status, Code, Reason, Remedy, Detail and Since.
func (p *ListedProblem) SetCondition(c spool.Condition) {
	p.Status, p.Reason, p.Remedy, p.Since = conditionFields(c)
	p.Code, p.Detail = c.Code, c.Detail
}

// Condition returns the problem's condition.
func (p ListedProblem) Condition() spool.Condition {
	return newCondition(p.Status, p.Reason, p.Remedy, p.Since, p.Code, p.Detail)
}

// Summary returns the reason. It begins with the subject, unless the reason itself names subjects of that kind.
func (p ListedProblem) Summary() string {
	switch p.Kind {
	case SourceNode, SourceMember, SourceNetwork, SourceCluster, SourceFleet:
		return p.Reason
	}
	return p.Kind + " " + cmp.Or(p.CollectorName, p.Name) + ": " + p.Reason
}

// Sentence returns the summary and the remedy, as in the warnings of [Health].
func (p ListedProblem) Sentence() string {
	if p.Remedy == "" {
		return p.Summary()
	}
	return p.Summary() + "; " + p.Remedy
}

// Problems returns the node's list of problems. A node of version 0.6.0 or older returns ErrNotFound.
func (c *Client) Problems(ctx context.Context) (ProblemList, error) {
	return get[ProblemList](ctx, c, "/v1/problems")
}
