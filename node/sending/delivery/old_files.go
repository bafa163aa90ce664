package delivery

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// RouteOld is the [outbox.OldRoute] for these routes. It needs no uploader, and ignores the health of the collectors. A
// file may go to a draining collector, which may already have it.
func (r Routes) RouteOld(f outbox.OldFile) (to []intake.Recipient, _ intake.Reason) {
	if why := r.Selection.FilterReason(f.Name); why.Text != "" && len(f.Collectors) == 0 {
		return nil, why
	}
	names, why := r.Rules.Clusters(f.Name, f.Size)
	if len(names) == 0 {
		return nil, why
	}
	var groups [][]intake.Recipient
	if len(f.Collectors) == 0 {
		for _, name := range names {
			in, reason := r.oldRecipientsIn(name, f.Name)
			if len(in) == 0 {
				return nil, reason
			}
			groups = append(groups, in)
		}
	}
	for _, id := range f.Collectors {
		in, reason := r.oldRecipientsFor(fsm.CollectorID(id), names, f.Name)
		if len(in) == 0 {
			return nil, reason
		}
		groups = append(groups, in)
	}
	for _, recipient := range slices.Concat(groups...) {
		if !slices.Contains(to, recipient) { // rules may name a cluster twice
			to = append(to, recipient)
		}
	}
	return to, intake.Reason{}
}

// oldRecipientsIn returns all collectors of a cluster in mode all, and otherwise the collector for the file's routing key.
func (r Routes) oldRecipientsIn(cluster fsm.ClusterName, name string) (to []intake.Recipient, _ intake.Reason) {
	cl, isKnown := r.Table.Clusters[cluster]
	if !isKnown {
		return nil, reasonUnknownCluster(cluster)
	}
	if len(cl.Collectors) == 0 {
		return nil, reasonNoCollectors(cluster)
	}
	if !routing.IsAll(cl.Mode) {
		prefer := routing.Prefer(routing.KeyOf(cl, name))
		first := slices.MinFunc(cl.Collectors, func(a, b fsm.Collector) int { return prefer(a.ID, b.ID) })
		return []intake.Recipient{recipientIn(cl, first.ID)}, intake.Reason{}
	}
	for _, c := range cl.Collectors {
		to = append(to, recipientIn(cl, c.ID))
	}
	return to, intake.Reason{}
}

// oldRecipientsFor returns the queue for a file that is bound to one collector. The binding holds while the rules lead to
// that collector. In mode all it always holds, because the other collectors have the file.
func (r Routes) oldRecipientsFor(id fsm.CollectorID, clusters []fsm.ClusterName, name string) ([]intake.Recipient, intake.Reason) {
	for _, cluster := range clusters {
		cl := r.Table.Clusters[cluster]
		if slices.ContainsFunc(cl.Collectors, func(c fsm.Collector) bool { return c.ID == id }) {
			return []intake.Recipient{recipientIn(cl, id)}, intake.Reason{}
		}
	}
	if cl, isKnown := r.Table.Clusters[clusters[0]]; isKnown && routing.IsAll(cl.Mode) {
		return []intake.Recipient{recipientIn(cl, id)}, intake.Reason{}
	}
	return r.oldRecipientsIn(clusters[0], name)
}

func recipientIn(cl fsm.Cluster, id fsm.CollectorID) intake.Recipient {
	return intake.Recipient{Queue: outbox.QueueName(string(cl.Name), string(id)), Fixed: routing.IsAll(cl.Mode)}
}
