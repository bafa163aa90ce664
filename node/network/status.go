package network

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Table returns the node's current table, and a channel that is closed when the table or the set of
// absent collectors changes.
func (n *Network) Table() (fsm.Table, <-chan struct{}) { return n.tables.get() }

// Replace installs a new static table.
func (n *Network) Replace(t fsm.Table) {
	t.Index = n.tables.index() + 1
	n.tables.replace(t)
}

// Down returns the absent collectors and those whose nodes gossip cannot reach. Uploaders choose
// them last, and their pending deliveries wait.
func (n *Network) Down() map[fsm.CollectorID]bool { return n.tables.down() }

// Clusters returns the table in its wire format, with the liveness of the collectors.
func (n *Network) Clusters() httpapi.Clusters {
	table, _ := n.tables.get()
	out := httpapi.NewClusters(table, n.alive())
	out.MarkAbsent(n.tables.absentees())
	out.NetworkID = n.ID()
	if n.cfg.Kind() == config.KindClient {
		names := n.names.PresentNodes()
		for name, cluster := range out.Clusters {
			out.Clusters[name] = cluster.WithNodeNames(names)
		}
	}
	if m, _ := n.parts(); m != nil {
		current := m.leaderName() != ""
		out.HasLeader, out.Keys = &current, keyNames(n.guard.KeyNames())
		if n.guard != nil {
			out.Members = m.sites.Announced()
		}
	}
	return out
}

// alive returns a function that reports whether a collector's node is reachable. It returns nil
// unless this node is a member.
func (n *Network) alive() func(fsm.Collector) bool {
	if m, _ := n.parts(); m != nil {
		return m.alive()
	}
	return nil
}

// remedyDisk is the remedy for a member whose disk is full or hangs.
const remedyDisk = "check that the disk of data_dir works and has free space; files are still delivered in the meantime"

// Status fills in the network fields of st. If the network keeps the node from being ready, the
// result is waiting, and has a remedy if one is known.
func (n *Network) Status(st *httpapi.Status) spool.Condition {
	var reason string
	var remedy message.Text
	code := spool.CodeNetwork
	st.Index, st.NetworkID = n.tables.index(), n.ID()
	st.NetworkGeneration = n.id.Get().NetworkGeneration
	if c := n.Outdated(); !c.OK() {
		st.Role = httpapi.RoleFollower
		return c
	}
	m, c := n.parts()
	switch {
	case m != nil:
		peer := m.peer.Status()
		st.Role, st.Leader, reason = httpapi.Role(peer.Role), m.leaderName(), m.reason(peer)
		if reason == "" && st.NetworkID == "" {
			reason = errNoNetworkID.Error()
		}
		n.warnOfDelisted(st)
	case c != nil:
		st.Role = httpapi.RoleClient
		obstacle := c.follower.obstacle.get()
		code, reason, remedy = cmp.Or(obstacle.Code, code), obstacle.Reason, obstacle.RemedyText()
	case n.isStatic():
		st.Role = httpapi.RoleStatic
	case n.notOpenReason() != "":
		reason, remedy = n.notOpenReason(), message.Of(remedyDisk)
	}
	switch {
	case n.HasLeft():
		reason = "left the network"
	case n.Leaving():
		reason = "leaving the network"
	case m != nil && reason != "" && m.peer.Status().NoDisk:
		remedy = message.Of(remedyDisk)
	case m != nil && reason != "":
		remedy = message.First(m.waitCondition().RemedyText(), m.remedy())
	}
	if reason == "" {
		return spool.Condition{}
	}
	return spool.Waiting(code, reason, remedy)
}

// AwaitingTable returns why a client node or a waiting member has never received a table, with the remedy for
// its files. Otherwise it returns a healthy condition.
func (n *Network) AwaitingTable() spool.Condition {
	const remedyLink = "the files are sent once a server responds; if this lasts, check the link and network.servers"
	m, c := n.parts()
	switch {
	case m != nil && m.IsWaiting():
		return spool.Waiting(spool.CodeNetwork, "this member waits for its network",
			message.Format("the files are kept; %s shows the next step", message.Run("status")))
	case c == nil || !n.tables.isEmpty() || c.follower.status() == "":
		return spool.Condition{}
	case !c.follower.obstacle.causedBy(errNoResponseYet).OK():
		return spool.Waiting(spool.CodeNetwork, errNoResponseYet.Error(), remedyLink)
	}
	return spool.Waiting(spool.CodeNetwork, "no server has sent the table yet", remedyLink)
}

