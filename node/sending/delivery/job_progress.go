package delivery

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// A query only says whether a job has ended. This file asks a worker for the rest, stores the job's record, and does
// what the job's new state requires.

// retryLead is how long before its retry a job may go to another worker. The recall must precede the retry.
const retryLead = 5 * time.Second

// examine asks a worker for the details that the states in its response leave open, and stores the changes. It precedes
// applyResponse, so an operator never sees a failure that a restart would forget.
//
// If the worker does not respond, examine returns that error, and the whole query fails. The worker may have vanished with the
// only text of a failure. The job then runs again, instead of failing without an explanation.
func (q *queue) examine(qu *query, states []spool.Processing) (map[*retainedFile]jobChange, error) {
	if !qu.target.isWorker {
		return nil, nil
	}
	load := qu.holder.to.worker.load()
	if qu.files[0].Fixed() { // the worker keeps the attempts and the dead letter of a file that cannot move
		load.Tries = 0
	}
	b, changes := q.selectUnclear(qu, states, load)
	if len(changes) == 0 {
		return nil, nil
	}
	at := &jobsAt{collector: qu.holder.to, target: qu.target}
	for i, report := range at.act(q.env.ctx, progressAction(load), b.idsOf(b.files)) {
		changes[i].report = report
		changes[i].to = changes[i].to.Progress(report, load)
	}
	hasResponded := at.failure == nil || at.hasDeclined() || at.failure.IsFromCollector()
	if !hasResponded {
		return nil, at.failure
	}
	if isRecorded := b.recordJobs(changes) == nil; !isRecorded { // logged; the worker keeps its dead letters
		return nil, nil
	}
	byFile := make(map[*retainedFile]jobChange, len(changes))
	for _, c := range changes {
		byFile[c.file] = c
	}
	return byFile, nil
}

// recordRetriesThere numbers the failed jobs that their holder has forgotten. An operator has retried them there, so their
// next upload is a new run.
func (q *queue) recordRetriesThere(qu *query, states []spool.Processing) {
	var unknown []*retainedFile
	for i, p := range states {
		if p.State == spool.ProcessingUnknown {
			unknown = append(unknown, qu.files[i])
		}
	}
	isRetried := func(f *retainedFile) bool { return f.job().State == job.Failed && !qu.holder.keepsFailure(f) }
	for _, b := range q.selectAmong(qu.holder, unknown, isRetried) {
		if err := b.recordRetries(b.files); err != nil && !q.env.stopped(err) {
			q.env.cfg.Logger.Warn("cannot record a retry, so its results may mix with the results of the failed run", "queue", q.name,
				"err", err, "remedy", diskRemedy(q.env.outbox))
		}
	}
}

func progressAction(load spool.Load) spool.WorkerAction {
	if load.IsCache() {
		return spool.JobProgress
	}
	return spool.JobExplain
}

// selectUnclear returns the files of a query that need their details or a new record, with the changes so far.
func (q *queue) selectUnclear(qu *query, states []spool.Processing, load spool.Load) (b *jobBatch, changes []jobChange) {
	b = &jobBatch{queue: q, holder: qu.holder}
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, f := range qu.files {
		j := f.job()
		isRetriedThere := j.State == job.Failed && states[i].State == spool.ProcessingPending
		c := jobChange{file: f, from: j, to: j.Report(states[i])}
		switch {
		case f.isReserved:
			continue
		case states[i].State == spool.ProcessingUnknown && qu.holder.keepsFailure(f):
			c.to = j.Orphan()
		case !isRetriedThere && !j.NeedsProgress(states[i], load):
			continue
		}
		b.files = append(b.files, f)
		changes = append(changes, c)
	}
	return b, changes
}

