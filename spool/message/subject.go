package message

import "strings"

// Kind is the kind of a Subject. Its values appear in JSON.
type Kind string

// The kinds of subjects.
const (
	KindWord      Kind = ""       // an argument that names nothing, such as a flag
	KindChoice    Kind = "choice" // an argument that only the operator can choose
	KindCollector Kind = "collector"
	KindInbox     Kind = "inbox" // a collector of the node that has the problem
	KindQueue     Kind = "queue"
	KindOutbox    Kind = "outbox"
	KindCluster   Kind = "cluster"
	KindSite      Kind = "site"
	KindMember    Kind = "member"
	KindNode      Kind = "node" // the node that has the problem
	KindPath      Kind = "path"
	KindOutboxDir Kind = "outbox-dir" // an outbox, identified by its path
	KindInboxDir  Kind = "inbox-dir"  // an inbox, identified by its path
	KindCommand   Kind = "command"    // see Command.Mention
)

// Subject is something that a reason or remedy names, or an argument of a command.
type Subject struct {
	// Kind is collector, inbox, queue, outbox, cluster, site, member, node, expect, path, outbox-dir, inbox-dir or command.
	// An argument that the operator must choose has the kind choice, and any other argument has none.
	Kind Kind   `json:"kind,omitempty"`
	ID   string `json:"id,omitempty"`   // the id of a collector, inbox or queue; otherwise the name or the word
	Name string `json:"name,omitempty"` // what people read or type instead of the id, if that is known
}

// Collector returns the phrase "inbox NAME". node is the name of the collector's node, and may be empty. It is
// shown beside the id if the reader does not know the collector.
func Collector[S ~string](id S, node string) Text {
	s := CollectorID(id)
	if node != "" {
		s.Name = s.ID + " on " + node
	}
	return Format("inbox %s", s)
}

// CollectorID returns the subject for a collector.
func CollectorID[S ~string](id S) Subject { return Subject{Kind: KindCollector, ID: string(id)} }

// Inbox returns the subject for a collector of this node. It does not get the name of another node's collector that
// has the same id.
func Inbox[S ~string](id S) Subject { return Subject{Kind: KindInbox, ID: string(id)} }

// Queue returns the subject for the queue CLUSTER@ID or CLUSTER@.
func Queue(name string) Subject { return Subject{Kind: KindQueue, ID: name} }

// Outbox returns the subject for an outbox.
func Outbox(name string) Subject { return Subject{Kind: KindOutbox, ID: name} }

// Cluster returns the subject for a cluster.
func Cluster[S ~string](name S) Subject { return Subject{Kind: KindCluster, ID: string(name)} }

// Site returns the subject for a site.
func Site(name string) Subject { return Subject{Kind: KindSite, ID: name} }

// Member returns the subject for a member.
func Member(name string) Subject { return Subject{Kind: KindMember, ID: name} }

// Path returns the subject for a file or directory.
func Path(path string) Subject { return Subject{Kind: KindPath, ID: path} }

// PathAfter is like Path, for a phrase that ends with the path, such as "open PATH". See [Text.Within].
func PathAfter(words, path string) Subject {
	return Subject{Kind: KindPath, ID: path, Name: words + " " + path}
}

// OutboxDir returns the subject for the outbox at a path.
func OutboxDir(path string) Subject { return Subject{Kind: KindOutboxDir, ID: path} }

// InboxDir returns the subject for the inbox at a path.
func InboxDir(path string) Subject { return Subject{Kind: KindInboxDir, ID: path} }

// ThisNode returns the subject that reads "this node" there, and as the node's name elsewhere.
func ThisNode() Subject { return Subject{Kind: KindNode} }

// Word returns a literal argument.
func Word(word string) Subject { return Subject{ID: word} }

// Choice returns an argument that only the operator can choose, such as ID. Do not use it for a value that the node knows.
func Choice(placeholder string) Subject { return Subject{Kind: KindChoice, ID: placeholder} }

// String renders the subject like [Text.String].
func (s Subject) String() string { return Text{{Subject: &s}}.String() }

// ShortName returns the name of a collector as an operator reads it. If a node has a cluster of its own,
// the name does not repeat itself: "shop-1 on shop-1" becomes "shop-1". The JSON fields for names have the full name.
func ShortName(name string) string {
	cluster, rest, _ := strings.Cut(name, " on ")
	if node, _, _ := strings.Cut(rest, " ("); node == cluster {
		return rest
	}
	return name
}
