package sending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/history/deadletter"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/fetch"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// fetcherSample is what the node has last read about the fetchers of an outbox.
type fetcherSample struct {
	fetchers []fetch.Fetcher
	err      error
}

// sampleFetchers reads the state of the outbox's fetchers.
func (r *role) sampleFetchers() {
	var s fetcherSample
	s.fetchers, s.err = fetch.Fetchers(r.path())
	if errors.Is(s.err, fs.ErrNotExist) { // another issue reports the outbox itself
		s.err = nil
	}
	r.fetchers.Store(&s)
	r.sampleFetchDead()
}

// describe returns the status and the issues of the fetchers of the outbox at path. No issue stops the outbox.
func (s *fetcherSample) describe(
	subject health.Subject, path string, ready intake.Readiness,
) (statuses []httpapi.Fetcher, issues []health.Issue) {
	for _, f := range s.fetchers {
		own := fetcherIssues(subject, path, f)
		if ready == intake.DoneFile { // a fetcher does not know the outbox's settings
			own = append(own, subject.Issue("fetch-done-file "+f.Source, spool.Stuck(spool.CodeFetch, fmt.Sprintf("`bucket-relay fetch` of %s writes no .done files, so its files are not sent under `ready: done-file`", f.Source),
				"remove `ready: done-file` from this outbox, or retire the fetcher and give it an outbox of its own")))
		}
		statuses = append(statuses, reportedFetcher(f, health.Worst(own).Condition))
		issues = append(issues, own...)
	}
	if s.err != nil {
		issues = append(issues, subject.Issue("fetch-unreadable", spool.Stuck(spool.CodeDisk, "cannot read the state of `bucket-relay fetch`: "+strings.ReplaceAll(s.err.Error(), "\n", "; "),
			message.Format("let the node's user read %s, for example with %s", filepath.Join(path, ".fetch"), message.Grant(userdb.OwnName(), path)))))
	}
	return statuses, issues
}

// fetcherIssues returns the issues of one fetcher, the most important first.
func fetcherIssues(subject health.Subject, path string, f fetch.Fetcher) (all []health.Issue) {
	add := func(kind string, files int, c spool.Condition) {
		c.SetReason("`bucket-relay fetch` of %s %s", f.Source, c.Reason)
		all = append(all, subject.Issue("fetch-"+kind+" "+f.Source, c).Affecting(files, time.Time{}))
	}
	retire := message.Format("; if this source is no longer fetched, run %s",
		message.Run("fetch", message.Word(f.Source)).With("--out", message.Path(path)).With("--retire"))
	switch {
	case f.IsRunning:
		retire = nil
	case f.IsService:
		add("stopped", 0, spool.Stuck(spool.CodeFetch, "is not running", message.Format("start it again%s", retire)))
		return all // its last problems may be long past
	case f.IsMissing():
		c := spool.Stuck(spool.CodeFetch, "has missed two runs", message.Format("check the job that starts it%s", retire))
		c.Since = f.Due
		add("stopped", 0, c)
		return all
	}
	if b := f.Blocked; b.Reason != "" {
		add("blocked-"+string(b.Cause), 0, problemCondition(b, "is blocked: "+b.Reason, retire))
	}
	if failed := f.Failed; failed.Count > 0 {
		more := retire
		if failed.Count > 1 {
			more = message.Format("; the output of `fetch` names each file with its own cause%s", retire)
		}
		add("failed", failed.Count, problemCondition(failed.Problem, fmt.Sprintf("fails for %s: %s", examples(failed), failed.Reason), more))
	}
	if c := connector.ConditionByAge(spool.CodeFetch, f.LastProgress, "makes no progress in its round", remedyHungRound); !c.OK() {
		add("hung", 0, c)
	}
	if c := connector.ConditionByAge(spool.CodeFetch, f.InterruptedSince(), "keeps ending before it has finished a round", message.Format("%s%s", remedyInterrupted, retire)); !c.OK() {
		add("interrupted", 0, c)
	}
	if c := notReadyCondition(f, retire); !c.OK() {
		add("not-ready", f.NotReady.Count, c)
	}
	if partial := f.Partial; time.Since(partial.Since) < fetch.PartialNotice {
		c := spool.Waiting(spool.CodeFetch, fmt.Sprintf("has delivered a part of %s: %s", examples(partial), partial.Reason), partial.Remedy)
		c.Since = partial.Since
		add("partial", partial.Count, c)
	}
	return all
}

