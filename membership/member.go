package membership

import (
	"net"
	"strconv"
	"time"
)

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
