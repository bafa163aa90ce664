package sending

import (
	"context"
	"errors"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history/deadletter"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// failedFiles presents the retained files that have failed at their consumers as dead letters.
type failedFiles struct{ outboxes *Outboxes }

// FailedFiles returns the retained files that are dead letters at their collectors.
func (o *Outboxes) FailedFiles() deadletter.Source { return failedFiles{o} }

// CountFailed returns the number of such files. It never waits for a disk.
func (o *Outboxes) CountFailed() (files int) {
	for _, s := range o.Statuses() {
		files += s.Retained.Failed
	}
	return files
}

// DeadLetters implements deadletter.Source.
func (f failedFiles) DeadLetters(selects outbox.DeadSelector) (stores []deadletter.Store) {
	for _, r := range f.outboxes.dirs.roles() {
		stores = append(stores, failedStore(r.name, r.uploader.FailedFiles(selects)))
	}
	return stores
}

func failedStore(name string, files *delivery.FailedFiles) deadletter.Store {
	matching := func(match func(httpapi.DeadFile) bool) func(delivery.FailedFile) bool {
		return func(f delivery.FailedFile) bool { return match(failedAsDead(name, f)) }
	}
	return deadletter.Store{
		Name: name,
		Each: func(ctx context.Context, visit func(spool.ID, httpapi.DeadFile) error) error {
			return files.Each(ctx, func(f delivery.FailedFile) error { return visit(f.ID, failedAsDead(name, f)) })
		},
		Retry: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			return failedProblem(files.Retry(ctx, matching(match)))
		},
		Remove: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			return failedProblem(files.Remove(ctx, matching(match)))
		},
		Notes: files.Notes,
	}
}

// failedProblem gives the error of a change its code in the admin API.
func failedProblem(err error) error {
	if errors.Is(err, delivery.ErrNotChanged) {
		return message.Errorf("%w: %w", httpapi.ErrConflict, err)
	}
	return err
}

func failedAsDead(outboxName string, f delivery.FailedFile) httpapi.DeadFile {
	return httpapi.DeadFile{
		ID:        f.ID.String(),
		Spool:     outboxName,
		Name:      f.Name,
		Size:      f.Size,
		Code:      f.Code,
		Reason:    f.Cause,
		Collector: string(f.Collector),
		Cluster:   string(f.Cluster),
		Attempts:  f.Attempts,
		At:        f.At,
		Output:    f.Output,
		Note:      f.Note.String(),
	}
}
