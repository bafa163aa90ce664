package delivery

import (
	"context"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file withdraws the files that have a receipt.

func (w *withdrawer) withdrawRetained(ctx context.Context) error {
	all := selectJobs(w.uploader.clusterView(w.Cluster).known, func(h *holder, f *retainedFile) bool {
		if !w.selects(h.from.files.ItemOf(&f.RetainedFile)) {
			return false
		}
		if f.state().State == spool.ProcessingFailed {
			w.result.Failed++
			return false
		}
		return true
	})
	return forEachCollector(all, func(at *jobsAt) error {
		defer at.collector.followUps.store()
		defer w.noteFailure(at)
		for _, b := range at.batches {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := w.withdrawBatch(ctx, at, b); err != nil {
				return err
			}
		}
		return nil
	})
}

func (w *withdrawer) withdrawBatch(ctx context.Context, at *jobsAt, b *jobBatch) error {
	if w.DryRun {
		w.classify(at, b.files, at.act(ctx, spool.JobExplain, b.idsOf(b.files)))
		return nil
	}
	if err := b.queue.reserve(b, true); err != nil {
		return err
	}
	defer b.queue.endReservation(b)
	jobs := at.actOrDefer(ctx, spool.JobCancel, b.idsOf(b.files))
	var running []*retainedFile
	for i, report := range jobs {
		if report.State == spool.ProcessingFailed && b.jobs[i].IsCancelled { // it was running, and the next query drops it
			jobs[i].State = spool.ProcessingRunning
		}
		if isInProgress(report.State) {
			running = append(running, b.files[i])
		}
	}
	b.change(running, job.Job.Cancel)
	for i, isStopped := range w.stop(ctx, at, b.idsOf(b.files), jobs) {
		if isStopped {
			w.recordStop(b.files[i])
		}
	}
	_, err := b.drop(ctx, w.classify(at, b.files, jobs))
	return err
}

func (w *withdrawer) recordStop(f *retainedFile) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.stopped[f] {
		w.stopped[f] = true
		w.result.Stopped++
	}
}

// classify counts files by the response of their holder, which is nil after a failure. It returns the files to drop.
func (w *withdrawer) classify(at *jobsAt, files []*retainedFile, jobs []spool.Job) (dropped []*retainedFile) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := &w.result
	if at.hasDeclined() {
		r.Left += len(files)
		return nil
	}
	if jobs == nil {
		r.Deferred += len(files)
		return files
	}
	for i, job := range jobs {
		isToStop := w.Running && job.State == spool.ProcessingRunning
		switch {
		case w.stopped[files[i]]: // the next query drops it
		case isToStop && w.DryRun:
			r.Stopped++
		case isToStop:
			r.Left++
		case isGone(job.State), w.DryRun && job.State == spool.ProcessingPending:
			r.Waiting++
			dropped = append(dropped, files[i])
		case isInProgress(job.State):
			r.Running++
		case job.State == spool.ProcessingFailed:
			r.Failed++
		case job.State == spool.ProcessingPending:
			r.Left++
			w.noteLocked(message.Format("%s keeps files between two attempts; repeat the command, unless `each` has --ordered there", at.name()))
		}
	}
	return dropped
}
