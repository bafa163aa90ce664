package delivery

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file withdraws the files that have no receipt.

// dropUnsent drops the selected files of a queue. asked has the collectors that were asked for files in doubt.
func (w *withdrawer) dropUnsent(ctx context.Context, h handle, asked map[*queue]*jobsAt) error {
	var stay []outbox.Item
	defer func() { h.files.Return(stay...) }()
	for {
		items, err := h.files.Dequeue(ctx, spool.MaxJobs)
		if err != nil || len(items) == 0 {
			stay = append(stay, items...)
			return err
		}
		var selected []outbox.Item
		for _, it := range items {
			if w.selects(it) {
				selected = append(selected, it)
			} else {
				stay = append(stay, it)
			}
		}
		begun, failed := w.discardInDoubt(ctx, h.queue, selected, asked)
		selected = slices.DeleteFunc(selected, func(it outbox.Item) bool {
			if failed[it.ID] {
				stay = append(stay, it)
			}
			return failed[it.ID]
		})
		w.result.Failed += len(failed)
		for i := range selected {
			selected[i].Released = false // it counts as discarded, even if it has had a receipt
		}
		dropped, left, err := w.uploader.dropItems(ctx, h.files, selected)
		w.result.Unsent += max(0, dropped-begun)
		stay = append(stay, left...)
		if err != nil {
			return err
		}
	}
}

// discardInDoubt has files without a receipt deleted wherever they may be, and counts those in progress. It returns their
// number, and which files have failed. After a restart, all files of a queue are such files until their receipts are recovered.
// q is nil for an unassigned queue.
func (w *withdrawer) discardInDoubt(
	ctx context.Context, q *queue, items []outbox.Item, asked map[*queue]*jobsAt,
) (begun int, failed map[spool.ID]bool) {
	if q == nil {
		return 0, nil
	}
	failed = map[spool.ID]bool{}
	for _, collector := range w.uploader.clusterView(w.Cluster).listed {
		var ids, ownIDs []spool.ID
		for _, it := range items {
			if mayBeAt(collector, q, it) {
				ownIDs = append(ownIDs, it.ID)
				ids = append(ids, q.idAt(collector, it.ID))
			}
		}
		if len(ids) == 0 {
			continue
		}
		at := cmp.Or(asked[collector], newJobsAt(collector))
		asked[collector] = at
		jobs := at.actOrDefer(ctx, spool.JobCancel, ids)
		isStopped := w.stop(ctx, at, ids, jobs)
		for i, report := range jobs {
			if isInProgress(report.State) {
				begun++
			}
			switch {
			case isStopped[i]:
				w.result.Stopped++
			case w.Running && report.State == spool.ProcessingRunning:
				w.result.Left++
			case isInProgress(report.State):
				w.result.Running++
			case report.State != spool.ProcessingFailed:
			case !w.GivesUp:
				failed[ownIDs[i]] = true
			default:
				collector.followUps.add(spool.JobDiscard, ids[i:i+1])
			}
		}
	}
	return begun, failed
}

// mayBeAt reports whether a collector may have a file of the queue q that has no receipt.
func mayBeAt(collector, q *queue, it outbox.Item) bool {
	f := newFile(it, time.Now())
	if collector == q {
		return it.Released || it.FromEarlierRun || f.inDoubt()
	}
	mayHaveMoved := it.Released || q.dir.files.MovedEarlier(it)
	return !it.Fixed && (mayHaveMoved || f.standIn.id == collector.id)
}
