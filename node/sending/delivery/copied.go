package delivery

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// ForCopier returns the routes of a copied directory.
func (r Routes) ForCopier() copydir.Routes {
	out := copydir.Routes{Selection: r.Selection, Urgent: r.Urgent, Targets: map[string][]string{}, Listed: map[string]bool{}}
	for name, cl := range r.Table.Clusters {
		for _, c := range cl.Collectors {
			out.Listed[outbox.QueueName(string(name), "")] = true
			out.Listed[outbox.QueueName(string(name), string(c.ID))] = true
		}
	}
	for _, name := range r.Selectable() {
		unassigned := outbox.QueueName(string(name), "")
		out.Targets[unassigned] = copyTargets(r.Table.Clusters[name])
		if r.AwaitsWorker(name) {
			out.Targets[unassigned] = []string{unassigned}
			out.Listed[unassigned] = true
			out.EmptyPools = append(out.EmptyPools, unassigned)
		}
	}
	out.Admit = func(f intake.File) (routed intake.File) {
		routed.To, routed.Reason = r.unassignedRecipients(f, out.Targets)
		return routed
	}
	return out
}

// Selectable returns the clusters that the rules may choose.
func (r Routes) Selectable() []fsm.ClusterName {
	if named := r.Rules.Named(); len(named) > 0 {
		return named
	}
	return r.Table.Names()
}

func copyTargets(cl fsm.Cluster) (targets []string) {
	for _, c := range cl.Collectors {
		switch {
		case c.State == fsm.StateDraining:
		case routing.IsAll(cl.Mode):
			targets = append(targets, outbox.QueueName(string(cl.Name), string(c.ID)))
		default:
			return []string{outbox.QueueName(string(cl.Name), "")}
		}
	}
	return targets
}

// unassignedRecipients is like router.recipients, but leaves the choice of collectors open.
func (r Routes) unassignedRecipients(f intake.File, targets map[string][]string) (to []intake.Recipient, _ intake.Reason) {
	clusters, reason := r.Rules.Clusters(f.Name, f.Stat.Size)
	for _, name := range clusters {
		unassigned := intake.Recipient{Queue: outbox.QueueName(string(name), "")}
		switch cl, isKnown := r.Table.Clusters[name]; {
		case !isKnown:
			return nil, reasonUnknownCluster(name)
		case len(cl.Collectors) == 0 && len(targets[unassigned.Queue]) == 0:
			return nil, reasonNoCollectors(name)
		case len(targets[unassigned.Queue]) == 0:
			return nil, reasonAllDraining(name)
		case !slices.Contains(to, unassigned):
			to = append(to, unassigned)
		}
	}
	return to, reason
}

// Enqueue is [outbox.Outbox.Enqueue]. It chooses the collectors of an unassigned file as it does for a new file.
func (u *Uploader) Enqueue(from disk.Dir, files []outbox.Staged) error {
	defer u.endClaim()
	for i, f := range files {
		files[i].To = u.resolveUnassigned(f)
	}
	return u.outbox.Enqueue(from, files)
}

func (u *Uploader) resolveUnassigned(f outbox.Staged) (resolved []intake.Recipient) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, to := range f.To {
		var chosen []intake.Recipient
		if cluster, collector, _ := outbox.CutQueueName(to.Queue); collector == "" {
			chosen, _ = u.router.recipientsIn(u.router.Table.Clusters[fsm.ClusterName(cluster)], f.Name, false)
		}
		if len(chosen) == 0 {
			resolved = append(resolved, to)
		} else {
			resolved = append(resolved, chosen...)
		}
	}
	slices.SortFunc(resolved, func(a, b intake.Recipient) int { return cmp.Compare(a.Queue, b.Queue) })
	return slices.CompactFunc(resolved, func(a, b intake.Recipient) bool { return a.Queue == b.Queue })
}
