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

// holderNamed returns the queue of the collector in a record.
func (u *Uploader) holderNamed(cluster fsm.ClusterName, r jobRecord) *queue {
	u.mu.Lock()
	defer u.mu.Unlock()
	q := u.queueLocked(cluster, r.Holder)
	u.recallWorkerLocked(q, r.Node)
	return q
}

// recallWorkerLocked treats a collector that the table lacks as a departed worker. It may have left before this run.
func (u *Uploader) recallWorkerLocked(q *queue, node string) {
	if q.queryTarget().listed {
		return
	}
	q.updateCollector(func(c *collector) {
		c.unlist(u.router.Table.Clusters[q.cluster], time.Now())
		c.node = cmp.Or(c.node, node)
	})
	q.worker.assumeWorker()
	u.startRetiringLocked()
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
