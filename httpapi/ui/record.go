package ui

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// timeoutsAllowed is the number of consecutive timeouts that do not mark a node as down.
const timeoutsAllowed = 1

// record holds the known state of one node. Only watchLoop uses it.
type record struct {
	node       *httpapi.Client
	configured bool // listed in Config.Nodes, so never removed
	stop       context.CancelFunc

	state    State
	since    time.Time
	reason   string // why it is not up
	polled   bool   // in this run
	timeouts int    // consecutive timeouts

	responded bool // at least once; the fields below are invalid until then
	status    httpapi.Status
	spools    []httpapi.Spool
	members   *httpapi.Members
	clusters  *httpapi.Clusters

	memberName string // name from the member list, used until the node responds
	counts     counts
}

// address returns the node's admin API address as host:port.
func (r *record) address() string {
	u, err := url.Parse(r.node.Addr())
	if err != nil {
		return r.node.Addr()
	}
	return u.Host
}

// displayName returns the node's name, or its address if the name is unknown.
func (r *record) displayName() string {
	switch {
	case r.responded && r.status.Name != "":
		return r.status.Name
	case r.memberName != "":
		return r.memberName
	}
	return r.address()
}

// setState sets the state and reason. It updates since only if the state changes.
func (r *record) setState(s State, at time.Time, reason string) {
	if r.state != s {
		r.state, r.since = s, at
	}
	r.reason = reason
}

// apply records a poll result and adds new deliveries to flows. A node is down after one
// connection error or two consecutive timeouts.
func (r *record) apply(a pollResult, flows map[flowKey]uint64) {
	r.polled = true
	switch {
	case a.err == nil:
		r.timeouts = 0
		r.applyResponse(a, flows)
	case errors.Is(a.err, errTimeout):
		if r.timeouts++; r.timeouts > timeoutsAllowed {
			r.setState(StateDown, a.at, "not responding")
		}
	case errors.Is(a.err, httpapi.ErrNoNode):
		r.setState(StateDown, a.at, "unreachable")
	default:
		r.setState(StateUnknown, a.at, "unexpected response: "+truncate(a.err.Error()))
	}
}

// applyResponse records a successful poll.
func (r *record) applyResponse(a pollResult, flows map[flowKey]uint64) {
	r.setState(StateUp, a.at, "")
	r.status, r.spools, r.responded = a.status, a.spools.Spools, true
	if a.members != nil {
		r.members = a.members
	}
	if a.clusters != nil {
		r.clusters = a.clusters
	}
	r.counts.add(r.displayName(), a, flows)
}

// isLeader reports whether the node is up and claims to be the leader.
func (r *record) isLeader() bool { return r.state == StateUp && r.status.Role == httpapi.RoleLeader }

// runsRaft reports whether the node is up and belongs to a network that elects a leader.
func (r *record) runsRaft() bool {
	switch r.status.Role {
	case httpapi.RoleLeader, httpapi.RoleVoter, httpapi.RoleNonvoter, httpapi.RoleFollower:
		return r.state == StateUp
	}
	return false
}

// truncate makes untrusted text valid UTF-8 and short enough to display.
func truncate(s string) string {
	const limit = 200
	if s = strings.ToValidUTF8(s, "?"); len(s) <= limit {
		return s
	}
	return fmt.Sprintf("%s…", strings.ToValidUTF8(s[:limit], ""))
}
