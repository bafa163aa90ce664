package httpapi

import (
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// QueueName returns the name of a queue, which is also the name of its directory. The queue holds
// the files for one collector of a cluster or, if collector is empty, for any of its collectors.
func QueueName(cluster, collector string) string { return cluster + "@" + collector }

// CutQueueName splits a queue name and reports whether it is valid.
func CutQueueName(name string) (cluster, collector string, ok bool) {
	cluster, collector, ok = strings.Cut(name, "@")
	return cluster, collector, ok && fsm.CheckIdent(cluster) == nil && (collector == "" || fsm.CheckIdent(collector) == nil)
}

// IsStranded reports whether a table has no collector for a queue: the queue's collector has left, or the
// cluster of an unassigned queue has no collectors. The queue is given as CLUSTER@ID, CLUSTER@NODE or CLUSTER@.
func IsStranded(table fsm.Table, names CollectorNames, queue string) bool {
	name, collector, _ := strings.Cut(queue, "@")
	cluster := table.Clusters[fsm.ClusterName(name)]
	return !cluster.Partial && !slices.ContainsFunc(cluster.Collectors, func(c fsm.Collector) bool {
		return collector == "" || string(c.ID) == collector || names.Node(string(c.ID)) == collector
	})
}

// Queue describes the files in one outbox that wait for one collector, or for any collector of a
// cluster.
type Queue struct {
	Spool     string  `json:"spool"` // name of the outbox
	Queue     string  `json:"queue"` // `<cluster>@<collector>`, or `<cluster>@` for any collector
	Cluster   string  `json:"cluster"`
	Collector string  `json:"collector,omitempty"`
	Files     int     `json:"files"`
	AtLeast   bool    `json:"at_least,omitempty"` // counting is in progress, so Files is a lower bound
	OldestS   float64 `json:"oldest_s"`           // age of the oldest file in seconds, 0 when none
	// LateS is like OldestS, but counts only the time in which the file was allowed to go: inside send
	// windows and since the last pause. It is 0 during a pause. A job at a worker counts while that worker
	// does not respond. A member also deducts the time in which the receiving site was off, up to `silent_after`.
	LateS   *float64        `json:"late_s,omitempty"`
	Status  string          `json:"status" schema:"Condition"`
	Reason  string          `json:"reason,omitempty"` // why the status is not ok
	Remedy  string          `json:"remedy,omitempty"` // what an operator can do; for the status waiting, only if it persists
	Detail  *message.Detail `json:"detail,omitempty"`
	Since   *time.Time      `json:"since,omitempty"`       // when the status became waiting or stuck, in UTC
	Code    spool.Code      `json:"reason_code,omitempty"` // the kind of problem, as in the node's status
	Ordered bool            `json:"ordered,omitempty"`     // the files are sent in order
	// BlockedBy is the name of the first file of an ordered queue, if the collector rejects that file or
	// the node cannot read it.
	BlockedBy string   `json:"blocked_by,omitempty"`
	Retained  Retained `json:"retained,omitzero"` // delivered and not processed; not part of Files
	// CollectorName is the cluster and the node, such as `prices on shop-4`. It is omitted if the node's name is unknown.
	CollectorName string `json:"collector_name,omitempty"`
}

// QueueList is the response to GET /v1/queues.
type QueueList struct {
	Queues []Queue `json:"queues"`
	// Time is when the listing began, by the node's clock. A change that passes it as
	// [QueueChange.Before] does not affect later files.
	//
	// The handler sets it.
	Time time.Time `json:"time,omitzero"`
	// Selected reports that the node has applied the parameters `queue` and `spool`.
	Selected bool `json:"selected,omitempty"`
}

// QueueChange is a request to move or drop the files of one queue.
type QueueChange struct {
	Spool string `json:"spool,omitempty"` // the outbox; optional if only one outbox has the queue
	Queue string `json:"queue"`           // the name of the queue, or its collector or cluster
	// To is the destination of a move: a collector, or `CLUSTER@` for any collector of a cluster. If it is empty, the
	// files are routed again as new files.
	To string `json:"to,omitempty"`
	// Before limits the change to files that entered the queue before that time. The default is
	// now. A dry run counts the later files too.
	Before time.Time `json:"before,omitzero"`
	DryRun bool      `json:"dry_run,omitempty"` // count the files without changing them
}

// QueueChanged reports how many files were moved or dropped, or would be in a dry run.
type QueueChanged struct {
	Files int `json:"files"`
	// Left counts the files that remain because they are in flight or could not be moved or
	// dropped. Repeat the request for them. In a move without [QueueChange.To], files that other
	// collectors of a cluster in mode `all` also receive remain too. In an ordered queue, so do all files
	// behind a file that cannot be routed.
	Left int `json:"left,omitempty"`
	// Delivered counts the affected files that a collector has received, and that the outbox was keeping until
	// they are processed.
	Delivered int `json:"delivered,omitempty"`
	// AtStandIns counts the retained files that a move leaves alone, because another collector has received them
	// in a fail-over. They are not part of Files or Left.
	AtStandIns int `json:"at_stand_ins,omitempty"`
	// Time is the effective [QueueChange.Before] of the request. After a dry run, a request that
	// passes this time affects only files that were counted.
	//
	// The handler sets it.
	Time time.Time `json:"time,omitzero"`
}

// Check validates a change without consulting the node's state.
func (c QueueChange) Check() error {
	const want = "want <cluster>@<inbox>, or <cluster>@ for files that any inbox of the cluster may receive"
	if c.Queue == "" {
		return Problemf(ErrInvalid, "queue is missing: %s", want)
	}
	if _, _, ok := CutQueueName(c.Queue); !ok {
		return Problemf(ErrInvalid, "queue %.100q: %s", c.Queue, want)
	}
	if _, _, ok := CutQueueName(c.To); !ok && c.To != "" {
		return Problemf(ErrInvalid, "to %.100q: %s; omit it to route the files by the rules again", c.To, want)
	}
	if c.To == c.Queue {
		return Problemf(ErrInvalid, "cannot move queue %s to itself", message.Queue(c.To))
	}
	return nil
}

// QueueSkip is a request to make the first file of an ordered queue a dead letter, so that the later
// files are sent without it.
type QueueSkip struct {
	Spool string `json:"spool,omitempty"` // the outbox; optional if only one outbox has the queue
	Queue string `json:"queue"`           // the name of the queue, or its collector or cluster
	// Name is the name that the first file must have. If it is empty, the first file is skipped only if
	// it blocks the queue.
	Name   string `json:"name,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"` // return the file without skipping it
}

// QueueSkipped describes the file that was skipped, or would be in a dry run.
type QueueSkipped struct {
	Name   string `json:"name"`
	ID     string `json:"id"`               // the id of the dead letter
	Reason string `json:"reason,omitempty"` // the file's last failure
}
