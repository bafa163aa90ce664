package receiving

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Locate implements trace.Locator.
func (in *Inboxes) Locate(ctx context.Context, search *trace.Search) error {
	var errs []error
	for _, r := range in.all() {
		errs = append(errs, r.locate(ctx, in.openDir, search))
	}
	return errors.Join(errs...)
}

// locate searches an inbox for a file under each name that it was published as, and among the
// dead letters of `bucket-relay each`.
func (r *role) locate(ctx context.Context, open func(string) (disk.Dir, error), search *trace.Search) error {
	if err := checkSearchable(open, r.cfg.Spool); err != nil {
		return err
	}
	names, listErr := search.NamesIn(ctx, open, r.cfg.Spool, r.cfg.HasDirectories())
	last := map[string]history.Event{}
	for _, name := range names {
		last[name] = history.Event{}
	}
	for _, e := range search.Events {
		if e.Kind == history.Received && e.Spool == string(r.cfg.ID) {
			last[cmp.Or(e.As, e.Name)] = e
		}
	}
	queue := outbox.QueueName(string(r.cfg.Cluster), string(r.cfg.ID))
	front := r.frontFinder(ctx)
	for name, e := range last {
		remedy := "if this persists, check the program that reads " + r.cfg.Spool
		if isFinalResult := e.Input != "" && r.cfg.ReplacesResults(); isFinalResult || r.cfg.KeepsFiles() {
			remedy = ""
		}
		if trace.FileExists(open, r.cfg.Spool, name) {
			search.Add(explainUnread(httpapi.Step{
				Step:   httpapi.StepUnread,
				Now:    true,
				At:     trace.Time(e.At),
				Name:   name,
				ID:     e.ID,
				Spool:  string(r.cfg.ID),
				Queue:  queue,
				Remedy: remedy,
			}, front(name), r.each.status.Load().Blocker))
		}
		if err := r.locateAttempts(search, httpapi.Step{Name: name, ID: e.ID, Spool: string(r.cfg.ID), Queue: queue}); err != nil {
			return err
		}
	}
	resultsErr := r.locateResults(ctx, search, last, queue)
	mayMatch := func(e outbox.DeadEntry) bool { return e.Name == "" || search.Wanted.Matches(e.ID, e.Name) }
	return errors.Join(listErr, resultsErr, r.deadLetters(mayMatch).Each(ctx, func(id spool.ID, d httpapi.DeadFile) error {
		if search.Wanted.Matches(id, d.Name) {
			search.AddFailed(d, r.acknowledgesProcessed())
			return search.CheckLimit()
		}
		return nil
	}))
}

// checkSearchable returns an error if the node would not open the directory as an inbox. The records of each are read by
// their paths, which could otherwise lead anywhere. A missing directory is no error.
func checkSearchable(open func(string) (disk.Dir, error), path string) error {
	dir, err := open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return dir.Close()
}

// locateAttempts adds trace steps for a file that `bucket-relay each` has taken but not finished.
func (r *role) locateAttempts(search *trace.Search, s httpapi.Step) error {
	status := r.each.status.Load()
	if status.Err != nil { // the inbox's status reports this
		return nil
	}
	found, err := each.Find(r.cfg.Spool, s.Name)
	s.Step = httpapi.StepTried
	s.Now = true
	for _, one := range found {
		s.Attempts = one.Tries
		s.Next = trace.Time(one.Next)
		c := spool.Condition{Reason: "the command is running"}
		switch {
		case status.Waiting > 0:
			s.Next = nil
			c = spool.Stuck(spool.CodeEach, "`bucket-relay each` is not running", "start `bucket-relay each` for "+r.cfg.Spool)
		case s.Next != nil && status.Blocker.Reason != "":
			c = blockerCondition(status.Blocker)
		case s.Next != nil:
			c = spool.Waiting(spool.CodeEach, "the command failed and will be retried", "")
		}
		s.SetCondition(c)
		search.Add(s)
	}
	return err
}

// SourceOf resolves an absolute path in the innermost inbox that contains it. It reads no disk.
func (in *Inboxes) SourceOf(path string) (source trace.Source, ok bool) {
	for _, r := range in.all() {
		name, err := filepath.Rel(r.cfg.Spool, filepath.FromSlash(path)) // fails for a relative path
		if err != nil || name == "." || !filepath.IsLocal(name) {
			continue
		}
		if !ok || len(name) < len(source.Name) {
			source = trace.Source{Inbox: string(r.cfg.ID), Cluster: string(r.cfg.Cluster), Name: filepath.ToSlash(name)}
			ok = true
		}
	}
	return source, ok
}

// maxResultSteps limits the steps that a trace reports from the publications of one inbox. The latest are kept.
const maxResultSteps = 100

// locateResults adds a step for each input of `bucket-relay each` that has results or was dropped, if the search is for
// that input or for one of its results. received has the last arrival of each name that the search has found.
func (r *role) locateResults(ctx context.Context, search *trace.Search, received map[string]history.Event, queue string) error {
	if r.each.status.Load().Err != nil { // the inbox's status reports this
		return nil
	}
	isWanted := func(name string) bool { return search.Wanted.Matches(spool.ID{}, name) }
	var found []each.Publication
	err := each.Publications(ctx, r.cfg.Spool, func(p each.Publication) {
		arrival := received[p.Input]
		followsArrival := !arrival.At.IsZero() && !p.At.Before(arrival.At) // the search may be for an id, or for the sender's name
		if !followsArrival && !isWanted(p.Input) && !slices.ContainsFunc(p.Names, isWanted) {
			return
		}
		if len(found) == maxResultSteps {
			found = found[1:]
		}
		found = append(found, p)
	})
	for _, p := range found {
		step := httpapi.Step{Step: httpapi.StepDropped, At: trace.Time(p.At), Name: p.Input, Spool: string(r.cfg.ID), Queue: queue}
		if p.Files > 0 {
			step.Step = httpapi.StepResults
			step.Results = &httpapi.Results{Directory: p.Dir, Files: p.Files, Names: p.Names}
		}
		search.Add(step)
	}
	return err
}
