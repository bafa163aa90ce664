package membership

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// How long a member is listed after it goes away.
const (
	failedRetention = 72 * time.Hour // failed or stopped temporarily
	leftRetention   = time.Hour      // left permanently
)

// entry is a member and its gossip name.
type entry struct {
	Member
	name        string
	tcpOnly     bool // the last successful probe worked only over TCP
	unconfirmed bool // only a replaced instance of memberlist has reported the member
	restarted   bool // the member last joined as a new process
}

// recordOutage starts or continues the outage of a reachable member that goes away.
func (e *entry) recordOutage(now time.Time) {
	if e.Outage.Since.IsZero() || e.isSteady(now) || e.Intent != IntentNone {
		e.Outage = Outage{Since: now}
		return
	}
	e.Outage.Relapses++
	if e.restarted {
		e.Outage.Crashes++
	}
}

// table holds this node and the newest incarnation of every other known node. The pool's mutex
// guards it, and callers pass in the current time.
type table struct {
	self   Member
	others map[string]*entry // by node id
}

func newTable(self Member) *table { return &table{self: self, others: make(map[string]*entry)} }

// setAlive marks an incarnation of a node as alive and stores its metadata. It reports whether that
// incarnation has just joined.
func (t *table) setAlive(m Member, now time.Time) (joined bool) {
	old := t.others[m.NodeID]
	m.State = StateAlive
	m.Since = now
	if old != nil {
		m.Outage = old.Outage
	}
	if old != nil && old.name == m.gossipName() && old.Reachable() {
		m.Since = old.Since
		t.others[m.NodeID] = &entry{Member: m, name: old.name, tcpOnly: old.tcpOnly, restarted: old.restarted}
		return false
	}
	t.others[m.NodeID] = &entry{Member: m, name: m.gossipName(), restarted: old != nil && old.name != m.gossipName()}
	return true
}

// setGone marks the incarnation with the given gossip name as failed or left. It ignores a
// superseded incarnation. It returns the member and whether the table changed.
func (t *table) setGone(gossip string, now time.Time) (Member, bool) {
	e := t.find(gossip)
	if e == nil || !e.Reachable() {
		return Member{}, false
	}
	e.recordOutage(now)
	e.State = StateFailed
	e.Since = now
	e.tcpOnly = false
	if e.Intent != IntentNone {
		e.State = StateLeft
	}
	return e.Member, true
}

// isSuperseded reports whether a later incarnation of m's node is alive. A later incarnation that is
// dead does not count. A node whose data directory was restored from a backup starts with a lower
// incarnation than before, and would otherwise be rejected for the three days that the dead
// incarnation stays listed.
func (t *table) isSuperseded(m Meta) bool {
	if m.NodeID == t.self.NodeID {
		return m.Incarnation < t.self.Incarnation
	}
	e := t.others[m.NodeID]
	return e != nil && e.Reachable() && e.Incarnation > m.Incarnation
}

// setSuspect records that a member missed this node's probe.
func (t *table) setSuspect(gossip string) bool {
	e := t.find(gossip)
	if e == nil || e.State != StateAlive {
		return false
	}
	e.State = StateSuspect
	return true
}

// setResponsive clears the suspicion of a member. direct is true if the member responded to this
// node's probe, and false if gossip reported it alive.
func (t *table) setResponsive(gossip string, direct bool) bool {
	e := t.find(gossip)
	if e == nil {
		return false
	}
	regainsUDP := direct && e.tcpOnly
	changed := e.State == StateSuspect || regainsUDP
	if e.State == StateSuspect {
		e.State = StateAlive
	}
	e.tcpOnly = e.tcpOnly && !direct
	return changed
}

// setTCPOnly records that a member responded to a probe over TCP but not over UDP.
func (t *table) setTCPOnly(gossip string) bool {
	e := t.find(gossip)
	if e == nil || e.tcpOnly || !e.Reachable() {
		return false
	}
	e.tcpOnly = true
	return true
}

// drop removes an incarnation of a node that is now rejected.
func (t *table) drop(gossip string) bool {
	e := t.find(gossip)
	if e != nil {
		delete(t.others, e.NodeID)
	}
	return e != nil
}

// forget removes a failed or departed node. A live node stays, because its next message would add
// it again.
func (t *table) forget(nodeID string) bool {
	e := t.others[nodeID]
	if e == nil || e.Reachable() {
		return false
	}
	delete(t.others, nodeID)
	return true
}

// expire removes failed and departed nodes whose retention time has passed.
func (t *table) expire(now time.Time) (changed bool) {
	for id, e := range t.others {
		keep := failedRetention
		if e.Intent == IntentLeave {
			keep = leftRetention
		}
		if !e.Reachable() && now.Sub(e.Since) > keep {
			delete(t.others, id)
			changed = true
		}
	}
	return changed
}