// followJobs acts on the jobs of a query after its response has been applied.
func (q *queue) followJobs(qu *query) {
	h := qu.holder
	if len(qu.examined) == 0 {
		return
	}
	for _, b := range q.selectAmong(h, qu.files, func(f *retainedFile) bool { return qu.examined[f].to.IsSettled && f.job().IsSettled }) {
		q.env.spawn(b.discardSettled)
	}
	for f, c := range qu.examined {
		switch {
		case !c.report.AwaitsRetry || c.to.HasEnded():
		case c.report.RetryIn > retryLead:
			q.queryBy(h.to, time.Now().Add(c.report.RetryIn-retryLead+time.Second))
		default:
			h.to.worker.recallForRetry(q, f, c.to)
		}
	}
}

// discardSettled has a worker delete the failed jobs whose records are stored. It keeps a job of which the sender's copy
// is damaged.
func (b *jobBatch) discardSettled() {
	intact, _ := b.intact(b.queue.env.ctx, b.files) // a retry reports the damage
	b.holder.to.followUps.add(spool.JobDiscard, b.idsOf(intact))
}

// dropCancelled drops the cancelled jobs of a query whose last run has ended without success. It precedes the query, which
// would let a cache run them again. It returns the error of a holder that does not respond.
func (q *queue) dropCancelled(qu *query) error {
	for _, b := range q.selectAmong(qu.holder, qu.files, func(f *retainedFile) bool { return f.job().IsCancelled }) {
		at := &jobsAt{collector: qu.holder.to, target: qu.target}
		b.dropEnded(at)
		if at.failure != nil && !at.hasDeclined() {
			return at.failure
		}
	}
	return nil
}

func (b *jobBatch) dropEnded(at *jobsAt) {
	q := b.queue
	if q.reserve(b, false) != nil {
		return // the next query tries again
	}
	defer q.endReservation(b)
	var ended, failed []*retainedFile
	for i, report := range at.act(q.env.ctx, spool.JobCancel, b.idsOf(b.files)) {
		if report.State == spool.ProcessingFailed {
			failed = append(failed, b.files[i])
		} else if isGone(report.State) {
			ended = append(ended, b.files[i])
		}
	}
	at.actOrDefer(q.env.ctx, spool.JobDiscard, b.idsOf(failed))
	_, _ = b.drop(q.env.ctx, append(ended, failed...)) // a file that stays is sent again, and is still cancelled
}

// jobRecord is the format of [outbox.Queue.RecordJobs]. A job gets one when it fails, is cancelled while it runs, or
// leaves a worker after a run.
type jobRecord struct {
	Version int `json:"version"`
	job.Record
	// ID, Holder and Node are set if the job has failed or is cancelled. The whole record is void once the file has another
	// id, so the rename of a retry also resets the counts.
	ID      string          `json:"id,omitempty"`
	Holder  fsm.CollectorID `json:"holder,omitempty"`
	Node    string          `json:"node,omitempty"`
	Failure *storedFailure  `json:"failure,omitempty"`
}

const jobRecordVersion = 1

// storedFailure is a [spool.Failure] with the Reason of its [spool.Processing].
type storedFailure struct {
	Reason   string    `json:"reason"`
	Code     string    `json:"code,omitempty"`
	Attempts int       `json:"attempts,omitempty"`
	Cause    string    `json:"cause,omitempty"`
	Output   string    `json:"output,omitempty"`
	At       time.Time `json:"at"` // by the sender's clock
}

// jobChange is the next state of a retained file.
type jobChange struct {
	file     *retainedFile
	from, to job.Job
	report   spool.Job // the holder's last report; may be zero
}

func (c jobChange) isDurable() bool {
	hasFailed := c.from.State == job.Failed
	return c.from.Record != c.to.Record || hasFailed != (c.to.State == job.Failed) || c.from.Reason != c.to.Reason
}

