package delivery

import (
	"cmp"
	"io"
	"maps"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// QueueStatus is a snapshot of one queue: the files for one collector, or the unassigned files of a cluster.
type QueueStatus struct {
	Name      string // "<cluster>@<collector>", or "<cluster>@" for an unassigned queue
	Cluster   fsm.ClusterName
	Collector fsm.CollectorID // empty for an unassigned queue
	Depth     outbox.Depth    // includes the files in flight
	Condition spool.Condition // its Status is never empty
	// Late is how long the oldest file has waited, without closed send windows and since the last
	// pause. It is 0 during a pause. A retained job waits from the moment at which its worker has stopped responding.
	Late time.Duration
	// LacksWorker reports that jobs wait at or for a worker that does not respond, or for a pool without one.
	LacksWorker bool
	// IsHeld reports that a pause or a closed send window keeps all unsent files back.
	IsHeld bool
	// HasDirectory is false until the queue has received its first file.
	HasDirectory bool

	// The remaining fields are zero for an unassigned queue.

	State       State
	Address     string    // the collector's host:port; empty if it has never been in the table
	NodeName    string    // of the collector's last known node; may be empty
	Token       string    // id of the collector's last known token; only raft members know it
	Routed      bool      // the rules can select the cluster, or their clusters are not known in advance
	Code        string    // code of the collector's last failure; empty if it is healthy
	NextAttempt time.Time // end of the backoff in StateBackoff; may have passed
	InFlight    int       // files
	Limit       int       // requests that may be in flight
	AtLeastOnce bool      // the collector runs bucket-relay for Node.js, which ignores ids
	Ordered     bool      // the queue sends its files in order
	BlockedBy   string    // the name of the first file of an ordered queue, if it cannot be delivered
	Totals      Totals
	// Retained is not part of Depth. Its Remedy and StandIns are empty, because their wording depends on the reader.
	Retained spool.Retained
	Holders  Holders
}

// Holders describes the collectors that have the retained files of a queue: its own collector, and the stand-ins.
type Holders struct {
	OfOldest fsm.CollectorID // has the oldest file
	OfFailed fsm.CollectorID // has the file that [spool.Retained.FailedName] names
	StandIns message.Text    // such as "inbox b on n2 and inbox c on n3"
	// Behind counts the files that are processed or discarded. An ordered queue keeps them until the earlier files are too.
	Behind int
	// FailedLater counts the failed files whose results have failed at a later stage, by the cluster of that stage.
	FailedLater map[string]int
	// Unattended counts the failed files for which the sender raises the alarm: the jobs of workers, and failures at later stages.
	Unattended int
	// LastFinished is when a file was last reported as processed or discarded; zero if none was.
	LastFinished time.Time
	// Unprotected explains why files of this queue do not survive the loss of the collector's machine, although
	// the collector acknowledges processed files. It is usually empty.
	Unprotected message.Text
}

// State says whether a queue sends to its collector. Its values appear in the API.
type State string

// The states of a queue. If several apply, the last one is reported.
const (
	StateOK       State = "ok"       // the last attempt succeeded, or none was made
	StateDraining State = "draining" // the collector gets no new files
	StateBackoff  State = "backoff"  // the collector is failing
	StatePaused   State = "paused"   // an operator has paused the queue
	StateGone     State = "gone"     // the collector is not in the table
)

// allowsRequests reports whether a queue in this state may start requests. In StateBackoff those are trial requests.
func (s State) allowsRequests() bool { return s != StateGone && s != StatePaused }

// Status returns the status of every queue, sorted by name. It includes the empty queues
// of collectors that have left the table.
func (u *Uploader) Status() []QueueStatus {
	u.mu.Lock()
	defer u.mu.Unlock()
	named := u.router.Rules.Named()
	all := make([]QueueStatus, 0, len(u.queues)+len(u.router.unassigned))
	for _, q := range u.queues {
		s := q.status()
		s.Routed = len(named) == 0 || slices.Contains(named, q.cluster)
		s.Holders.Unprotected = u.router.unprotected(q)
		if s.Code == link.CodeUnreachable && s.Depth.Files > 0 && q.worker.isWorker() {
			s.LacksWorker = true
		}
		all = append(all, s)
	}
	for _, uq := range u.router.unassigned {
		depth := uq.files.Depth()
		condition := uq.conditionLocked(&u.router, depth)
		isPool := u.router.Table.InvitesWorkers(uq.cluster) || u.router.hasWorkers(uq.cluster)
		all = append(all, QueueStatus{
			Name:         uq.files.Name(),
			Cluster:      uq.cluster,
			Depth:        depth,
			Condition:    condition,
			LacksWorker:  condition.Code == spool.CodeNoWorker || (isPool && condition.Code == spool.CodeRetrying),
			IsHeld:       !u.router.pauseOf(uq.cluster, "").OK() || uq.env.awaitsWindow(uq.files),
			HasDirectory: true,
			Late:         uq.lateLocked(&u.router, depth.Oldest),
		})
	}
	slices.SortFunc(all, func(a, b QueueStatus) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// FormerCollectors returns the name of the last known node for each queue that has files for a collector that
// has left the table.
func (u *Uploader) FormerCollectors() map[string]string {
	u.mu.Lock()
	defer u.mu.Unlock()
	nodes := map[string]string{}
	for _, q := range u.queues {
		if node := q.formerNode(); node != "" {
			nodes[q.name] = node
		}
	}
	return nodes
}

// formerNode returns the name of the collector's last known node, if the collector has left the table and the queue
// still has files. Otherwise it returns "".
func (q *queue) formerNode() string {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.collector.listed || !q.hasFilesLocked() {
		return ""
	}
	return q.nodeNameLocked()
}

// hasFilesLocked reports whether the queue has queued or retained files.
func (q *queue) hasFilesLocked() bool {
	return q.dir != nil && q.dir.files.Depth().Files+q.retention.countLocked() > 0
}

// nodeNameLocked returns the name of the collector's last known node, or "".
func (q *queue) nodeNameLocked() string { return q.env.nodeName(q.collector.node) }

func (q *queue) status() QueueStatus {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := &q.collector
	s := QueueStatus{
		Name:        q.name,
		Cluster:     q.cluster,
		Collector:   q.id,
		State:       q.stateLocked(),
		Address:     c.endpoint.Address,
		Code:        c.failureCode(),
		InFlight:    q.schedule.FilesInFlight(),
		Limit:       q.schedule.Limit(),
		AtLeastOnce: c.legacy,
		Totals:      q.totals,
	}
	s.NodeName = q.nodeNameLocked()
	s.Token = c.token
	s.Totals.Failures = maps.Clone(s.Totals.Failures)
	if q.dir != nil {
		s.HasDirectory = true
		s.Depth = q.dir.files.Depth()
		s.Late = q.lateLocked(s.Depth.Oldest)
		s.IsHeld = !q.pause.OK() || q.env.awaitsWindow(q.dir.files)
	}
	if since := q.retention.silentSinceLocked(); !since.IsZero() && q.pause.OK() {
		s.Late = max(s.Late, q.env.lateSince(since, q.resumedAt))
		s.LacksWorker = true
	}
	s.Retained, s.Holders = q.retention.statusLocked()
	d := diagnosis{q, s.Depth.Files}
	s.Condition = d.inOrder(d.condition())
	s.Ordered = q.env.outbox.Ordered()
	if first, ok := q.firstLocked(); ok && first.blocks {
		s.BlockedBy = first.item.Name
	}
	if s.State == StateBackoff {
		s.NextAttempt = q.schedule.Health().Until
	}
	return s
}

// awaitsWindow reports whether the send window is closed, and a queue has no urgent file that may pass it.
func (e *environment) awaitsWindow(files *outbox.Queue) bool {
	return e.period.Load().closed && !files.HasUrgent()
}

// FileStatus says why a file is still in its queue.
type FileStatus struct {
	Condition   spool.Condition
	NextAttempt time.Time // zero if no attempt is scheduled
	Attempts    int       // since the node started
	Claimed     time.Time // zero if the file is not loaded into memory

	// Retained reports that the file has a receipt and is kept until it is processed. Holder is then the name
	// of the queue of the collector that has the file. Processing is that collector's last response, and is
	// zero before the first.
	Retained   bool
	Holder     string
	Processing spool.Processing
}

// FileStatus returns the status of the file id in the named queue.
func (u *Uploader) FileStatus(queue string, id spool.ID) FileStatus {
	cluster, _, _ := outbox.CutQueueName(queue)
	u.mu.Lock()
	defer u.mu.Unlock()
	if q := u.queues[queue]; q != nil {
		return q.fileStatus(id)
	}
	if uq := u.router.unassigned[fsm.ClusterName(cluster)]; uq != nil {
		return FileStatus{Condition: uq.conditionLocked(&u.router, uq.files.Depth())}
	}
	return FileStatus{Condition: healthy}
}

func (q *queue) fileStatus(id spool.ID) FileStatus {
	s := FileStatus{Condition: q.status().Condition}
	q.mu.Lock()
	defer q.mu.Unlock()
	if retained, ok := q.retention.fileStatusLocked(id); ok {
		return retained
	}
	period := q.env.period.Load()
	held := period.closed
	for f := range q.schedule.Waiting() {
		if f.item.ID == id {
			s.Attempts = f.attempts
			s.Claimed = f.item.Since
			held = period.holds(f)
		}
	}
	if !q.pause.OK() || held {
		return s // no attempt is scheduled, whatever failed before
	}
	if q.env.outbox.Ordered() {
		return q.fileStatusInOrderLocked(s, id)
	}
	if q.collector.failing() {
		s.NextAttempt = q.schedule.Health().Until
		return s
	}
	if q.collector.listed && !q.retention.fullLocked() && q.diskFaultLocked() == nil {
		s.Condition = healthy // the backoff of other files does not affect this one
	}
	for f, until := range q.schedule.Delayed() {
		if f.item.ID == id {
			s.Condition.Status = spool.StatusWaiting
			s.Condition.Code = spool.CodeRetrying
			s.NextAttempt = until
			s.Condition.SetReason("%s", f.reason)
		}
	}
	return s
}

// Condition reports whether files can be claimed from the outbox.
func (u *Uploader) Condition() spool.Condition {
	if err := u.claimErr.Load(); err != nil {
		return spool.Stuck(spool.CodeDisk, message.Format("cannot claim files from the outbox: %v", *err), diskRemedy(u.outbox))
	}
	return healthy
}

// Totals are the counters of a queue or an uploader since the uploader was opened.
type Totals struct {
	Delivered          uint64            // files that a collector has acknowledged
	DeliveredBytes     uint64            // size of those files
	Patched            uint64            // delivered files that were sent as patches
	SavedBytes         uint64            // size of those files minus the size of their patches
	PossibleDuplicates uint64            // delivered files that were flagged as possible duplicates
	Superseded         uint64            // delivered files of which the inbox had a newer version
	Moved              uint64            // delivered files that have then moved to another worker, once for each move
	Processed          uint64            // retained files that were reported as processed
	Discarded          uint64            // retained files that were reported as discarded
	DeadLetters        uint64            // dead letters created; counted only for the uploader
	Failures           map[string]uint64 // failed attempts by code
	Times              spool.DeliveryTimes
}

// Totals returns the sum of the counters of all queues.
func (u *Uploader) Totals() Totals {
	u.mu.Lock()
	defer u.mu.Unlock()
	sum := Totals{DeadLetters: u.events.dead.Load(), Failures: map[string]uint64{}}
	sum.merge(&u.retirement.totals)
	for _, q := range u.queues {
		q.addTotalsTo(&sum)
	}
	return sum
}

func (q *queue) addTotalsTo(sum *Totals) {
	q.mu.Lock()
	defer q.mu.Unlock()
	sum.merge(&q.totals)
}

func (t *Totals) countDelivery(f *file, now time.Time) {
	t.Delivered++
	t.DeliveredBytes += uint64(f.item.Size)
	if f.patch.saved > 0 {
		t.Patched++
		t.SavedBytes += uint64(f.patch.saved)
	}
	if f.flagged {
		t.PossibleDuplicates++
	}
	t.Times.Add(now.Sub(f.item.Since))
}

// A third-party collector can return arbitrary codes, and each code becomes a metric label. Codes
// beyond maxCodes and malformed codes are therefore counted as codeOther.
const (
	maxCodes  = 32
	codeOther = "other"
)

var validCode = regexp.MustCompile(`^[a-z][a-z0-9-]{0,39}$`)

// countFailure counts n failed attempts. An attempt that the uploader canceled is not a failure.
func (t *Totals) countFailure(code string, n uint64) {
	if code == link.CodeCanceled {
		return
	}
	if t.Failures == nil {
		t.Failures = map[string]uint64{}
	}
	if _, known := t.Failures[code]; !known && (len(t.Failures) >= maxCodes || !validCode.MatchString(code)) {
		code = codeOther
	}
	t.Failures[code] += n
}

func (t *Totals) merge(other *Totals) {
	t.Delivered += other.Delivered
	t.DeliveredBytes += other.DeliveredBytes
	t.Patched += other.Patched
	t.SavedBytes += other.SavedBytes
	t.PossibleDuplicates += other.PossibleDuplicates
	t.Superseded += other.Superseded
	t.Moved += other.Moved
	t.Processed += other.Processed
	t.Discarded += other.Discarded
	t.Times.Join(other.Times)
	for code, n := range other.Failures {
		t.countFailure(code, n)
	}
}

// Progress describes the large files that are being sent.
type Progress struct {
	// SentBytes is how much of these files has been passed to the network. The slowest request for a file counts.
	SentBytes int64
	// Correction cancels the jumps of SentBytes when an upload fails or resumes. Only its changes are meaningful.
	Correction int64
	// TrafficBytes counts the content of all files once for each collector, and never decreases. A large file counts
	// while it is sent, and a small file when it has its receipt.
	TrafficBytes int64
}

// uploads follows the large files that are being sent. It is safe for concurrent use.
type uploads struct {
	correction atomic.Int64
	traffic    atomic.Int64
	active     sync.Map // of *upload, by *request
}

// upload is the body of one offer.
type upload struct {
	io.ReaderAt
	all   *uploads
	name  string
	scale float64 // the bytes of the file for each byte of the body, which may be a patch
	sent  atomic.Int64
	next  atomic.Int64 // the end of the last read
}

// Progress never waits for a disk.
func (u *Uploader) Progress() Progress {
	slowest := map[string]int64{}
	for _, value := range u.uploads.active.Range {
		up := value.(*upload)
		sent := up.sent.Load()
		if other, isKnown := slowest[up.name]; !isKnown || sent < other {
			slowest[up.name] = sent
		}
	}
	p := Progress{Correction: u.uploads.correction.Load(), TrafficBytes: u.uploads.traffic.Load()}
	for _, sent := range slowest {
		p.SentBytes += sent
	}
	return p
}

// watch returns the body for the only offer of a request. The caller must call end.
func (all *uploads) watch(r *request, o link.Offer) io.ReaderAt {
	up := &upload{ReaderAt: o.Body, all: all, name: o.Name, scale: float64(o.Size) / float64(o.BodySize())}
	all.active.Store(r, up)
	return up
}

// countUnwatched adds the delivered offers to the traffic.
func (all *uploads) countUnwatched(offers []link.Offer, results []spool.Result) {
	for i, result := range results {
		if result.Err == nil {
			all.traffic.Add(offers[i].Size)
		}
	}
}

// end forgets the upload of a request, if it has one.
func (all *uploads) end(r *request) {
	value, isWatched := all.active.LoadAndDelete(r)
	if isWatched && r.results[0].Err != nil {
		all.correction.Add(value.(*upload).sent.Load())
	}
}

// ReadAt implements io.ReaderAt. A read shows that the bytes before it have been sent.
func (up *upload) ReadAt(p []byte, offset int64) (int, error) {
	sent := int64(float64(offset) * up.scale)
	previous := up.sent.Swap(sent)
	if isJump := offset != up.next.Load(); isJump {
		up.all.correction.Add(previous - sent)
	}
	n, err := up.ReaderAt.ReadAt(p, offset)
	up.all.traffic.Add(int64(float64(n) * up.scale))
	up.next.Store(offset + int64(n))
	return n, err
}
