package page

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// This file folds the workers of one invitation for the command work into one row or box. A worker with a problem is
// never folded.

// maxListedWorkers is how many workers of one invitation a list shows one by one. The command sites has the same limit.
const maxListedWorkers = 5

// workerState says whether a worker without a problem takes jobs.
type workerState string

const (
	workerOK       workerState = "ok"
	workerDraining workerState = "draining"
	workerVanished workerState = "vanished"
)

// WorkerCounts counts the workers of a folded row by state.
type WorkerCounts map[workerState]int

// status returns the status of the folded row.
func (c WorkerCounts) status() spool.Status {
	if c[workerOK]+c[workerDraining] == 0 {
		return statusVanished
	}
	return spool.StatusOK
}

// workersName returns the pattern that the names of an invitation's workers match.
func workersName(invitation string) string { return invitation + "-*" }

// foldable is a row that may belong to a worker.
type foldable interface {
	// foldKey is equal for the rows that may be folded together. It is empty for a row that stays visible.
	foldKey() string
}

// fold replaces each set of more than limit rows that have the same foldKey with their sum. The sum takes the place of
// the set's first row.
func fold[T foldable](rows []T, limit int, sum func([]T) T) []T {
	sets := map[string][]T{}
	for _, row := range rows {
		if key := row.foldKey(); key != "" {
			sets[key] = append(sets[key], row)
		}
	}
	if len(sets) == 0 {
		return rows
	}
	var folded []T
	isAdded := map[string]bool{}
	for _, row := range rows {
		key := row.foldKey()
		switch {
		case len(sets[key]) <= limit:
			folded = append(folded, row)
		case !isAdded[key]:
			isAdded[key] = true
			folded = append(folded, sum(sets[key]))
		}
	}
	return folded
}

// foldUnlessOpened returns the folded list. If opened names an invitation, it returns the rows behind that invitation's
// folded row instead.
func foldUnlessOpened[T foldable](rows []T, opened string, sum func([]T) T) []T {
	if opened == "" {
		return fold(rows, maxListedWorkers, sum)
	}
	return slices.DeleteFunc(slices.Clone(rows), func(row T) bool { return row.foldKey() != opened })
}

// hasVanished reports whether a site is a worker that the network will remove, unless it returns.
func hasVanished(site httpapi.Site) bool {
	isAway := site.Silent || site.IsLockedOut()
	return site.WorkerOf != "" && isAway && site.Condition().OK()
}

// markVanished sets the status of a vanished worker. It drops the figures of the last report, because the senders still
// count the worker's jobs.
func (r *SiteRow) markVanished() {
	r.Status = statusVanished
	r.Totals = httpapi.Totals{}
}

func (r SiteRow) foldKey() string {
	if isTroubled(r.listedStatus()) {
		return ""
	}
	return r.WorkerOf
}

// sumSites returns the row for workers of one invitation.
func sumSites(workers []SiteRow) SiteRow {
	newest := slices.MaxFunc(workers, func(a, b SiteRow) int { return a.LastContact.Compare(b.LastContact) })
	sum := SiteRow{
		ID:           "workers of " + newest.WorkerOf,
		Name:         workersName(newest.WorkerOf),
		WorkerOf:     newest.WorkerOf,
		Workers:      WorkerCounts{},
		LastContact:  newest.LastContact,
		TokenExpires: newest.TokenExpires,
		TokenSoon:    newest.TokenSoon,
		Revoked:      newest.Revoked,
		Sends:        newest.Sends,
		Collects:     newest.Collects,
		Rights:       newest.Rights,
	}
	for _, w := range workers {
		state := workerOK
		if w.Status == statusVanished {
			state = workerVanished
		}
		sum.Workers[state]++
		sum.Version = cmp.Or(sum.Version, w.Version)
		if w.Version != "" && w.Version != sum.Version {
			sum.Version = "mixed"
		}
		sum.Totals = sum.Plus(w.Totals)
	}
	sum.Status = sum.Workers.status()
	return sum
}

// workerState returns the state of a queue's worker.
func (r QueueRow) workerState() workerState {
	switch {
	case r.Vanished:
		return workerVanished
	case r.State == fsm.StateDraining:
		return workerDraining
	}
	return workerOK
}

// awaitsVanishedWorker reports whether the queue waits only because its worker is gone. A sender notices that before the
// worker counts as silent, so it is enough that the worker has had no contact since the first failure.
func (r QueueRow) awaitsVanishedWorker() bool {
	if r.WorkerOf == "" || !r.WorkerProblem.OK() {
		return false
	}
	c := r.Condition()
	requestsFail := c.Status == spool.StatusWaiting && (c.Code == spool.CodeRetrying || c.Code == spool.CodeRetained)
	return requestsFail && (r.Vanished || r.lastContact.Before(c.Since))
}

