package delivery

import (
	"net/netip"
	"slices"
	"strings"
)

// A retained file survives the loss of a machine only if its sender and its collector are on different machines.

// preferOtherNodes returns the collectors of a cluster in mode one that may get files. It leaves out the collectors
// on this node that acknowledge processed files, if another collector is healthy and accepts files.
func (r *router) preferOtherNodes(members []*queue) []*queue {
	isHere := func(q *queue) bool { return r.RetainingHere[q.id] }
	if len(r.RetainingHere) == 0 || !slices.ContainsFunc(members, isHere) {
		return members
	}
	others := slices.DeleteFunc(slices.Clone(members), isHere)
	if slices.ContainsFunc(others, (*queue).acceptsUrgent) {
		return others
	}
	return members
}

// isOwnAddress reports whether a host:port belongs to this machine. It resolves no names.
func (u *Uploader) isOwnAddress(address string) bool {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return strings.HasPrefix(address, "localhost:")
	}
	return at.Addr().IsLoopback() || u.cfg.OwnAddrs != nil && slices.Contains(u.cfg.OwnAddrs(), at.Addr().Unmap())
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
		return name + " does not acknowledge processed files, unlike other collectors of its cluster; set `acknowledge: processed` for it, " +
			"or for a site run `bucket-relay sites set SITE --collect " + string(q.cluster) + ",processed` on a member; its node needs release 0.5.0"
	case q.u.cfg.MaxAge > 0:
		return "the outbox has max_age, so it deletes each file at its receipt"
	case r.RetainingHere[q.id]:
		return name + " runs on this node, so both copies of a file are on one machine"
	case q.u.isOwnAddress(q.collector.endpoint.Address):
		return name + " runs on this machine, so both copies of a file are on one machine"
	}
	return ""
}
