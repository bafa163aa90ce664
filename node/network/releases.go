package network

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/network/release"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// versionTimeout bounds the request for a member's version.
const versionTimeout = 2 * time.Second

// releaseWatch finds the members and sites that are too old; see package release. Only its loop uses it.
type releaseWatch struct {
	pool    *membership.Pool
	sites   *fleet.Tracker
	clients *clientPool
	tables  *tableStore

	versions map[string]statedVersion // by node id
}

// statedVersion is the version of one incarnation of a member.
type statedVersion struct {
	incarnation uint64
	version     string
}

// loop passes the nodes that are too old to the table store after each change, until ctx ends.
func (w *releaseWatch) loop(ctx context.Context) {
	var backoff retry.Backoff
	for {
		gossip := w.pool.Changed()
		tooOld, isComplete := w.findMembers(ctx)
		maps.Copy(tooOld, w.sites.TooOld())
		w.tables.setTooOld(tooOld)
		var again <-chan time.Time
		if isComplete {
			backoff.Reset()
		} else {
			again = time.After(backoff.Next(retry.Control))
		}
		select {
		case <-ctx.Done():
			return
		case <-gossip:
		case <-w.sites.ReleaseChanged():
		case <-again:
		}
	}
}

// findMembers returns the names of the running members that are too old, by node id. isComplete is false if a member
// has not stated its version.
func (w *releaseWatch) findMembers(ctx context.Context) (tooOld map[string]string, isComplete bool) {
	tooOld = map[string]string{}
	isComplete = true
	for _, one := range w.pool.Members() {
		if !one.Reachable() {
			delete(w.versions, one.NodeID)
			continue
		}
		node := release.Node{Level: one.Level}
		if node.NeedsVersion() {
			var err error
			node.Version, err = w.versionOf(ctx, one)
			isComplete = isComplete && err == nil
		}
		if node.IsTooOld() {
			tooOld[one.NodeID] = one.Name
		}
	}
	return tooOld, isComplete
}

// versionOf asks each incarnation of a member for its version once.
func (w *releaseWatch) versionOf(ctx context.Context, one membership.Member) (string, error) {
	if known, isKnown := w.versions[one.NodeID]; isKnown && known.incarnation == one.Incarnation {
		return known.version, nil
	}
	c, err := w.clients.get(one.HTTP())
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	st, err := c.Status(ctx)
	if err != nil {
		return "", err
	}
	w.versions[one.NodeID] = statedVersion{one.Incarnation, st.Version}
	return st.Version, nil
}

// Refusal returns why this node exchanges no files with another node, or a healthy condition. Only a member knows the
// releases of other nodes. The channel of [Network.Table] signals a change.
func (n *Network) Refusal(nodeID string) spool.Condition {
	if name, isTooOld := n.tables.tooOldNodes()[nodeID]; isTooOld {
		return release.Refusal(name)
	}
	return spool.Condition{}
}

// CheckSender returns an error if a node is too old to deliver files.
func (n *Network) CheckSender(nodeID string) error {
	if name, isTooOld := n.tables.tooOldNodes()[nodeID]; isTooOld {
		return release.Error(name)
	}
	return nil
}

// tooOldProblems returns a problem for each member that is too old, sorted by name. A site has it in its own condition.
func (m *Member) tooOldProblems() (all []MemberProblem) {
	tooOld := m.tables.tooOldNodes()
	for _, one := range m.pool.Members() {
		if name, isTooOld := tooOld[one.NodeID]; isTooOld {
			all = append(all, MemberProblem{name, one.Since, release.Refusal(name)})
		}
	}
	slices.SortFunc(all, func(a, b MemberProblem) int { return strings.Compare(a.Name, b.Name) })
	return all
}