// isLeaving reports whether the queue belongs to a worker that takes no more jobs.
func (r QueueRow) isLeaving() bool { return r.WorkerOf != "" && r.workerState() != workerOK }

func (r QueueRow) foldKey() string {
	if !r.WorkerProblem.OK() || !r.Condition().OK() {
		return ""
	}
	return r.WorkerOf
}

// sumQueues returns the row for the queues of workers of one invitation.
func sumQueues(queues []QueueRow) QueueRow {
	first := queues[0]
	name := workersName(first.WorkerOf)
	sum := *newQueueRow(first.Cluster, name, collectorNames{})
	sum.Name = httpapi.CollectorName(first.Cluster, name)
	sum.WorkerOf = first.WorkerOf
	sum.Workers = WorkerCounts{}
	for _, q := range queues {
		sum.Workers[q.workerState()]++
		sum.Files += q.Files
		sum.OldestS = max(sum.OldestS, q.OldestS)
		sum.Retained = sum.Retained.Plus(q.Retained)
		sum.Work = sum.Work.Plus(q.Work)
	}
	sum.Status = string(sum.Workers.status())
	return sum
}

func (d DirectoryRow) foldKey() string {
	hasFailedFiles := d.Account != nil && d.Account.Failed+d.Account.Jobs.Failed > 0
	if hasFailedFiles || isTroubled(d.Status) {
		return ""
	}
	return d.workerOf
}

// foldDirectories folds even two workers, because their temporary directories would displace the user's directories.
func foldDirectories(rows []DirectoryRow) []DirectoryRow { return fold(rows, 1, sumDirectories) }

// sumDirectories returns the row for the outboxes of workers of one invitation. A worker has one outbox, for its results.
func sumDirectories(outboxes []DirectoryRow) DirectoryRow {
	first := outboxes[0]
	sum := DirectoryRow{
		ID:      "workers of " + first.workerOf,
		Name:    "results",
		Node:    workersName(first.workerOf),
		Status:  spool.StatusOK,
		Workers: len(outboxes),
	}
	total := &httpapi.Account{}
	for _, d := range outboxes {
		sum.Files += d.Files
		a := cmp.Or(d.Account, &httpapi.Account{ToGo: d.Files})
		total.Delivered += a.Delivered
		total.DeliveredBytes += a.DeliveredBytes
		total.ToGo += a.ToGo
		total.ToGoBytes += a.ToGoBytes
		total.SentBytes += a.SentBytes
		total.BytesPerS += a.BytesPerS
	}
	sum.Account = total
	return sum
}

func (e End) foldKey() string {
	if e.Troubled > 0 {
		return ""
	}
	return e.WorkerOf
}

// foldEnds draws the workers of each invitation as one box, if a side has too many ends to draw.
func foldEnds(ends []End) []End {
	if len(ends) <= maxEnds {
		return ends
	}
	return fold(ends, 1, func(workers []End) End { return mergeEnds(workers, workersName(workers[0].WorkerOf)) })
}

// lacksWorkers reports whether the cluster is meant for workers that come and go, and has no inbox that stays.
func (c ClusterRow) lacksWorkers(rights fsm.Table) bool {
	stays := func(q QueueRow) bool { return q.State != "" && !q.isLeaving() }
	return !slices.ContainsFunc(c.queues, stays) && rights.InvitesWorkers(fsm.ClusterName(c.Name))
}

// explainNoWorker gives a cluster without a worker the text of the command status. The cluster is idle until a job waits.
func (c *ClusterRow) explainNoWorker(jobsWait bool) {
	c.NoWorker = true
	if len(c.queues) > 0 && c.queues[0].Status == httpapi.StatusStuck { // the worst is first
		c.Condition = c.queues[0].Condition()
		return
	}
	c.Condition = spool.NoWorker(spool.CodeUnavailable, c.Name)
	if !jobsWait {
		c.Status = statusIdle
	}
}

// jobsWaitFor reports whether a sender has jobs for a cluster. A job stays unclaimed while the cluster has no inbox.
func (s *survey) jobsWaitFor(c ClusterRow) bool {
	hasUnprocessed := func(q QueueRow) bool { return q.Retained.Files > q.Retained.Failed }
	if c.Files > 0 || slices.ContainsFunc(c.queues, hasUnprocessed) {
		return true
	}
	isUnclaimed := func(w httpapi.Waiting) bool { return w.Code == spool.CodeUnclaimed }
	for _, n := range s.nodes {
		for _, sp := range n.Spools {
			if slices.Contains(sp.Clusters, c.Name) && slices.ContainsFunc(sp.Waiting, isUnclaimed) {
				return true
			}
		}
	}
	return false
}
