package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Locate implements trace.Locator. It searches every outbox, its queues and its dead letters, and asks its fetchers.
func (o *Outboxes) Locate(ctx context.Context, search *trace.Search) error {
	var errs []error
	for _, r := range o.dirs.roles() {
		if r.copying != nil {
			search.MarkCopied(r.name)
		}
		err := o.locateEntries(ctx, r, search)
		if errors.Is(err, diskguard.ErrStalled) && r.copying == nil { // the queues are on the same disk
			errs = append(errs, err)
			continue
		}
		errs = append(errs, err,
			r.locateQueued(ctx, search, o.explainer(r)), r.outbox.DeadLetters().Find(ctx, search.Wanted, func(d outbox.Dead) error {
				search.AddDead(deadFile(r, d), d.Queue)
				return search.CheckLimit()
			}), r.locateFetchDead(ctx, search), r.locateFetched(ctx, search))
	}
	return errors.Join(errs...)
}

// SourceOf resolves an absolute path in the innermost outbox or copied directory that contains it. It reads no disk.
func (o *Outboxes) SourceOf(path string) (source trace.Source, ok bool) {
	for _, c := range o.dirs.configuration() {
		name, err := filepath.Rel(c.Dir(), filepath.FromSlash(path)) // fails for a relative path
		if err != nil || name == "." || !filepath.IsLocal(name) {
			continue
		}
		if !ok || len(name) < len(source.Name) {
			source = trace.Source{Node: o.node.NodeName, Outbox: c.Name, Name: filepath.ToSlash(name)}
			ok = true
		}
	}
	for _, r := range o.dirs.roles() {
		if r.cfg.Name == source.Outbox {
			source.IDs = append(source.IDs, r.outbox.SpoolID())
		}
	}
	return source, ok
}

// explainer returns a function that completes the condition of a file in a queue of r. A file that waits for the same
// reason as its queue gets the condition that the status shows for the queue.
func (o *Outboxes) explainer(r *role) func(queue string, c spool.Condition) spool.Condition {
	queues := sync.OnceValue(func() map[string]delivery.QueueStatus {
		byName := map[string]delivery.QueueStatus{}
		for _, q := range r.uploader.Status() {
			byName[q.Name] = q
		}
		return byName
	})
	return func(queue string, c spool.Condition) spool.Condition {
		if c.OK() || c.Reason != queues()[queue].Condition.Reason {
			return c
		}
		q := queues()[queue]
		q.Condition = queueCondition(q, o.node.Network.Loopback())
		return o.selectOutbox(r, o.ownToken(r).explainQueue(q))
	}
}

func (r *role) locateQueued(ctx context.Context, search *trace.Search, explain func(string, spool.Condition) spool.Condition) error {
	return r.outbox.Find(ctx, search.Wanted, func(p outbox.QueuedFile) error {
		file := r.uploader.FileStatus(p.Queue, p.ID)
		if !file.Claimed.IsZero() {
			p.Since = file.Claimed // includes the time in earlier queues
		}
		step := httpapi.Step{
			Step:     httpapi.StepWaiting,
			Now:      true,
			At:       trace.Time(p.Since),
			Name:     p.Name,
			ID:       p.ID.String(),
			Spool:    r.name,
			Queue:    p.Queue,
			Attempts: file.Attempts,
			Next:     trace.Time(file.NextAttempt),
		}
		step.SetCondition(explain(p.Queue, file.Condition))
		if file.Retained {
			step = asRetained(step, file)
		} else {
			step.Retained = search.WasRetained(step.ID, p.Queue)
		}
		search.AddClaim(step, p.Since)
		search.Add(step)
		return search.CheckLimit()
	})
}

// asRetained converts the step of a file that is in its queue's directory although it is delivered.
func asRetained(step httpapi.Step, file delivery.FileStatus) httpapi.Step {
	step.Step = httpapi.StepRetained
	step.Queue = cmp.Or(file.Holder, step.Queue)
	step.Outcome = httpapi.OutcomePending
	step.Attempts = 0
	step.Next = nil
	switch state := file.Processing.State; {
	case state == spool.ProcessingFailed:
		_, holder, _ := httpapi.CutQueueName(step.Queue)
		step.Outcome = httpapi.OutcomeFailed
		step.SetCondition(spool.Stuck(spool.CodeDeadLetters, file.Processing.Reason, delivery.FailedRemedy(fsm.CollectorID(holder))))
	case state.Final(): // an ordered outbox finishes files only from the front of its queue
		step.Outcome = string(state)
		step.SetCondition(spool.Condition{})
	}
	return step
}

// maxLocated bounds the files of a copied directory in one trace.
const maxLocated = 1000

// entryTrace explains the entries of one outbox or copied directory that are in no queue.
type entryTrace struct {
	*role
	search    *trace.Search
	selection intake.Selection
	admit     func(intake.File) intake.File // applies only the rules
	steps     unclaimedSteps
	token     ownToken
}

