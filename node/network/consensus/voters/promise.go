package voters

import (
	"fmt"
	"slices"
	"time"
)

// Query is a node's request to another node to bootstrap a network together.
type Query struct {
	From    string   // node id
	Name    string   // the initiator's human-readable name
	Expect  int      // the initiator's bootstrap_expect
	Members []string // ids of the proposed voters
}

// Answer is the response to a Query.
type Answer struct {
	OK        bool     // the node agrees, and promises not to bootstrap another network for a while
	HasState  bool     // the node is already part of a network
	NetworkID string   // id of that network, if known
	Expect    int      // the node's bootstrap_expect
	Members   []string // ids of the voters that the node would choose
	Reason    string   // why the node does not agree
}

// Answer responds to a node that wants to bootstrap a network with this node. Agreement is an
// exclusive promise: for 30 s, this node agrees with no other node and does not bootstrap a network
// itself. Answer does not block and is safe for concurrent use.
func (b *Bootstrapper) Answer(q Query) Answer {
	v := b.survey()
	a := Answer{HasState: b.HasState(), NetworkID: v.network, Expect: b.Expect, Members: ids(v.agreeing[:min(len(v.agreeing), b.Expect)])}
	switch asked := slices.Sorted(slices.Values(q.Members)); {
	case a.HasState || a.NetworkID != "":
		a.Reason = "it already belongs to a network"
	case b.Expect == 0:
		a.Reason = "it has no bootstrap_expect, so it only joins an existing network"
	case q.Expect != b.Expect:
		a.Reason = fmt.Sprintf("its bootstrap_expect is %d, not %d", b.Expect, q.Expect)
	case len(v.networked) > 0:
		a.Reason = "it has found an existing network on " + names(v.networked)
	case len(asked) == 0 || !slices.Equal(asked, a.Members):
		a.Reason = fmt.Sprintf("it has found %d of %d nodes: %s", len(v.agreeing), b.Expect, names(v.agreeing))
	case q.From != a.Members[0]:
		a.Reason = "the node with the lowest id must start the bootstrap"
	default:
		a.Reason = b.promise(q.From)
	}
	a.OK = a.Reason == ""
	return a
}

// promise binds this node to one initiator until a deadline. An initiator makes a promise to
// itself.
type promise struct {
	to    string
	until time.Time
}

func (p promise) holds() bool { return p.to != "" && time.Now().Before(p.until) }

// promise binds this node to the initiator with the given id, or returns the reason why it cannot.
// An unexpired promise to another node cannot be overridden. If this node is an initiator itself,
// it gives way only to an initiator with a lower id, and its own attempt then fails in commit.
func (b *Bootstrapper) promise(to string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	bound := b.promised.holds()
	switch {
	case b.committed:
		return "it is already bootstrapping a network"
	case bound && b.promised.to == b.Self && to > b.Self:
		return "it is starting a bootstrap itself"
	case bound && b.promised.to != b.Self && b.promised.to != to:
		return "it has already agreed to a bootstrap by node " + b.displayName(b.promised.to)
	}
	b.promised = promise{to: to, until: time.Now().Add(promiseLifetime)}
	return ""
}

// begin starts this node's own attempt: as the initiator, the node makes a promise to itself. If
// that is not possible, begin returns the reason why it cannot.
func (b *Bootstrapper) begin() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.promised.holds() && b.promised.to != b.Self {
		return fmt.Sprintf("forming the network: agreed to a bootstrap by node %s", b.displayName(b.promised.to))
	}
	b.promised = promise{to: b.Self, until: time.Now().Add(promiseLifetime)}
	return ""
}

// commit is the point of no return, after which this node makes no more promises. If the attempt
// can no longer proceed, commit returns the reason.
func (b *Bootstrapper) commit() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.promised.to != b.Self {
		return fmt.Sprintf("forming the network: gave way to a bootstrap by node %s", b.displayName(b.promised.to))
	}
	if !b.promised.holds() {
		// This process was suspended, so the promises of the other nodes may have expired too.
		return "forming the network: the other nodes did not respond in time"
	}
	b.committed = true
	return ""
}

// displayName returns a node's name for messages.
func (b *Bootstrapper) displayName(id string) string {
	return DisplayName(id, b.Members.Members(), nil)
}

// release undoes begin and commit.
func (b *Bootstrapper) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.committed = false
	if b.promised.to == b.Self {
		b.promised = promise{}
	}
}
