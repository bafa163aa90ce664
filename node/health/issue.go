package health

import (
	"fmt"
	"hash/crc32"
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
	KindSite   Kind = "site" // only in the log and the notifications of a member
	// KindExpect is an entry of the setting expect. Like a site, it concerns the network and not one member.
	KindExpect Kind = "expect"
	// KindFleet stands for many sites with one problem. It too concerns the network.
	KindFleet Kind = "fleet"
)

// Subject is the part of a node, or the site, that an Issue affects.
type Subject struct {
	Kind Kind
	Name string
}

// Issue returns an issue of the subject. cause distinguishes it from the subject's other issues.
func (s Subject) Issue(cause string, c spool.Condition) Issue {
	return Issue{Subject: s, Condition: c, Cause: string(s.Kind) + " " + s.Name + ": " + cause}
}

// Issue is one problem that delays or stops work.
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
// the subject is one.
func (i Issue) ForSpool() spool.Condition {
	if i.Kind == KindQueue {
		i.SetReason("%s: %s", message.Queue(i.Name), i.ReasonText())
	}
	return i.Condition
}

// ForNode returns the issue as the condition of the node. The reason names the subject unless that
// is the node.
func (i Issue) ForNode() spool.Condition {
	if i.OK() {
		return i.Condition
	}
	// A site reports only its worst issue, and members must notice when that becomes another.
	i.Condition = i.WithCause(fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(i.Cause))))
	if i.Kind == KindNode || i.Kind == KindFleet {
		return i.Condition
	}
	reason := i.ReasonText().Within(i.Name) // an outbox without a name is called by its path
	i.SetReason("%s %s: %s", i.Kind, message.Subject{Kind: message.Kind(i.Kind), ID: i.Name}, reason)
	return i.Condition
}

// Failure is a change that a reload could not make.
type Failure struct {
	Cause  string // names the change, and does not depend on the wording
	Reason message.Text
}

// Worst returns the first of the most severe issues. If there are none, the result has status ok.
func Worst(issues []Issue) Issue {
	worst := Issue{Condition: spool.Condition{Status: spool.StatusOK}}
	for _, i := range issues {
		if i.Status.WorseThan(worst.Status) {
			worst = i
		}
	}
	return worst
}