// TokenRejection returns why the servers do not accept a client node's token. It returns "" if they
// accept it or do not respond, and on other kinds of nodes.
func (n *Network) TokenRejection() string {
	_, c := n.parts()
	if c == nil {
		return ""
	}
	return c.follower.obstacle.causedBy(httpapi.ErrNoToken, keyring.ErrOtherKey).Reason
}

// Registration is the registration status of a local collector.
type Registration struct {
	ID    fsm.CollectorID
	Spool string
	// Condition is healthy if the collector is registered. It is stuck if a token is rejected or a
	// conflict lasts. Otherwise it is waiting, and has a remedy only if the registration was not sent.
	spool.Condition
}

// Registrations returns the status of all local collectors, or nil in a static network.
func (n *Network) Registrations() []Registration {
	var out []Registration
	for _, r := range n.all() {
		c := r.obstacle.get()
		if !c.OK() && n.cfg.Kind() != config.KindClient {
			c = spool.Waiting(spool.CodeUnregistered, c.Reason, "")
		}
		out = append(out, Registration{r.stored().ID, r.cfg.Spool, spool.Worst(n.conflictFault(r), c)})
	}
	return out
}

// remedyUnsent is the remedy for the errors of Host.RegistrationErr.
const remedyUnsent = "if this persists, check the link to the servers, any proxy on it, and the disk of data_dir; the inbox then registers by itself"

// obstacle records why an operation cannot proceed. The zero value means no obstacle. Safe for
// concurrent use.
type obstacle struct {
	remedies config.TokenRemedies
	cluster  fsm.ClusterName // of a registration; empty otherwise

	mu          sync.Mutex
	condition   spool.Condition // stuck if an operator must act on a client node's error
	cause       error           // may be nil
	conflicting time.Time       // since when every attempt has ended in a conflict; zero otherwise
}

// set records a reason and the error that caused it. An empty reason clears the obstacle.
func (o *obstacle) set(reason string, err error) {
	reason = withoutOutcome(reason)
	o.mu.Lock()
	defer o.mu.Unlock()
	if !errors.Is(err, httpapi.ErrConflict) {
		o.conflicting = time.Time{}
	} else if o.conflicting.IsZero() {
		o.conflicting = time.Now()
	}
	switch {
	case reason == "":
		o.condition = spool.Condition{}
	case errors.Is(err, httpapi.ErrForbidden) && o.cluster != "":
		o.condition = spool.Stuck(spool.CodeToken, reason, o.remedies.Scope("--collect", o.cluster))
	case errors.Is(err, httpapi.ErrNoToken), errors.Is(err, httpapi.ErrForbidden), errors.Is(err, keyring.ErrOtherKey):
		o.condition = spool.Stuck(spool.CodeToken, reason, o.remedies.Rejected())
	case errors.Is(err, httpapi.ErrWrongNetwork):
		o.condition = spool.Stuck(spool.CodeNetwork, reason, remedyOtherNetwork)
	case errors.Is(err, proxy.ErrDenied):
		o.condition = spool.Stuck(spool.CodeNetwork, reason, site.RemedyProxy)
	case keyring.IsProxyFault(err):
		o.condition = spool.Stuck(spool.CodeNetwork, reason, site.RemedyPassThrough)
	case errors.Is(err, httpapi.ErrOutdated):
		o.condition = spool.Stuck(spool.CodeNetwork, reason, "upgrade those members; the collector then registers by itself")
	case site.IsUnsent(err):
		o.condition = spool.Waiting(spool.CodeNetwork, reason, remedyUnsent)
	default:
		o.condition = spool.Waiting(spool.CodeNetwork, reason, "")
	}
	o.cause = err
}

func (o *obstacle) get() spool.Condition {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.condition
}

// causedBy returns the condition if its cause is one of the given errors, and otherwise a healthy one.
func (o *obstacle) causedBy(causes ...error) spool.Condition {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !slices.ContainsFunc(causes, func(err error) bool { return errors.Is(o.cause, err) }) {
		return spool.Condition{}
	}
	return o.condition
}

// conflict returns the reason and the start of the current conflict, or the zero time if there is
// no conflict.
func (o *obstacle) conflict() (reason string, since time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.condition.Reason, o.conflicting
}

// Leaving reports whether a call to Leave is in progress.
func (n *Network) Leaving() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.phase == leaving
}
