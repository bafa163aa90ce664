package sending

import (
	"cmp"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file warns before retained files reach the limit of a queue or fill the disk of an outbox. Their age
// alone is no problem, because a consumer may run once a day. A failed file is one only if no inbox
// reports its dead letter, because one alarm is enough.
//
// The texts contain only rounded numbers, because each change of a text costs a site a report.

const (
	// Retained files make an outbox waiting when they use warnShare of a limit, and stuck at alarmShare.
	warnShare, alarmShare = 0.5, 0.75
	// idleTime is how long no retained file must finish before the consumer counts as stopped. It spans
	// several queries, even to a distant collector.
	idleTime = 10 * time.Minute
	// blockBytes is the space that a small file occupies on common file systems.
	blockBytes = 4096
)

// retainedOf returns the total of an outbox's queues. The queues of a cluster in mode all share their files,
// so the largest stands for the cluster. Clusters may share files too, so the total is scaled down to onDisk,
// the number of files in all queues.
func retainedOf(queues []delivery.QueueStatus, table fsm.Table, onDisk int) (total spool.Retained) {
	byCluster := map[fsm.ClusterName]spool.Retained{}
	for _, q := range queues {
		r, sum := q.Retained, byCluster[q.Cluster]
		if table.Clusters[q.Cluster].Mode == fsm.ModeAll {
			sum = spool.Retained{Files: max(sum.Files, r.Files), Failed: max(sum.Failed, r.Failed), Bytes: max(sum.Bytes, r.Bytes)}
		} else {
			sum = sum.Plus(r)
		}
		byCluster[q.Cluster] = sum
		total.OldestS = max(total.OldestS, r.OldestS)
	}
	for _, sum := range byCluster {
		total.Files += sum.Files
		total.Failed += sum.Failed
		total.Bytes += sum.Bytes
	}
	if total.Files > onDisk {
		total.Bytes = int64(float64(total.Bytes) * float64(onDisk) / float64(total.Files))
		total.Files = onDisk
		total.Failed = min(total.Failed, onDisk)
	}
	if total.Files == 0 {
		return spool.Retained{}
	}
	return total
}

// failedJobIssues returns the alarm for the jobs that have failed at workers or at later stages.
func (s Status) failedJobIssues() []health.Issue {
	jobs := 0
	for _, q := range s.Queues {
		jobs += q.Holders.Unattended
	}
	if jobs == 0 {
		return nil
	}
	c := spool.Stuck(spool.CodeDeadLetters, "jobs have failed at their workers", delivery.FailedRemedy(""))
	if s.Config.Copy != "" {
		c.SetRemedy("%s; if a copied file is at fault, correct it", c.RemedyText())
	}
	return []health.Issue{s.subject().Issue("failed jobs", c).Affecting(jobs, time.Time{})}
}

// retainedIssues returns a warning for each limit that the retained files approach.
func (s Status) retainedIssues() (all []health.Issue) {
	if s.Retained.Files == 0 {
		return nil
	}
	oldest := time.Now().Add(-time.Duration(s.Retained.OldestS * float64(time.Second)))
	add := func(cause string, c spool.Condition) {
		if !c.OK() {
			all = append(all, s.subject().Issue(cause, c).Affecting(s.Retained.Files, oldest))
		}
	}
	add("retained space", s.retainedSpace())
	add("retained files", s.retainedFiles())
	return all
}

// retainedSpace compares the retained files with the space that they could use: their own and the free space.
func (s Status) retainedSpace() spool.Condition {
	var share float64
	if used := diskBytes(s.Retained.Files, s.Retained.Bytes); s.space.SizeBytes > 0 {
		share = float64(used) / float64(used+s.space.FreeBytes)
	}
	resource := "space"
	usedInodes := 2 * int64(s.Retained.Files) // each file has a stored receipt
	if inodes := float64(usedInodes) / float64(usedInodes+s.space.FreeInodes); s.space.Inodes > 0 && inodes > share {
		share = inodes
		resource = "inodes"
	}
	if share < warnShare {
		return spool.Condition{}
	}
	cause := causeOfRetention(s.largestHolder())
	c := spool.Waiting(spool.CodeRetained, message.Format("retained files (about %s) use at least %s of the %s available to the outbox, because %s",
		humanize.Bytes(uint64(s.Retained.Bytes)), shareText(share), resource, cause.text),
		message.Format("%s, or free space on the disk of %s; programs cannot add files once that disk is full", cause.remedy, message.Path(s.Path)))
	if share >= alarmShare {
		c.Status = spool.StatusStuck
	}
	return c
}

// retainedFiles compares the fullest queue with its limit. A queue at its limit only slows down to the pace of
// a working consumer, so it needs an operator only if no file finishes.
func (s Status) retainedFiles() spool.Condition {
	q := slices.MaxFunc(s.Queues, func(a, b delivery.QueueStatus) int { return cmp.Compare(a.Retained.Files, b.Retained.Files) })
	share := float64(q.Retained.Files) / delivery.MaxRetained
	if share < warnShare {
		return spool.Condition{}
	}
	cause := causeOfRetention(q)
	c := spool.Waiting(spool.CodeRetained, message.Format("a queue retains at least %s of its limit of %d files, because %s", shareText(share), delivery.MaxRetained, cause.text),
		message.Format("%s; at the limit, the queue sends no more files", cause.remedy))
	if share >= alarmShare && cause.lasts {
		c.Status = spool.StatusStuck
	}
	return c
}

// withRetained adds the retained files to a condition about a full disk.
func (s Status) withRetained(c spool.Condition) spool.Condition {
	if s.Retained.Files == 0 {
		return c
	}
	cause := causeOfRetention(s.largestHolder())
	c.SetReason("%s; retained files use about %s, because %s", c.ReasonText(), humanize.Bytes(uint64(s.Retained.Bytes)), cause.text)
	c.SetRemedy("%s; to release the retained files, %s", c.RemedyText(), cause.remedy)
	return c
}

// largestHolder returns the queue whose retained files use the most space. The outbox must have a queue.
func (s Status) largestHolder() delivery.QueueStatus {
	return slices.MaxFunc(s.Queues, func(a, b delivery.QueueStatus) int {
		return cmp.Compare(diskBytes(a.Retained.Files, a.Retained.Bytes), diskBytes(b.Retained.Files, b.Retained.Bytes))
	})
}

// retentionCause explains why a queue retains many files.
type retentionCause struct {
	text, remedy message.Text
	lasts        bool // the files do not finish without an operator
}

func causeOfRetention(q delivery.QueueStatus) retentionCause {
	r := q.Retained
	collector := message.Collector(holderOf(q), "")
	isIdle := time.Since(q.Holders.LastFinished) >= idleTime && r.OldestS >= idleTime.Seconds()
	switch {
	case q.Condition.Code == spool.CodeRetained && r.Files < delivery.MaxRetained: // the queries fail
		return retentionCause{message.Format("of a problem with %s (%s)", collector, q.Condition.ReasonText()), q.Condition.RemedyText(), isIdle}
	case q.State == delivery.StateBackoff && holderOf(q) == q.Collector,
		q.State == delivery.StatePaused, q.Condition.Code == spool.CodeSendWindow:
		return retentionCause{
			text:   message.Format("the node cannot ask %s which files are processed (%s)", collector, q.Condition.ReasonText()),
			remedy: message.First(q.Condition.RemedyText(), message.Format("check %s and the network path to it", collector)),
			lasts:  isIdle,
		}
	case r.Failed > 0 && (q.Ordered || 2*r.Failed >= r.Files): // an ordered queue retains all files behind a failed one
		return retentionCause{message.Format("files have failed at %s", message.Collector(failedAt(q), "")), failedRemedy(q), true}
	case isIdle:
		return retentionCause{message.Format("the consumer of %s has stopped finishing files", collector),
			message.Format("start or repair the program that reads %s", collector), true}
	}
	return retentionCause{message.Format("the consumer of %s has not finished them", collector),
		message.Format("check that the program that reads %s keeps up, and that its outputs are delivered", collector), false}
}

// failedRemedy returns the remedy for the failed files that a queue retains, or nil if it has none.
func failedRemedy(q delivery.QueueStatus) message.Text {
	if q.Retained.Failed == 0 {
		return nil
	}
	return delivery.FailedRemedy(failedAt(q))
}

// failedAt returns a collector at which a retained file of a queue has failed.
func failedAt(q delivery.QueueStatus) fsm.CollectorID {
	return cmp.Or(q.Holders.OfFailed, holderOf(q))
}

// holderOf returns the collector that has the oldest retained file of a queue. It may be a stand-in.
func holderOf(q delivery.QueueStatus) fsm.CollectorID { return cmp.Or(q.Holders.OfOldest, q.Collector) }

// shareText names the highest threshold that a share of at least warnShare has reached.
func shareText(share float64) string {
	if share >= alarmShare {
		return "three quarters"
	}
	return "half"
}

// diskBytes estimates the space that files occupy.
func diskBytes(files int, bytes int64) int64 { return max(bytes, int64(files)*blockBytes) }
