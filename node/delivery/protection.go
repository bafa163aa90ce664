package delivery

import (
	"net/netip"
	"slices"
	"strings"
)

// A retained file survives the loss of a machine only if its sender and its collector are on different machines.

// preferOtherNodes returns the collectors of a cluster in mode one that may get files. It leaves out the collectors
// on this node that acknowledge processed files, if a collector on another node is available.
func preferOtherNodes(members []*queue) []*queue {
	if !slices.ContainsFunc(members, (*queue).retainsOnOwnNode) {
		return members
	}
	others := slices.DeleteFunc(slices.Clone(members), (*queue).retainsOnOwnNode)
	if slices.ContainsFunc(others, (*queue).acceptsUrgent) {
		return others
	}
	return members
}

// retainsOnOwnNode reports whether the collector runs on this node and acknowledges processed files.
func (q *queue) retainsOnOwnNode() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.collector.receipts == retainingReceipt && q.onOwnNodeLocked()
}

func (q *queue) onOwnNodeLocked() bool { return q.u.cfg.Node != "" && q.collector.node == q.u.cfg.Node }

// onOwnMachineLocked reports whether the collector's address belongs to this machine.
func (q *queue) onOwnMachineLocked() bool {
	address := q.collector.endpoint.Address
	at, err := netip.ParseAddrPort(address)
	return strings.HasPrefix(address, "localhost:") || err == nil && at.Addr().IsLoopback()
}

func (q *queue) receipts() receiptKind {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.collector.receipts
}

// unprotected returns [Retained.Unprotected] for a queue. It is empty until the collector has issued a receipt.
func (r *router) unprotected(q *queue) string {
	kind := q.receipts()
	if kind == noReceipt || kind == finalReceipt && !slices.ContainsFunc(r.members[q.cluster], func(other *queue) bool { return other.receipts() == retainingReceipt }) {
		return ""
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	name := diagnosis{q: q}.collector()
	switch {
	case !q.collector.listed:
		return ""
	case q.collector.legacy:
		return name + " runs bucket-relay for Node.js, which does not acknowledge processed files"
	case kind == finalReceipt:
		return name + " does not acknowledge processed files, unlike other collectors of its cluster; set `acknowledge: processed` for it, which needs release 0.5.0"
	case q.u.cfg.MaxAge > 0:
		return "the outbox has max_age, so it deletes each file at its receipt"
	case q.onOwnNodeLocked():
		return name + " runs on this node, so both copies of a file are on one machine"
	case q.onOwnMachineLocked():
		return name + " runs on this machine, so both copies of a file are on one machine"
	}
	return ""
}
