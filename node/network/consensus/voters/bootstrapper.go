package voters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
)

// Bootstrap timing.
const (
	bootstrapInterval = time.Second
	// promiseLifetime is how long a node's agreement binds it, and queryTimeout is the timeout for
	// querying the other nodes. queryTimeout is shorter, so that no node bootstraps on an expired
	// promise.
	promiseLifetime = 30 * time.Second
	queryTimeout    = 5 * time.Second
)

// Bootstrapper forms a new network. Among the nodes with the same Expect, only the node with the
// lowest id initiates the bootstrap. It proceeds only after all chosen nodes have promised not to
// form another network. All exported fields are required and must not change.
type Bootstrapper struct {
	Self    string // node id
	Expect  int    // number of nodes that form the network together; 0: this node only joins one
	Members Members
	// Ask sends a query to another node, at the host:port of its admin API.
	Ask func(ctx context.Context, http string, q Query) (Answer, error)
	// HasState and NetworkID report whether this node is already in a network. Bootstrap starts
	// raft with the given voters.
	HasState  func() bool
	NetworkID func() string
	Bootstrap func(ctx context.Context, servers []Server) error
	// SetReason receives the reason why there is no network yet, or "" once there is one.
	SetReason func(string)
	Logger    *slog.Logger

	mu        sync.Mutex
	promised  promise
	committed bool // this node is bootstrapping raft, so it makes no promises to others
}

// Run tries to form a network every second and on every gossip change. It returns when ctx ends or
// the node has raft state, from its own bootstrap or from a leader that added it.
func (b *Bootstrapper) Run(ctx context.Context) {
	ticker := time.NewTicker(bootstrapInterval)
	defer ticker.Stop()
	logged := ""
	for ctx.Err() == nil && !b.HasState() {
		changed := b.Members.Changed()
		reason := b.try(ctx)
		b.SetReason(reason)
		if reason != logged && reason != "" {
			b.Logger.Info("no network yet", "reason", reason)
		}
		logged = reason
		select {
		case <-ctx.Done():
		case <-ticker.C:
		case <-changed:
		}
	}
	b.SetReason("")
}

// FormAlone bootstraps a network of only this node, regardless of Expect. It fails if the node has a network or
// sees another member. It may be called while Run is running.
func (b *Bootstrapper) FormAlone(ctx context.Context) error {
	switch v := b.survey(); {
	case b.HasState() || v.network != "":
		return errors.New("this node already belongs to a network")
	case len(v.others) > 0:
		return errors.New("this node has found " + names(v.others))
	default:
		if reason := b.form(ctx, []Member{v.self}); reason != "" {
			return errors.New(reason)
		}
		return ctx.Err()
	}
}

// try makes one attempt and returns the reason why there is no network yet.
func (b *Bootstrapper) try(ctx context.Context) string {
	v := b.survey()
	switch {
	case b.Expect == 1 && v.network == "":
		return b.form(ctx, []Member{v.self})
	case v.network != "":
		return v.knownNetworkReason()
	case len(v.networked) > 0:
		return "waiting to be added to the network of " + names(v.networked)
	case b.Expect == 0 && len(v.others) == 0:
		return "waiting to join a network: no other member responds"
	case b.Expect == 0:
		return "waiting to join a network: no network has formed yet on " + names(v.others) + v.missingExpectHint()
	case v.differing.ID != "":
		return fmt.Sprintf("bootstrap_expect differs: %s has %d and this node has %d; set the same value on all nodes",
			v.differing.Name, v.differing.Expect, b.Expect)
	case v.clash != "":
		return fmt.Sprintf("two nodes are named %s; rename one of them", v.clash)
	case len(v.agreeing) < b.Expect:
		return fmt.Sprintf("forming the network: found %d of %d nodes (%s)", len(v.agreeing), b.Expect, names(v.agreeing)) + v.joinOnlySuffix()
	}
	chosen := v.agreeing[:b.Expect]
	if chosen[0].ID != b.Self {
		return fmt.Sprintf("forming the network: found %d of %d nodes (%s); waiting for %s to bootstrap it", len(chosen), b.Expect, names(chosen), chosen[0].Name)
	}
	return b.form(ctx, chosen)
}