const (
	remedyHungRound   = "check that the process is not suspended, and that the server and the outbox's disk respond; then restart `fetch`"
	remedyInterrupted = "read the output of `fetch`, and raise any limit on its run time or memory"
)

// notReadyCondition rates the files that a fetcher has seen and left on the server.
func notReadyCondition(f fetch.Fetcher, moreRemedy message.Text) spool.Condition {
	late := f.NotReady
	c := connector.ConditionByAge(spool.CodeFetch, late.Since, fmt.Sprintf("waits for %s: %s",
		examples(late), late.Reason), message.Format("%s%s", late.Remedy, moreRemedy))
	// A daily round may have met an upload by chance. The next round then fetches the file without an operator.
	if c.Status == spool.StatusStuck && f.LastRound.Equal(late.Since) && (f.IsRunning || !f.Due.IsZero()) {
		c.Status = spool.StatusWaiting
	}
	return c
}

// problemCondition is waiting while a problem could still end by itself, and otherwise stuck.
func problemCondition(p fetch.Problem, reason string, moreRemedy message.Text) spool.Condition {
	c := spool.Stuck(spool.CodeFetch, reason, message.Format("%s%s", p.Remedy, moreRemedy))
	c.Since = p.Since
	if (p.Cause.IsTransient() || p.Cause == remote.Damaged || p.Cause == remote.Conflict) && !connector.IsOverdue(p.Since) {
		c.Status = spool.StatusWaiting
	}
	return c
}

func examples(files fetch.Files) string {
	if files.Count > 1 {
		return fmt.Sprintf("%q and %d more", files.Example, files.Count-1)
	}
	return strconv.Quote(files.Example)
}

// maxFetchedSteps limits the steps that a trace reports from the fetchers of one outbox. The latest are kept.
const maxFetchedSteps = 100

// locateFetched adds a step for each matching file that a fetcher has published in the outbox. It must
// follow the search of the queues and dead letters, which yields the name of an id.
func (r *role) locateFetched(ctx context.Context, search *trace.Search) error {
	var found []fetch.Origin
	trim := func() {
		slices.SortStableFunc(found, func(a, b fetch.Origin) int { return a.At.Compare(b.At) })
		found = slices.Delete(found, 0, max(0, len(found)-maxFetchedSteps))
	}
	claim, isByID := search.ClaimOfID(r.name)
	matches := func(name string) bool {
		return search.Wanted.Matches(spool.ID{}, name) || (isByID && name == claim.Name)
	}
	err := fetch.FindOrigins(ctx, r.path(), matches, func(o fetch.Origin) error {
		if isByID && (o.As != claim.Name || o.At.After(claim.At)) { // later versions must not displace the wanted one
			return ctx.Err()
		}
		found = append(found, o)
		if len(found) > 2*maxFetchedSteps {
			trim()
		}
		return ctx.Err()
	})
	trim()
	if isByID {
		found = originOf(claim, found)
	}
	for _, o := range found {
		from := strings.TrimSuffix(o.Source, "/") + "/" + o.Name
		search.Add(httpapi.Step{Step: httpapi.StepFetched, At: trace.Time(o.At), Name: o.As, Size: &o.Size, Spool: r.name, From: from})
	}
	return err
}

// originOf returns the origin of a claimed file, or none. origins have the file's name, and are sorted by time. A name
// is free only after its claim, so the file is the last of them that precedes the claim.
func originOf(claim trace.Claim, origins []fetch.Origin) []fetch.Origin {
	for _, o := range slices.Backward(origins) {
		if o.At.After(claim.At) {
			continue
		}
		if claim.Size != nil && *claim.Size != o.Size {
			break
		}
		return []fetch.Origin{o}
	}
	return nil
}