// locateEntries adds a step for each wanted entry that is not queued. Its error wraps diskguard.ErrStalled if the
// directory hangs.
func (o *Outboxes) locateEntries(ctx context.Context, r *role, search *trace.Search) error {
	table := o.node.Network.Loopback().Table()
	cfg, isConfigured := o.dirs.configured(r.cfg.Spool) // a reload may have replaced the rules
	if !isConfigured {
		cfg = r.cfg
	}
	routes := o.Router.routesOf(cfg, table).ForCopier()
	t := entryTrace{
		role:      r,
		search:    search,
		selection: cfg.Selection(),
		admit:     routes.Admit,
		steps:     o.unclaimedSteps(r, table),
		token:     o.ownToken(r),
	}
	open := o.opener.openerFor(r.cfg)
	if r.copying != nil {
		open = o.opener.openDir
	}
	entries, err := r.probePaths(open, strings.TrimSuffix(search.Wanted.Name, "/"))
	switch {
	case errors.Is(err, diskguard.ErrStalled):
		return err
	case r.copying != nil:
		return errors.Join(err, t.locateCopied(ctx, entries))
	}
	names, listErr := search.NamesIn(ctx, open, r.path(), r.cfg.Subdirectories)
	matches, matchErr := r.probePaths(open, names[1:]...) // the first name is the wanted text
	for _, e := range slices.Concat(entries, matches) {
		t.locateUnclaimed(e)
	}
	return cmp.Or(err, listErr, matchErr)
}

// probePaths returns the entries of the producer's directory that have the given names. A directory that hangs occupies
// one goroutine, however many traces ask for it.
func (r *role) probePaths(open func(string) (disk.Dir, error), names ...string) ([]intake.Entry, error) {
	if len(names) == 0 {
		return nil, nil
	}
	dir := cmp.Or(r.cfg.Copy, r.path())
	var entries []intake.Entry
	var err error
	probe := func() { entries, err = probeIn(open, dir, names) }
	if diskguard.IsStalled(r.monitor) || !r.probe.Run(diskguard.CheckWait, probe) {
		return nil, fmt.Errorf("search %s: %w", dir, diskguard.ErrStalled)
	}
	return entries, err
}

func probeIn(open func(string) (disk.Dir, error), dir string, names []string) (entries []intake.Entry, _ error) {
	top, err := open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = top.Close() }() // it was only read
	tree := disk.NewTree(top)
	for _, name := range names {
		e, err := intake.Probe(tree, name)
		if err != nil {
			return entries, err
		}
		if e.Name != "" {
			entries = append(entries, e)
		}
	}
	return entries, nil
}

// reasonUnscanned is the reason of an entry of an outbox that has no other reason.
var reasonUnscanned = intake.Reason{Text: "the node has not scanned it yet"}

// locateUnclaimed adds a step that explains why an entry of an outbox is not claimed.
func (t entryTrace) locateUnclaimed(e intake.Entry) {
	if why := t.leftOutReason(e); why.Text != "" {
		t.add(e.Name, why, time.Time{})
		return
	}
	for name := e.Name; name != "."; name = path.Dir(name) { // the node may not enter a parent
		why, since := t.outbox.WaitReason(name)
		if why.Text == "" {
			continue
		}
		if name != e.Name {
			why = why.Below(name)
		}
		t.add(e.Name, why, since)
		return
	}
	if !e.Stat.Mode.IsDir() {
		t.add(e.Name, cmp.Or(t.routedReason(e), reasonUnscanned), time.Time{})
	}
}

// locateCopied adds a step for each file of a copied directory that is not queued. entries has the wanted path if it exists.
func (t entryTrace) locateCopied(ctx context.Context, entries []intake.Entry) error {
	ctx, cancel := context.WithTimeout(ctx, diskguard.ReloadWait)
	defer cancel()
	found, err := t.copying.Waiting(ctx, func(name string) bool {
		isOnPath := len(entries) > 0 && isAtOrBelow(entries[0].Name, strings.TrimSuffix(name, "/"))
		return isOnPath || t.search.Wanted.Matches(spool.ID{}, name)
	}, maxLocated)
	for _, e := range entries {
		why := cmp.Or(t.leftOutReason(e), found[e.Name])
		if why.Text == "" && !t.copying.IsRecorded(e.Name) {
			why = t.routedReason(e)
		}
		if why.Text != "" {
			found[e.Name] = why
		}
	}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		t.add(name, found[name], time.Time{})
		if err := t.search.CheckLimit(); err != nil {
			return err
		}
	}
	if err != nil {
		return fmt.Errorf("search the backlog of %s: %w", t.cfg.Copy, err)
	}
	return nil
}

// leftOutReason returns why an entry is left out, unless the node may know better: it may have sent the file under an
// earlier filter, or may await the file of a .done file.
func (t entryTrace) leftOutReason(e intake.Entry) intake.Reason {
	verdict := t.selection.Judge(e)
	awaitsFile := verdict.Reason == intake.DoneFlag && !t.selection.IsCopied
	if verdict.Decision != intake.LeaveOut || verdict.Reason == intake.Filtered || awaitsFile {
		return intake.Reason{}
	}
	return verdict.Reason
}

func (t entryTrace) routedReason(e intake.Entry) intake.Reason {
	if !e.Stat.Mode.IsRegular() {
		return intake.Reason{}
	}
	return t.selection.RoutedReason(e.Name, t.selection.Route(intake.File{Name: e.Name, Stat: e.Stat}, t.admit))
}

func (t entryTrace) add(name string, why intake.Reason, since time.Time) {
	step := httpapi.Step{Step: httpapi.StepNotTaken, Now: true, At: trace.Time(since), Name: name, Spool: t.name}
	file := t.steps.describe(map[intake.Reason]intake.Count{why: {N: 1, Oldest: since, Sample: name}})
	t.token.explainUnclaimed(file)
	step.SetCondition(file[0].Condition)
	t.search.Add(step)
}

func isAtOrBelow(name, dir string) bool {
	rest, hasPrefix := strings.CutPrefix(name, dir)
	return hasPrefix && (rest == "" || rest[0] == '/')
}
