package copydir

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Routes says where files go. It must not change after [Copier.SetRoutes].
type Routes struct {
	// Selection has the newest filter.
	Selection intake.Selection
	// Admit applies the rules to a file. The recipients are the unassigned queues of clusters that have Targets.
	Admit func(intake.File) intake.File
	// Urgent reports whether a name has high priority. It may be nil.
	Urgent func(name string) bool
	// Targets has the targets of each cluster that the rules can select, by the name of its unassigned queue.
	Targets map[string][]string
	// Listed has the queues of all collectors in the table, and their unassigned queues.
	// While it is empty, no feed ends.
	Listed map[string]bool
	// EmptyPools has the unassigned queues that are targets although no worker takes their files yet.
	EmptyPools []string
	// Granted has the sites that may collect a cluster in mode all, with the queues of their inboxes for it.
	Granted map[Grant][]string
}

// Grant is the right of a site to collect a cluster.
type Grant struct{ Cluster, Site string }

func (g Grant) feedID() ledger.FeedID {
	return ledger.FeedID{Target: g.Cluster + " " + g.Site, Lane: ledger.LaneAwaited}
}

// Inbox describes what an inbox does with the versions of a file.
type Inbox struct {
	Updates   bool   // a new version replaces the earlier one, and no other file
	ID        string // changes with its disk; "" unless the inbox is a mirror, with the option tree or replace
	Rollbacks int64  // from the [spool.Tally] of a mirror
	Machine   Machine
}

// Machine is [ledger.Machine].
type Machine = ledger.Machine

// Route applies Selection and Admit to a file.
func (r *Routes) Route(f intake.File) intake.File {
	selection := r.Selection
	selection.IsCopied = true
	return selection.Route(f, r.Admit)
}

// clusterQueuesOf returns the unassigned queues of the clusters that the rules choose for a recorded file. While one of them has
// no inbox, the earlier choice stands.
func (r *Routes) clusterQueuesOf(e ledger.Entry, size int64) []string {
	routed := r.Route(intake.File{Name: e.Name, Stat: disk.Stat{Size: size}})
	if routed.Reason.Cluster != "" {
		return e.To
	}
	return queuesOf(routed.To)
}

// unassignedQueueOf returns the name of the unassigned queue of a target's cluster.
func unassignedQueueOf(target string) string {
	cluster, _, _ := outbox.CutQueueName(target)
	return outbox.QueueName(cluster, "")
}

func queuesOf(to []intake.Recipient) []string {
	queues := make([]string, len(to))
	for i, recipient := range to {
		queues[i] = recipient.Queue
	}
	return queues
}

// without returns the targets in all that are not in omitted.
func without(all, omitted []string) []string {
	omitted = slices.Sorted(slices.Values(omitted))
	return slices.DeleteFunc(slices.Clone(all), func(target string) bool {
		_, isOmitted := slices.BinarySearch(omitted, target)
		return isOmitted
	})
}