// form queries the chosen nodes and bootstraps if all agree. This node must be the first of them.
// If form does not bootstrap, it returns the reason.
func (b *Bootstrapper) form(ctx context.Context, chosen []Member) string {
	if reason := b.begin(); reason != "" {
		return reason
	}
	defer b.release()
	if reason := b.queryAll(ctx, chosen); reason != "" {
		return fmt.Sprintf("forming the network: found %d of %d nodes, but %s", len(chosen), b.Expect, reason)
	}
	if reason := b.commit(); reason != "" {
		return reason
	}
	servers := make([]Server, len(chosen))
	for i, m := range chosen {
		servers[i] = Server{ID: m.ID, Address: m.Raft, Voter: true}
	}
	err := b.Bootstrap(ctx, servers)
	if ctx.Err() != nil && !b.HasState() {
		return "" // the node is shutting down
	}
	if err != nil && !b.HasState() { // the state may exist even though the call failed
		b.Logger.Error("cannot bootstrap the network", "err", err)
		return "cannot bootstrap the network: " + err.Error()
	}
	b.Logger.Info("network bootstrapped", "voters", names(chosen))
	return ""
}

// queryAll queries the other chosen nodes concurrently. It returns the first rejection in list order.
func (b *Bootstrapper) queryAll(ctx context.Context, chosen []Member) string {
	for _, m := range chosen {
		if m.Raft == "" {
			return m.Name + " has not announced its raft address"
		}
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	q := Query{From: b.Self, Name: chosen[0].Name, Expect: b.Expect, Members: ids(chosen)}
	reasons := make([]string, len(chosen))
	var wg sync.WaitGroup
	for i, m := range chosen {
		if m.ID != b.Self {
			wg.Go(func() { reasons[i] = b.queryOne(ctx, m, q) })
		}
	}
	wg.Wait()
	for _, reason := range reasons {
		if reason != "" {
			return reason
		}
	}
	if ctx.Err() != nil {
		return "the other nodes did not respond in time"
	}
	return ""
}

func (b *Bootstrapper) queryOne(ctx context.Context, m Member, q Query) string {
	answer, err := b.Ask(ctx, m.HTTP, q)
	switch {
	case err != nil:
		return fmt.Sprintf("%s cannot be queried: %v", m.Name, err)
	case !answer.OK:
		return fmt.Sprintf("%s rejected the bootstrap: %s", m.Name, answer.Reason)
	}
	return ""
}

// view is the member list as seen by a node without a network. It contains only members that are
// alive, sorted by id.
type view struct {
	self      Member
	network   string   // this node's network id, if known
	others    []Member // all but this node
	networked []Member // others that have raft state or a network
	agreeing  []Member // this node and those that expect the same number
	differing Member   // the first that expects another number
	clash     string   // a name that occurs twice in agreeing
}

// survey classifies the gossip members.
func (b *Bootstrapper) survey() view {
	v := view{self: Member{ID: b.Self}}
	members := slices.Clone(b.Members.Members())
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	taken := make(map[string]bool)
	for _, m := range members {
		if m.ID == b.Self {
			v.self = m
		} else if !m.Alive || m.Leaving {
			continue
		} else {
			v.others = append(v.others, m)
		}
		switch {
		case m.ID != b.Self && (m.HasState || m.NetworkID != ""):
			v.networked = append(v.networked, m)
		case m.ID == b.Self || m.Expect == b.Expect:
			v.agreeing = append(v.agreeing, m)
			if taken[m.Name] && v.clash == "" {
				v.clash = m.Name
			}
			taken[m.Name] = true
		case m.Expect != 0 && v.differing.ID == "":
			v.differing = m
		}
	}
	v.network = cmp.Or(b.NetworkID(), v.self.NetworkID)
	return v
}

// missingExpectHint returns a hint for the operator if no other node has bootstrap_expect.
func (v view) missingExpectHint() string {
	if slices.ContainsFunc(v.others, func(m Member) bool { return m.Expect != 0 }) {
		return ""
	}
	return "; to form one, set bootstrap_expect to the number of initial nodes on each of them"
}

// joinOnlySuffix returns a message suffix that names the nodes without bootstrap_expect.
func (v view) joinOnlySuffix() string {
	join := slices.DeleteFunc(slices.Clone(v.others), func(m Member) bool { return m.Expect != 0 })
	if len(join) == 0 {
		return ""
	}
	return "; without bootstrap_expect: " + names(join)
}

// knownNetworkReason explains why a node cannot yet follow its known network. It returns "" if a member
// with that network's raft state is alive.
func (v view) knownNetworkReason() string {
	for _, m := range v.networked {
		if m.HasState && m.NetworkID == v.network {
			return ""
		}
	}
	return "waiting for a node of network " + v.network + ": none is reachable; start a member, or add its gossip address to network.join and restart this node"
}

func names(members []Member) string {
	all := make([]string, len(members))
	for i, m := range members {
		all[i] = cmp.Or(m.Name, m.ID)
	}
	return strings.Join(all, ", ")
}

func ids(members []Member) []string {
	all := make([]string, len(members))
	for i, m := range members {
		all[i] = m.ID
	}
	slices.Sort(all)
	return all
}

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
