package delivery

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// A retained file survives the loss of a machine only if its sender and its collector are on different machines.

// preferOtherNodes returns the collectors of a cluster in mode one that may get files. It leaves out the collectors
// on this node that acknowledge processed files, if another collector is healthy and accepts files.
func (r *router) preferOtherNodes(queues []*queue) []*queue {
	isHere := func(q *queue) bool { return r.RetainingHere[q.id] }
	if len(r.RetainingHere) == 0 || !slices.ContainsFunc(queues, isHere) {
		return queues
	}
	others := slices.DeleteFunc(slices.Clone(queues), isHere)
	if slices.ContainsFunc(others, (*queue).acceptsUrgent) {
		return others
	}
	return queues
}

// isOwnAddress reports whether a host:port belongs to this machine. It resolves no names.
func (e *environment) isOwnAddress(address string) bool {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return strings.HasPrefix(address, "localhost:")
	}
	return at.Addr().IsLoopback() || (e.cfg.OwnAddrs != nil && slices.Contains(e.cfg.OwnAddrs(), at.Addr().Unmap()))
}

func (q *queue) receipts() receiptKind {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.collector.receipts
}

// inboxOption is an option of an inbox, and the first release that has it.
type inboxOption struct{ name, release string }

// unprotected returns [Retained.Unprotected] for a queue. It is empty until the collector has issued a receipt.
func (r *router) unprotected(q *queue) message.Text {
	kind := q.receipts()
	asksForRetention := func(other *queue) bool { return other.receipts() == retainingReceipt }
	clusterRetainsNothing := kind == finalReceipt && !slices.ContainsFunc(r.listed[q.cluster], asksForRetention)
	if kind == noReceipt || clusterRetainsNothing {
		return nil
	}
	missing := inboxOption{name: "processed", release: "0.5.0"}
	if slices.ContainsFunc(r.listed[q.cluster], func(other *queue) bool { return other.worker.isWorker() }) {
		missing = inboxOption{name: "worker", release: "0.10.0"}
	}
	return q.unprotected(kind, r.RetainingHere[q.id], missing)
}

// unprotected is [router.unprotected] for a queue whose cluster retains files. kind describes the collector's last
// receipt, and isHere says that the collector runs on this node. option makes an inbox like the others of its cluster.
func (q *queue) unprotected(kind receiptKind, isHere bool, option inboxOption) message.Text {
	q.mu.Lock()
	defer q.mu.Unlock()
	name := diagnosis{q: q}.collector()
	switch {
	case !q.collector.listed:
		return nil
	case q.collector.legacy:
		return message.Format("%s runs bucket-relay for Node.js, which does not acknowledge processed files", name)
	case kind == finalReceipt:
		site := message.Choice("SITE")
		if node := q.nodeNameLocked(); node != "" {
			site = message.Site(node)
		}
		setting := string(q.cluster) + "," + option.name
		return message.Format("%s does not acknowledge processed files, unlike other inboxes of its cluster; run %s, "+
			"or for a site run %s; its node needs release %s", name, message.AddAtCollector(q.id, setting),
			message.RunOnMember("sites set", site).With("--collect", message.Word(setting)), option.release)
	case q.env.cfg.MaxAge > 0:
		return message.Of("the outbox has max_age, so it deletes each file at its receipt")
	case isHere:
		return message.Format("%s runs on this node, so both copies of a file are on one machine", name)
	case q.env.isOwnAddress(q.collector.endpoint.Address):
		return message.Format("%s runs on this machine, so both copies of a file are on one machine", name)
	}
	return nil
}
