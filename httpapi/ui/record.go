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

// missesAllowed is how many silences in a row a node is allowed.
const timeoutsAllowed = 1

// record is what is known about one node. All of it belongs to watchLoop.
type record struct {
	node       *httpapi.Client
	configured bool // in the configuration, so it is always drawn
	stop       context.CancelFunc

	state    State
	since    time.Time
	reason   string // why it is not up
	polled   bool   // in this run
	timeouts int    // silences since it was heard

	responded bool // ever; what follows is void before
	status    httpapi.Status
	spools    []httpapi.Spool
	members   *httpapi.Members
	clusters  *httpapi.Clusters

	memberName string // its name by the members list, while it was not heard
	counts     counts
}

// address is where the node's admin API is, as host:port.
func (r *record) address() string {
	u, err := url.Parse(r.node.Addr())
	if err != nil {
		return r.node.Addr()
	}
	return u.Host
}

// title is what to call the node: its name, or its address.
func (r *record) displayName() string {
	switch {
	case r.responded && r.status.Name != "":
		return r.status.Name
	case r.memberName != "":
		return r.memberName
	}
	return r.address()
}

// enter puts the node into a state, and notes since when if that is news.
func (r *record) setState(s State, at time.Time, reason string) {
	if r.state != s {
		r.state, r.since = s, at
	}
	r.reason = reason
}

// take files an answer, and adds what passed meanwhile to the flows. A node that
// refuses is down at once, one that hangs when it was silent twice.
func (r *record) apply(a pollResult, flows map[flowKey]uint64) {
	r.polled = true
	switch {
	case a.err == nil:
		r.timeouts = 0
		r.applyResponse(a, flows)
	case errors.Is(a.err, errTimeout):
		if r.timeouts++; r.timeouts > timeoutsAllowed {
			r.setState(StateDown, a.at, "does not answer")
		}
	case errors.Is(a.err, httpapi.ErrNoNode):
		r.setState(StateDown, a.at, "nobody answers there")
	default:
		r.setState(StateUnknown, a.at, "what answers is no node: "+truncate(a.err.Error()))
	}
}

// hear takes over what an answering node says.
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

// leads reports whether the node says that it leads, and can be believed: one
// that does not answer leads nobody.
func (r *record) isLeader() bool { return r.state == StateUp && r.status.Role == httpapi.RoleLeader }

// votes reports whether the node is part of a network that has a leader.
func (r *record) runsRaft() bool {
	switch r.status.Role {
	case httpapi.RoleLeader, httpapi.RoleVoter, httpapi.RoleNonvoter, httpapi.RoleFollower:
		return r.state == StateUp
	}
	return false
}

// short cuts what a stranger says to a length that can be shown.
func truncate(s string) string {
	const limit = 200
	if s = strings.ToValidUTF8(s, "?"); len(s) <= limit {
		return s
	}
	return fmt.Sprintf("%s…", strings.ToValidUTF8(s[:limit], ""))
}
