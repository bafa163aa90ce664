package delivery

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// router chooses the queues for a file. Uploader.mu guards it.
type router struct {
	Routes
	listed     map[fsm.ClusterName][]*queue // the queues of each cluster's collectors, in the order of the table
	unassigned map[fsm.ClusterName]*unassignedQueue
	pools      map[fsm.ClusterName]*pool
	hasMaxAge  bool // a claim starts the age at which a file expires

	// The remaining fields matter only for an ordered outbox; see chooseInOrder.
	ordered   bool
	outboxKey string                       // the routing key of all files in mode one
	known     map[fsm.ClusterName][]*queue // the queues of each cluster, whether or not the table lists them
	emptied   *queue                       // the queue from which the current file is being moved; nil for a new file
}

// admit returns a file's recipients, or the reason why it stays in the outbox.
func (r *router) admit(f intake.File) intake.File {
	return r.Selection.Route(f, func(f intake.File) (routed intake.File) {
		routed.To, routed.Reason = r.recipients(f)
		return routed
	})
}

// recipients applies the rules and the modes of the clusters.
func (r *router) recipients(f intake.File) ([]intake.Recipient, intake.Reason) {
	clusters, reason := r.Rules.Clusters(f.Name, f.Stat.Size)
	if len(clusters) == 0 {
		return nil, reason
	}
	var to []intake.Recipient
	for i, c := range clusters {
		if slices.Contains(clusters[:i], c) { // rules may name a cluster twice
			continue
		}
		cl, ok := r.Table.Clusters[c]
		if !ok {
			return nil, reasonUnknownCluster(c)
		}
		in, reason := r.recipientsIn(cl, f.Name)
		if len(in) == 0 {
			return nil, reason
		}
		to = append(to, in...)
	}
	return to, intake.Reason{}
}

// recipientsIn returns a file's recipients in one cluster.
func (r *router) recipientsIn(cl fsm.Cluster, name string) ([]intake.Recipient, intake.Reason) {
	mayWaitUnassigned := !r.ordered && !r.hasMaxAge
	if mayWaitUnassigned && r.AwaitsWorker(cl.Name) {
		return []intake.Recipient{{Queue: outbox.QueueName(string(cl.Name), "")}}, intake.Reason{}
	}
	if len(cl.Collectors) == 0 {
		return nil, reasonNoCollectors(cl.Name)
	}
	var queues []*queue
	for i, q := range r.listed[cl.Name] {
		if cl.Collectors[i].State != fsm.StateDraining {
			queues = append(queues, q)
		}
	}
	if len(queues) == 0 {
		return nil, reasonAllDraining(cl.Name)
	}
	if routing.IsAll(cl.Mode) {
		to := make([]intake.Recipient, len(queues))
		for i, q := range queues {
			to[i] = intake.Recipient{Queue: q.name, Fixed: true}
		}
		return to, intake.Reason{}
	}
	if q := r.choose(cl, queues, name); q != nil {
		q.addPendingClaim()
		return []intake.Recipient{{Queue: q.name}}, intake.Reason{}
	}
	return []intake.Recipient{{Queue: outbox.QueueName(string(cl.Name), "")}}, intake.Reason{}
}

// choose returns the collector for a file in mode one or key, or nil if the file should wait
// in the unassigned queue.
func (r *router) choose(cl fsm.Cluster, queues []*queue, name string) *queue {
	if r.ordered {
		return r.chooseInOrder(cl, queues, name)
	}
	if cl.Mode == fsm.ModeKey {
		return preferred(queues, routing.KeyOf(cl, name), time.Now())
	}
	if !r.pauseOf(cl.Name, "").OK() {
		return nil
	}
	if r.Urgent != nil && r.Urgent(name) {
		q, _ := r.chooseForUrgent(queues)
		return q
	}
	if uq := r.unassigned[cl.Name]; uq != nil && !uq.files.Empty() {
		return nil // do not overtake the unassigned files
	}
	q, _ := r.chooseInModeOne(queues, 1, false)
	return q
}

// forUrgent returns the collector for urgent files in mode one, or nil if none is healthy. If all
// queues are full, any of them will do, because urgent files overtake the others.
func forUrgent(queues []*queue) *queue {
	queues = slices.DeleteFunc(slices.Clone(queues), func(q *queue) bool { return !q.acceptsUrgent() })
	if q, _ := leastFull(queues, false); q != nil || len(queues) == 0 {
		return q
	}
	return queues[rand.IntN(len(queues))]
}

// preferred chooses by rendezvous hashing among the available collectors, or among all collectors if
// none is available.
func preferred(queues []*queue, key string, now time.Time) *queue {
	available := slices.DeleteFunc(slices.Clone(queues), func(q *queue) bool { return !q.available(now) })
	if len(available) == 0 {
		available = queues
	}
	best := available[0]
	highest := uint64(0)
	for _, q := range available { // unlike Prefer, this hashes each collector once
		if s := routing.Score(q.id, key); s > highest {
			best = q
			highest = s
		}
	}
	return best
}

// leastFull returns the least full collector and how many files it can accept, or nil if none
// has capacity. Ties are broken randomly. See [queue.capacity] for bulk.
func leastFull(queues []*queue, bulk bool) (best *queue, capacity int) {
	now := time.Now()
	alone := !slices.ContainsFunc(queues, func(q *queue) bool { return q.available(now) })
	least := 1.0
	first := rand.IntN(max(len(queues), 1))
	for i := range queues {
		q := queues[(i+first)%len(queues)]
		if n, full := q.capacity(now, bulk, alone); n > 0 && full < least {
			best = q
			capacity = n
			least = full
		}
	}
	return best, capacity
}

// others returns the cluster of q and its other available collectors.
func (r *router) others(q *queue, now time.Time) (cl fsm.Cluster, ids []fsm.CollectorID) {
	cl = r.Table.Clusters[q.cluster]
	available := slices.DeleteFunc(slices.Clone(r.listed[q.cluster]), func(other *queue) bool { return other == q || !other.available(now) })
	if cl.Mode == fsm.ModeOne {
		available = r.preferOtherNodes(available)
	}
	for _, other := range available {
		ids = append(ids, other.id)
	}
	return cl, ids
}

func reasonUnknownCluster(c fsm.ClusterName) intake.Reason {
	return intake.Reason{
		Kind:    intake.UnknownCluster,
		Code:    intake.CodeUnknownCluster,
		Cluster: string(c),
		Text:    "cluster " + string(c) + " is unknown",
		Remedy:  "correct the cluster's name in the rules and reload, or add an inbox or a stage for that cluster",
	}
}

func reasonNoCollectors(c fsm.ClusterName) intake.Reason {
	return intake.Reason{
		Kind:    intake.NoCollector,
		Code:    "no-collectors",
		Cluster: string(c),
		Text:    "cluster " + string(c) + " has no inboxes",
		Remedy:  "add an inbox for that cluster, or change the rules and reload",
	}
}

func reasonAllDraining(c fsm.ClusterName) intake.Reason {
	return intake.Reason{
		Kind:    intake.NoCollector,
		Code:    intake.CodeDraining,
		Cluster: string(c),
		Text:    "all inboxes of cluster " + string(c) + " are draining",
		Remedy:  "add another inbox for that cluster",
	}
}
