package httpapi

import (
	"cmp"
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
	// Nodes is set only with ?all, and is sorted by name. Problems then has the problems of all these nodes, each once.
	Nodes []SurveyedNode `json:"nodes,omitempty"`
	// Unfinished is set only with ?all. It has the inboxes with unfinished files, of Nodes and of the sites that are in contact.
	Unfinished []InboxWork `json:"unfinished,omitempty"`
}

// SurveyedNode says whether a list of problems covers a node. Sites are not listed, because members know their problems.
type SurveyedNode struct {
	Name   string `json:"name"`
	NodeID string `json:"node_id,omitempty"`
	Error  string `json:"error,omitempty"` // why the node's problems are unknown; empty on success
	// Skipped is set for a node that has an inbox but is no member. It cannot be queried, which is not a fault.
	Skipped bool    `json:"skipped,omitempty"`
	Backlog Backlog `json:"backlog,omitzero"` // omitted if no file waits
}

// ListedProblem is one cause in a node's list of problems.
type ListedProblem struct {
	// ID identifies the cause, as in notifications. All members give a problem of the network the same id.
	ID       string         `json:"id"`
	Severity spool.Severity `json:"severity"` // advice, notice, warning or critical; the last two raise alarms
	// Kind is the kind of the subject: node, outbox, inbox, queue, member, network, cluster, site, fleet or expect.
	Kind string `json:"kind"`
	Name string `json:"name"` // of the subject
	// Node is set only with ?all, and names the node that has the problem. For a problem of the network, it names the
	// member that reports it, unless that is the responding member.
	Node string `json:"node,omitempty"`
	// CollectorName names the collector of a queue or inbox, such as "prices on shop-4". Name has its id.
	CollectorName string `json:"collector_name,omitempty"`
	// Host is set if the subject is a site that is a worker of the command work. It is that worker's host.
	Host string `json:"host,omitempty"`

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
	p.Code = c.Code
	p.Detail = c.Detail
}

// Condition returns the problem's condition.
func (p ListedProblem) Condition() spool.Condition {
	return newCondition(p.Status, p.Reason, p.Remedy, p.Since, p.Code, p.Detail)
}

// Summary returns the reason. It begins with the node, if that is set, and with the subject, unless the reason itself
// names subjects of that kind.
func (p ListedProblem) Summary() string {
	node := ""
	if p.Node != "" {
		node = p.Node + ": "
	}
	switch p.Kind {
	case SourceNode, SourceMember, SourceNetwork, SourceCluster, SourceFleet:
		return node + p.Reason
	}
	if p.Host != "" {
		return node + "worker " + p.Name + " on " + p.Host + ": " + p.Reason
	}
	return node + p.Kind + " " + cmp.Or(p.CollectorName, p.Name) + ": " + p.Reason
}

// Sentence returns the summary and the remedy, as in the warnings of [Health].
func (p ListedProblem) Sentence() string {
	if p.Remedy == "" {
		return p.Summary()
	}
	return p.Summary() + "; " + p.Remedy
}

// Notified is the response to GET /v1/internal/notified: what a member knows of one webhook's messages about the network.
type Notified struct {
	HasWebhook bool `json:"has_webhook"`
	// Throttled is set while the member's rate limit delays its next message.
	Throttled bool `json:"throttled,omitempty"`
	// Sent has the last event that the webhook has received from any member, by the id of the problem.
	Sent map[string]SentEvent `json:"sent,omitempty"`
	// Alarming has the ids of the problems that the member still observes.
	Alarming []string `json:"alarming,omitempty"`
}

// SentEvent is an event that a webhook has received.
type SentEvent struct {
	State string `json:"state"`  // equal for two events of which the second would report nothing new
	AgeMS int64  `json:"age_ms"` // time since it was sent
}
