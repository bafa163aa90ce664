package health

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Kind is the kind of a Subject. Its values appear in the log and in the metric relay_status.
type Kind string

// The kinds of subjects.
const (
	KindNode   Kind = "node"
	KindOutbox Kind = "outbox"
	KindInbox  Kind = "inbox"
	KindQueue  Kind = "queue"
	KindSite   Kind = "site"
	// KindExpect is an entry of the setting expect. Like a site, it concerns the network and not one member.
	KindExpect Kind = "expect"
	// KindFleet stands for many sites with one problem. It too concerns the network.
	KindFleet Kind = "fleet"
	// KindMember is another member, and KindNetwork stands for all members together.
	KindMember  Kind = "member"
	KindNetwork Kind = "network"
	KindCluster Kind = "cluster"
)

// IsOfNetwork reports whether subjects of this kind are no part of one node, so that all members have their issues.
func (k Kind) IsOfNetwork() bool {
	return k != KindNode && k != KindOutbox && k != KindInbox && k != KindQueue
}

// Subject is the part of a node, or the site, that an Issue affects.
type Subject struct {
	Kind Kind
	Name string
}

// Issue returns an issue of the subject. cause distinguishes it from the subject's other issues.
func (s Subject) Issue(cause string, c spool.Condition) Issue {
	return Issue{Subject: s, Condition: c, Cause: s.Cause(cause)}
}

// Cause returns the [Issue.Cause] of the subject's issue with the given cause.
func (s Subject) Cause(cause string) string { return string(s.Kind) + " " + s.Name + ": " + cause }

// Issue is one problem. Its condition is never ok, even if the issue is only advice.
type Issue struct {
	Subject
	spool.Condition
	// Cause identifies the issue over time. It must not depend on the wording of Reason or Remedy, because the ids
	// of notifications are derived from it. It is the same for all affected queues.
	Cause  string
	Files  int           // number of affected files; 0 if unknown
	Oldest time.Duration // age of the oldest affected file; 0 if unknown
	// Deadline is the latest deadline that was missed, or zero. If it advances, webhooks get the problem again.
	Deadline time.Time
	// IsMinor makes a waiting issue a notice, whatever its code is.
	IsMinor bool
	// HidesAlarms marks a reason why an alarm may not arrive. The node's warnings have it whatever its severity is.
	HidesAlarms bool
	// IsLogged marks advice that its source has already logged.
	IsLogged bool
}

// Severity returns how the issue alerts an operator.
func (i Issue) Severity() spool.Severity {
	if i.IsMinor && i.Status != spool.StatusStuck {
		return spool.SeverityNotice
	}
	return i.Condition.Severity()
}

// ID returns 16 hex digits that identify the cause on the given node. All members give an issue of the network the same id.
func (i Issue) ID(node string) string {
	cause := i.Cause
	if !i.Kind.IsOfNetwork() {
		cause = node + " " + cause
	}
	sum := sha256.Sum256([]byte(cause))
	return hex.EncodeToString(sum[:8])
}

// Affecting returns the issue with Files and Oldest set. A zero oldest means that the age is unknown.
func (i Issue) Affecting(files int, oldest time.Time) Issue {
	i.Files = files
	if !oldest.IsZero() {
		i.Oldest = max(0, time.Since(oldest))
	}
	return i
}

// ForSpool returns the issue as the condition of its outbox or inbox. The reason names the queue if
// the subject is one, unless it names the queue's inbox already.
func (i Issue) ForSpool() spool.Condition {
	if i.Kind == KindQueue && !i.namesItsInbox() {
		i.SetReason("%s: %s", message.Queue(i.Name), i.ReasonText())
	}
	return i.Condition
}

// ForNode returns the issue as the condition of the node. The reason names the subject unless that
// is the node, or the reason names it already.
func (i Issue) ForNode() spool.Condition {
	if i.OK() {
		return i.Condition
	}
	// A site reports only its worst issue, and members must notice when that becomes another.
	i.Condition = i.WithCause(fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(i.Cause))))
	switch i.Kind {
	case KindNode, KindFleet, KindMember, KindNetwork, KindCluster:
		return i.Condition
	}
	if i.Kind == KindQueue && i.namesItsInbox() {
		return i.Condition
	}
	reason := i.ReasonText().Within(i.Name) // an outbox without a name is called by its path
	i.SetReason("%s %s: %s", i.Kind, message.Subject{Kind: message.Kind(i.Kind), ID: i.Name}, reason)
	return i.Condition
}

// namesItsInbox reports whether the reason of a queue's issue names the queue's inbox, which has the same name.
func (i Issue) namesItsInbox() bool {
	for _, part := range i.ReasonText() {
		isInbox := part.Subject != nil && part.Subject.Kind == message.KindCollector
		if isInbox && strings.HasSuffix(i.Name, "@"+part.Subject.ID) {
			return true
		}
	}
	return false
}

// Failure is a change that a reload could not make.
type Failure struct {
	Cause  string // names the change, and does not depend on the wording
	Reason message.Text
}

// Worst returns the first of the most severe issues. If there are none, or only advice, the result has status ok.
func Worst(issues []Issue) Issue {
	worst := Issue{Condition: spool.Condition{Status: spool.StatusOK}}
	severity := spool.SeverityAdvice
	for _, i := range issues {
		if !i.OK() && i.Severity().Compare(severity) > 0 {
			worst = i
			severity = i.Severity()
		}
	}
	return worst
}