// recordJobs stores the changes that must survive a restart. It logs a failure.
func (b *jobBatch) recordJobs(changes []jobChange) error {
	var records []outbox.JobRecord
	node := b.holder.to.queryTarget().node
	for _, c := range changes {
		if !c.isDurable() || c.to.State == job.Done || c.to.State == job.Cancelled {
			continue
		}
		it := b.itemOf(c.file)
		r := jobRecord{Version: jobRecordVersion, Record: c.to.Record}
		if c.to.State == job.Failed || c.to.IsCancelled {
			r.ID = it.ID.String()
			r.Holder = b.holder.to.id
			r.Node = node
		}
		if c.to.State == job.Failed {
			r.Failure = new(failureOf(c.to, c.report))
		}
		if isOrphan := c.from.State == job.Failed && c.to.IsSettled && c.report.Failure.Code == ""; isOrphan {
			r.Failure = cmp.Or(b.holder.from.jobRecordOf(it).Failure, r.Failure)
		}
		text, _ := json.Marshal(r) // its fields always encode
		records = append(records, outbox.JobRecord{Item: it, Text: text})
	}
	if len(records) == 0 {
		return nil
	}
	env := b.queue.env
	err := b.holder.from.files.RecordJobs(records)
	if err != nil && !env.stopped(err) {
		env.cfg.Logger.Warn("cannot record the state of jobs, so they may run again after a restart", "queue", b.queue.name,
			"err", err, "remedy", diskRemedy(env.outbox))
	}
	return err
}

func failureOf(j job.Job, report spool.Job) storedFailure {
	f := j.Failure(report.Failure)
	return storedFailure{
		Reason:   j.Reason,
		Code:     f.Code,
		Attempts: f.Attempts,
		Cause:    f.Cause,
		Output:   f.Output,
		At:       time.Now().Add(-report.Age).UTC(),
	}
}

// jobRecordOf returns the record of a file, or the zero value.
func (d *queueDir) jobRecordOf(it outbox.Item) (r jobRecord) {
	text, err := d.files.JobRecord(it)
	if err = cmp.Or(err, decodeRecord(text, &r)); err != nil {
		d.events.log.Warn("cannot read the record of a job, so it counts as new", "name", it.Name, "err", err)
		return jobRecord{}
	}
	if r.ID != "" && r.ID != it.ID.String() {
		return jobRecord{}
	}
	return r
}

// decodeRecord accepts an empty text.
func decodeRecord[R jobRecord | storedDeletions](text []byte, into *R) error {
	if len(text) == 0 {
		return nil
	}
	return json.Unmarshal(text, into)
}

// resumeJobs retains the loaded files whose records name their holders, so that a failed job is not sent again. It returns
// the other files with their counts.
func (q *queue) resumeJobs(items []outbox.Item) (others []outbox.Item, jobs []job.Job) {
	for _, it := range items {
		r := q.dir.jobRecordOf(it)
		isFixed := it.Fixed || q.env.outbox.Ordered()
		isSentAgain := it.Released && !r.IsSettled // its holder has lost it
		if r.Holder == "" || isFixed || isSentAgain {
			others = append(others, it)
			jobs = append(jobs, job.Job{Record: r.Record})
			continue
		}
		j := job.Job{State: job.Assigned, Record: r.Record}
		if r.Failure != nil {
			j.State = job.Failed
			j.Reason = r.Failure.Reason
		}
		to := q.uploader.holderNamed(q.cluster, r)
		to.worker.assumeWorker() // only a worker's job gets a record
		q.retainAt(to, it, j)
	}
	return others, jobs
}

func (q *queue) retainAt(to *queue, it outbox.Item, j job.Job) {
	target := to.queryTarget()
	q.mu.Lock()
	defer q.mu.Unlock()
	h := q.holderLocked(to)
	h.setTarget(target, time.Now())
	files := newRetainedFiles(q.dir.files.Retain([]outbox.Item{it}))
	h.add(files, time.Now())
	h.setJob(files[0], j)
	h.queryAt = time.Now()
	await.Signal(q.wake)
}
