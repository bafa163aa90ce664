package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// reloadOrder is a request to reload, with its origin.
type reloadOrder struct {
	httpapi.ReloadRequest
	connection string // the remote address of an HTTP request, or ""
	hasBody    bool
}

// applyGuarded applies a configuration. Every reload passes through it. If the configuration lacks a network key that
// is in use, the order decides: the node removes the network key, keeps it and applies the rest, or changes nothing.
// The caller holds n.reading.
func (n *Node) applyGuarded(next config.Config, order reloadOrder) (httpapi.Reloaded, error) {
	// The command `reload` of version 0.6.0 consents by repeating a cancelled request on its connection, without a body.
	repeatsCancelled := order.connection != "" && order.connection == n.cancelledOn && !order.hasBody
	n.cancelledOn = ""
	lockout := n.lockedOutBy(next.Security.Keys)
	var kept spool.Condition
	switch {
	case lockout == nil:
	case order.AvoidLockout:
		n.cancelledOn = order.connection
		n.state.SetKeptKeys(n.describeKept(next.Security, *lockout))
		return httpapi.Reloaded{Lockout: lockout, Cancelled: true}, nil
	case order.AllowLockout || repeatsCancelled:
		n.log.Warn("the reload removes a network key that is in use", "by", listDependents(*lockout),
			"remedy", n.cfg.Place().Text(message.Format("to admit them again, put the network key back with %s", addKeyCommand())))
	default:
		kept = n.describeKept(next.Security, *lockout)
		next.Security.Keys = next.Security.Keys.Union(n.access.Guard().Ring())
	}
	done, err := n.apply(next)
	if err != nil {
		return done, err
	}
	n.state.SetKeptKeys(kept)
	done.Lockout = lockout
	if kept.Reason != "" {
		done.KeptKeys = n.viewer().View().Text(message.Format("%s; %s", kept.ReasonText(), kept.RemedyText()))
		done.Warnings = append(done.Warnings, done.KeptKeys)
	}
	return done, nil
}

// lockedOutBy returns the members, sites and tokens that this node would reject with other network keys, or nil if
// there are none. Only a member knows them.
func (n *Node) lockedOutBy(next *keyring.Ring) *httpapi.KeyDependents {
	fleet, err := n.fleetAdmin()
	if err != nil || next == nil || n.access.Guard() == nil {
		return nil
	}
	present := n.access.Guard().Ring()
	if len(present.Without(next)) == 0 {
		return nil
	}
	var all httpapi.KeyDependents
	if found := fleet.LockedOutBy(n.life, next); found != nil {
		all = *found
	}
	members, _ := n.network.Members() // fails only on a node that is no member
	for _, m := range members.Members {
		isPeer := m.NodeID != n.id.Get().NodeID && m.NeedsNetworkKey()
		isUnknown := len(m.Keys) == 0 && m.State == "failed" // absent since this node started
		losesLastKey := slices.ContainsFunc(m.Keys, present.Has) && !slices.ContainsFunc(m.Keys, next.Has)
		if isPeer && (isUnknown || losesLastKey) {
			all.Members = append(all.Members, m.Name)
		}
	}
	if all.IsEmpty() {
		return nil
	}
	return &all
}

// describeKept returns the condition of a node that keeps network keys which its key file lacks.
func (n *Node) describeKept(file config.Security, users httpapi.KeyDependents) spool.Condition {
	ids := strings.Join(n.access.Guard().Ring().Without(file.Keys), ", ")
	return spool.Stuck(spool.CodeConfiguration,
		fmt.Sprintf("%s lacks the network key %s, which the node keeps only until it restarts; at the last reload, removing it would have locked out %s",
			file.KeyFile, ids, listDependents(users)),
		message.Format("put the network key back with %s, from another member's key file or a backup; or follow %s without a restart; to lock them out, run %s",
			addKeyCommand(), message.Run("key status"), message.Run("reload").With("--yes")))
}

func addKeyCommand() message.Command { return message.Run("key add", message.Choice("FILE")) }

// listDependents names the first few dependents of a network key.
func listDependents(all httpapi.KeyDependents) string {
	const maxNamed = 3
	var names []string
	for _, name := range all.Members {
		names = append(names, "member "+name)
	}
	for _, s := range all.Sites {
		names = append(names, "site "+s.Name)
	}
	for _, t := range all.Tokens {
		names = append(names, "token "+t.ID)
	}
	switch {
	case len(names) == 0:
		return "any tokens that only the leader can list"
	case len(names) > maxNamed:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
	}
	return strings.Join(names, ", ")
}