// sampleFetchDead counts the dead letters of the outbox's fetchers.
func (r *role) sampleFetchDead() {
	n, _ := fetch.DeadLetters{Outbox: r.path()}.Count() // sampleFetchers reports an unreadable directory
	r.fetchDead.Store(int64(n))
}

// addFetchDead adds the dead letters of the outbox's fetchers to its count, with an issue of their own.
func (s *Status) addFetchDead(n int) {
	if n == 0 {
		return
	}
	id := message.Choice("ID")
	c := spool.Stuck(spool.CodeDeadLetters, "`bucket-relay fetch` has dead letters: downloads that may be incomplete, of files that the server may no longer have",
		message.Format("%s shows the reasons and ids, and %s the path; ask the partner to send those files again, and then run %s; %s sends a file as it is",
			message.Run("dead ls"), message.Run("trace", id), message.Run("dead rm", id).With("--yes"), message.Run("dead retry", id)))
	s.Stats.Dead += n
	s.Issues = append(s.Issues, s.subject().Issue("fetch-dead", c).Affecting(n, time.Time{}))
}

// fetchDeadLetters returns the selected dead letters of the outbox's fetchers.
func (r *role) fetchDeadLetters(selects outbox.DeadSelector) deadletter.Store {
	letters := fetch.DeadLetters{Outbox: r.path()}
	isSelected := func(d fetch.DeadLetter) bool { return selects(outbox.DeadEntry{ID: d.ID, Name: d.Name}) }
	change := func(apply func(context.Context, func(fetch.DeadLetter) bool) error) func(context.Context, func(httpapi.DeadFile) bool) error {
		return func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			defer r.sampleFetchDead()
			return apply(ctx, func(d fetch.DeadLetter) bool { return isSelected(d) && match(r.fetchDeadFile(d)) })
		}
	}
	return deadletter.Store{
		Name: r.name,
		Each: func(ctx context.Context, visit func(spool.ID, httpapi.DeadFile) error) error {
			return r.eachFetchDead(ctx, func(d fetch.DeadLetter) error {
				if !isSelected(d) {
					return nil
				}
				return visit(d.ID, r.fetchDeadFile(d))
			})
		},
		Retry:           change(letters.Retry),
		Remove:          change(letters.Remove),
		MayBeIncomplete: true,
	}
}

// eachFetchDead visits the dead letters of the outbox's fetchers. It skips what it cannot read, which the outbox's
// status reports, so that the other dead letters can still be listed.
func (r *role) eachFetchDead(ctx context.Context, visit func(fetch.DeadLetter) error) (err error) {
	_ = fetch.DeadLetters{Outbox: r.path()}.Each(ctx, func(d fetch.DeadLetter) error {
		if err != nil { // Each continues with the next fetcher
			return err
		}
		err = visit(d)
		return err
	})
	return cmp.Or(err, ctx.Err())
}

func (r *role) fetchDeadFile(d fetch.DeadLetter) httpapi.DeadFile {
	return httpapi.DeadFile{ID: d.ID.String(), Spool: r.name, Name: d.Name, Size: d.Size, Code: d.Code, Reason: fetchDeadReason(d), At: d.At}
}

func fetchDeadReason(d fetch.DeadLetter) string {
	return "`bucket-relay fetch`: " + d.Reason + " (" + d.Code + ")"
}

// locateFetchDead adds a step for each matching dead letter of the outbox's fetchers.
func (r *role) locateFetchDead(ctx context.Context, search *trace.Search) error {
	return r.eachFetchDead(ctx, func(d fetch.DeadLetter) error {
		if !search.Wanted.Matches(d.ID, d.Name) {
			return nil
		}
		step := httpapi.Step{
			Step:  httpapi.StepSetAside,
			Now:   true,
			At:    trace.Time(d.At),
			Name:  d.Name,
			ID:    d.ID.String(),
			Size:  &d.Size,
			Spool: r.name,
			From:  strings.TrimSuffix(d.Source, "/") + "/" + d.Name,
		}
		step.SetCondition(spool.Stuck(spool.CodeDeadLetters, fetchDeadReason(d), d.Remedy))
		search.Add(step)
		return search.CheckLimit()
	})
}