// foreign returns the members that belong to another network.
func (t *table) foreign() []Member {
	var out []Member
	for _, e := range t.others {
		if otherNetwork(t.self.NetworkID, e.NetworkID) {
			out = append(out, e.Member)
		}
	}
	return out
}

// otherNetwork reports whether two network ids conflict. An empty id matches any network.
func otherNetwork(a, b string) bool { return a != "" && b != "" && a != b }

// find returns the entry for a gossip name, or nil.
func (t *table) find(gossip string) *entry {
	id, _, _ := strings.Cut(gossip, ".")
	e := t.others[id]
	if e == nil || e.name != gossip {
		return nil
	}
	return e
}

// members returns a copy of all members, including this node, sorted by node id.
func (t *table) members() []Member {
	out := make([]Member, 0, len(t.others)+1)
	out = append(out, t.self)
	for _, e := range t.others {
		m := e.Member
		if e.tcpOnly {
			m.Reason = fmt.Sprintf("the node responds over TCP but not over UDP; allow UDP traffic to and from %s", m.Address)
		}
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b Member) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return out
}

// reachable counts the other members that are alive or suspected.
func (t *table) reachable() (n int) {
	for _, e := range t.others {
		if e.Reachable() {
			n++
		}
	}
	return n
}

// addresses returns the gossip addresses of the other live members and, in random order, those of
// failed or stopped members that may return.
func (t *table) addresses() (live map[string]bool, gone []string) {
	live = make(map[string]bool)
	for _, e := range t.others {
		switch {
		case e.Reachable():
			live[e.Address] = true
		case e.Intent != IntentLeave:
			gone = append(gone, e.Address)
		}
	}
	rand.Shuffle(len(gone), func(i, j int) { gone[i], gone[j] = gone[j], gone[i] })
	return live, gone
}

// State is a member's liveness as seen by this node.
type State string

// The member states. They are unordered.
const (
	// StateAlive means that the member responds to probes or is reported alive by other nodes.
	StateAlive State = "alive"
	// StateSuspect means that the member missed this node's last probe. It counts as alive until it
	// responds again or, about a second later, fails.
	StateSuspect State = "suspect"
	// StateFailed means that the member disappeared without notice.
	StateFailed State = "failed"
	// StateLeft means that the member announced that it would stop or leave. Intent says which.
	StateLeft State = "left"
)

// Member is a node as seen by this node.
type Member struct {
	Meta
	Address string // gossip host:port; the host is an IP address
	State   State
	Since   time.Time // local monotonic time at which it joined (alive, suspect) or went away (failed, left)
	Reason  string    // describes a problem with a live member; usually empty
	Outage  Outage    // the current or latest outage; zero if the member has never been away
}

// steadyAfter is how long a member must stay reachable to end an outage. A member that can only open connections is
// reachable for about a second after each of them.
const steadyAfter = 10 * time.Second

// Outage is a period in which a member is away, apart from returns that last less than steadyAfter.
type Outage struct {
	Since    time.Time // local monotonic time at which the member first went away
	Relapses int       // how often the member has returned and failed again
	Crashes  int       // the relapses in which it had returned as a new process
}

// IsFlapping reports whether m is in an outage in which it keeps returning briefly. It may be reachable now. One
// relapse does not count, because late messages can cause it at the end of a partition.
func (m Member) IsFlapping(now time.Time) bool {
	return m.Outage.Relapses > 1 && !m.isSteady(now)
}

func (m Member) isSteady(now time.Time) bool { return m.Reachable() && now.Sub(m.Since) >= steadyAfter }

// HTTP returns the member's HTTP host:port, or "" if it has none.
func (m Member) HTTP() string { return m.hostPort(m.HTTPPort) }

// Raft returns the member's raft host:port, or "" if it has none.
func (m Member) Raft() string { return m.hostPort(m.RaftPort) }

// Reachable reports whether m is alive or suspect. A suspect member may still be running.
func (m Member) Reachable() bool { return m.State == StateAlive || m.State == StateSuspect }

func (m Member) hostPort(port int) string {
	host := m.Advertise
	if host == "" {
		host, _, _ = net.SplitHostPort(m.Address)
	}
	if port == 0 || host == "" {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// Refusal describes a node that was rejected, or whose name or id conflicts with another node's.
// Both sides record it.
type Refusal struct {
	NodeID  string // of the offending node; empty if unknown
	Name    string // likewise
	Address string // gossip host:port
	Reason  string // self-contained message for operators
	At      time.Time
	// Fatal is set if this node is the offender. It must then not report itself as ready. In a name
	// clash, the offender is the node that does not keep the name; see hasPriority.
	Fatal bool
	// Clash is set for a name clash. At is then the time at which the clash began.
	Clash bool
	// Foreign is set if the node belongs to another network.
	Foreign bool
}
