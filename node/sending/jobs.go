package sending

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/history/deadletter"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// serveJobs lists the running jobs of all outboxes. It never waits for a disk.
func (o *Outboxes) serveJobs(w http.ResponseWriter, r *admin.Request) error {
	timeout, err := r.JobsTimeout()
	if err != nil {
		return err
	}
	roles := o.dirs.roles()
	watched := make([][]delivery.Watched, len(roles))
	var wg sync.WaitGroup
	for i, box := range roles {
		wg.Go(func() {
			watched[i], _ = box.uploader.Watch(r.Context(), timeout) // an outbox that has just closed has no jobs
		})
	}
	wg.Wait()

	list := jobList{Running: []httpapi.RunningJob{}, WaitingIn: map[string]int{}, names: o.node.Catalog().CollectorNames}
	for _, v := range o.dirs.views() {
		if i := slices.Index(roles, v.role); i >= 0 {
			list.add(v.role, *o.statusOf(v).Account, watched[i])
		}
	}
	list.sort()
	return admin.WriteJSON(w, list.JobList)
}

// jobList builds a response from the reports of workers.
type jobList struct {
	httpapi.JobList
	names httpapi.CollectorNames
}

// add adds the jobs of one outbox.
func (l *jobList) add(box *role, a httpapi.Account, watched []delivery.Watched) {
	counts := a.Jobs
	if counts.Files() == 0 && box.uploader.InvitesWorkers() { // no worker has got a job yet
		counts = httpapi.Jobs{ToGo: a.ToGo, Failed: a.Failed}
	}
	waiting := counts.ToGo
	for _, w := range watched {
		node := l.names.Node(string(w.Collector))
		worker := httpapi.JobWorker{
			Spool:     box.name,
			Cluster:   string(w.Cluster),
			Collector: string(w.Collector),
			Worker:    cmp.Or(node, string(w.Collector)),
			Host:      cmp.Or(w.Host, l.names.Host(node)),
		}
		for _, job := range w.Running {
			l.Running = append(l.Running, httpapi.RunningJob{
				Name:       job.Name,
				JobWorker:  worker,
				Attempt:    job.Number,
				RunningS:   job.Age.Seconds(),
				LastOutput: job.LastLine,
			})
		}
		if w.Unknown > 0 {
			l.Unknown = append(l.Unknown, httpapi.UnknownJobs{JobWorker: worker, Jobs: w.Unknown, Reason: w.Why})
		}
		l.Sending += w.Sending
		waiting -= len(w.Running) + w.Sending + w.Unknown
	}
	if waiting > 0 { // in mode all, a file is a job at each inbox
		l.Waiting += waiting
		l.WaitingIn[box.name] = waiting
	}
	l.Failed += counts.Failed
	l.Done += counts.Done
	l.LeftS = max(l.LeftS, counts.LeftS)
}

func (l *jobList) sort() {
	slices.SortFunc(l.Running, func(a, b httpapi.RunningJob) int {
		return cmp.Or(cmp.Compare(b.RunningS, a.RunningS), httpapi.CompareNames(a.Name, b.Name))
	})
	slices.SortFunc(l.Unknown, func(a, b httpapi.UnknownJobs) int { return httpapi.CompareNames(a.Worker, b.Worker) })
}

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

// AwaitFailed is like CountFailed, but first lets the outboxes read the jobs of an earlier run.
func (o *Outboxes) AwaitFailed(ctx context.Context) int {
	for _, r := range o.dirs.roles() {
		if r.uploader.AwaitResumed(ctx) != nil {
			return max(1, o.CountFailed()) // the caller then asks for the jobs, and gets the error
		}
	}
	return o.CountFailed()
}

// DeadLetters implements deadletter.Source.
func (f failedFiles) DeadLetters(selects outbox.DeadSelector) (stores []deadletter.Store) {
	for _, r := range f.outboxes.dirs.roles() {
		stores = append(stores, f.store(r, r.uploader.FailedFiles(selects)))
	}
	return stores
}

func (f failedFiles) store(r *role, files *delivery.FailedFiles) deadletter.Store {
	name := r.name
	matching := func(match func(httpapi.DeadFile) bool) func(delivery.FailedFile) bool {
		return func(f delivery.FailedFile) bool { return match(failedAsDead(name, f)) }
	}
	return deadletter.Store{
		Name: name,
		Each: func(ctx context.Context, visit func(spool.ID, httpapi.DeadFile) error) error {
			return files.Each(ctx, func(f delivery.FailedFile) error { return visit(f.ID, failedAsDead(name, f)) })
		},
		Retry: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			if err := r.uploader.AwaitResumed(ctx); err != nil {
				return err
			}
			r.scanBeforeRetry(ctx)
			if results := f.outboxes.Results; results != nil { // the request may have retried a job or its result in another outbox
				results.checkAll(ctx)
			}
			return failedProblem(files.Retry(ctx, matching(match)))
		},
		Remove: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			if err := r.uploader.AwaitResumed(ctx); err != nil {
				return err
			}
			return failedProblem(files.Remove(ctx, matching(match)))
		},
		Notes: files.Notes,
	}
}

// scanBeforeRetry lets a copied directory find the files that the operator has just corrected or deleted. It waits for at
// most claimWait.
func (r *role) scanBeforeRetry(ctx context.Context) {
	hasFailures := slices.ContainsFunc(r.uploader.Status(), hasFailedFiles)
	if r.copying != nil && hasFailures {
		awaitClaims(ctx, []*role{r})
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
		Stage:     f.Stage,
		Attempts:  f.Attempts,
		At:        f.At,
		Output:    f.Output,
		Note:      f.Note.String(),
	}
}
