package receiving

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/deadletter"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// EachStatus is the state of `bucket-relay each` in one inbox.
type EachStatus struct {
	each.Counts
	Err error // why the node cannot read the journal of `bucket-relay each`

	// Backlog counts the files that wait because `bucket-relay each` is blocked or must retry their
	// upload. BacklogSince is when the oldest began to wait, and is zero without such files.
	Backlog      int
	BacklogSince time.Time

	blockedSince time.Time // since when the node has seen a Blocker; zero without one
}

// withBacklog returns the status with its backlog, given the files that are still in the inbox.
func (s EachStatus) withBacklog(unread inbox.Unread) EachStatus {
	include := func(files int, since time.Time) {
		if s.Backlog += max(0, files); files > 0 && !since.IsZero() && (s.BacklogSince.IsZero() || since.Before(s.BacklogSince)) {
			s.BacklogSince = since
		}
	}
	if s.Retries.Files > 0 {
		include(s.Retries.Files, time.Unix(s.Retries.Since, 0))
	}
	switch {
	case !s.Blocker.OK():
		include(s.Taken-s.Retries.Files, s.blockedSince)
		include(unread.Files, unread.Oldest)
	case s.Retries.Files > 0:
		s.Backlog += s.Order.Retrying.Files
	}
	return s
}

// eachWatcher holds the node's view of `bucket-relay each`, a separate process, in one inbox.
type eachWatcher struct {
	watch  each.Watch // not safe for concurrent use
	status atomic.Pointer[EachStatus]
}

func (l *eachWatcher) refresh() {
	counts, err := l.watch.Count()
	s := &EachStatus{Counts: counts, Err: err}
	if !counts.Blocker.OK() {
		s.blockedSince = cmp.Or(l.status.Load().blockedSince, time.Now())
	}
	l.status.Store(s)
}

// issues returns the issues of `bucket-relay each` in the inbox at path. None of them stops the
// inbox from receiving files.
func (s EachStatus) issues(subject health.Subject, path string) (all []health.Issue) {
	add := func(cause string, files int, reason, remedy string) {
		all = append(all, subject.Issue(cause, spool.Stuck(reason, remedy)).Affecting(files, time.Time{}))
	}
	if s.Err != nil {
		add("each-unreadable", 0, "cannot read the state of `bucket-relay each`: "+s.Err.Error(), "run `bucket-relay each` as the same user as the node")
	}
	if b := s.Blocker; !b.OK() {
		b.Code, b.Reason = spool.CodeEachBlocked, blockerPrefix+b.Reason
		if sidecar.IsOverdue(s.blockedSince) && sidecar.IsOverdue(s.BacklogSince) {
			b.Status = spool.StatusStuck
		}
		all = append(all, subject.Issue("each-blocked"+string(b.Cause), b.Condition).Affecting(s.Backlog, s.BacklogSince))
	}
	if r := s.Retries; r.Files > 0 {
		condition, since := spool.Waiting, time.Unix(r.Since, 0)
		if sidecar.IsOverdue(since) {
			condition = spool.Stuck
		}
		all = append(all, subject.Issue("each-retrying", condition(retryReason(r), r.Remedy)).Affecting(r.Files, since))
	}
	if s.Waiting > 0 {
		add("each-left", s.Waiting, "files are waiting for `bucket-relay each`, which is not running",
			fmt.Sprintf("start `bucket-relay each` for %s, or move the files back from .relay/each/try and .relay/each/later in that inbox", path))
	}
	if s.Leftovers > 0 {
		add("each-leftovers", s.Leftovers, "commands of `bucket-relay each` left files beside their input",
			fmt.Sprintf("move or delete the directories in %s/.relay/each/leftovers, and make the command write elsewhere, for example to standard output with --out", path))
	}
	if b := s.Order.Dead; b.Keys > 0 {
		c := spool.Stuck(blockedReason(b, "is a dead letter"), remedyDeadFront).WithCode(spool.CodeDeadLetters)
		all = append(all, subject.Issue("each-behind-dead", c).Affecting(b.Files, time.Time{}))
	}
	if b := s.Order.Retrying; b.Keys > 0 {
		waiting := spool.Waiting(blockedReason(b, "failed and will be retried"), "`bucket-relay each` prints the cause on its standard error")
		all = append(all, subject.Issue("each-behind-retry", waiting).Affecting(b.Files, time.Time{}))
	}
	if skipped := s.Order.Skipped; skipped.Entries > 0 {
		add("each-unnumbered", skipped.Entries, fmt.Sprintf("`bucket-relay each --ordered` skips entries that are not numbered files, such as %q", skipped.Example),
			fmt.Sprintf("move them out of %s, or run `bucket-relay each` for them in another directory", path))
	}
	if s.Dead > 0 {
		c := spool.Stuck("`bucket-relay each` has dead letters",
			"`bucket-relay dead ls` shows the reasons and ids; `dead retry ID` returns a file to the inbox, and `dead rm ID --yes` deletes it").WithCode(spool.CodeDeadLetters)
		all = append(all, subject.Issue("each-dead", c).Affecting(s.Dead, time.Time{}))
	}
	return all
}

// blockerPrefix introduces the reason of a sidecar.Blocker.
const blockerPrefix = "`bucket-relay each` cannot process files: "

const remedyDeadFront = "`bucket-relay dead ls` shows the reason and the id; `dead retry ID` tries the file again in its place, and `dead rm ID --yes` skips it"

// retryReason names the oldest file whose upload will be retried, and why it has failed.
func retryReason(r each.RetryStatus) string {
	others := ""
	if r.Files > 1 {
		others = fmt.Sprintf(" and %d more", r.Files-1)
	}
	return fmt.Sprintf("`bucket-relay each` will retry the upload of %q%s: %s", r.Oldest, others, r.Reason)
}

// blockedReason names the first file that holds back others, and says what has happened to it.
func blockedReason(b each.BlockedKeys, state string) string {
	files := "the files"
	if b.Key != "" {
		files = fmt.Sprintf("the files with the ordering key %q", b.Key)
	}
	reason := fmt.Sprintf("`bucket-relay each --ordered` holds back %s behind %s, which %s", files, b.Front, state)
	if b.Keys > 1 {
		reason += fmt.Sprintf(" (%d keys are blocked in this way)", b.Keys)
	}
	return reason
}

// frontFinder returns a function that finds the failed file in front of an unread file. It reads the
// journal at most once. The inbox's status reports a journal that cannot be read.
func (r *role) frontFinder(ctx context.Context) func(name string) each.Front {
	load := sync.OnceValues(func() (func(string) each.Front, error) { return each.Fronts(ctx, r.cfg.Spool) })
	return func(name string) each.Front {
		if find, err := load(); err == nil {
			return find(name)
		}
		return each.Front{}
	}
}

// explainUnread adds to the trace step of an unread file why `bucket-relay each` leaves it in the inbox.
func explainUnread(s httpapi.Step, front each.Front, blocker sidecar.Blocker) httpapi.Step {
	switch {
	case front.IsDead:
		s.Reason, s.Remedy = "`bucket-relay each --ordered` holds it back behind "+front.Name+", which is a dead letter", remedyDeadFront
	case blocker.Reason != "":
		s.Reason, s.Remedy = blockerPrefix+blocker.Reason, blocker.Remedy
	case front.Name != "":
		s.Reason = "`bucket-relay each --ordered` holds it back behind " + front.Name + ", which failed and will be retried"
		s.Remedy = "`bucket-relay each` prints the cause on its standard error"
	}
	return s
}

// DeadLetters implements deadletter.Source.
func (in *Inboxes) DeadLetters(selects outbox.DeadSelector) (stores []deadletter.Store) {
	for _, r := range in.all() {
		stores = append(stores, r.deadLetters(selects))
	}
	return stores
}

// deadLetters returns the selected dead letters of an inbox: files that a command could not process.
func (r *role) deadLetters(selects outbox.DeadSelector) deadletter.Store {
	aside, name := each.DeadLetters{Inbox: r.cfg.Spool, Forget: r.forget}, string(r.cfg.ID)
	aside.Select = func(id spool.ID, name string) bool { return selects(outbox.DeadEntry{ID: id, Name: name}) }
	file := func(d each.Dead) httpapi.DeadFile {
		return httpapi.DeadFile{
			ID: d.ID.String(), Spool: name, Name: d.Name, Size: d.Size, Code: d.Code, Reason: d.Reason,
			Attempts: d.Tries, At: d.At, Output: d.Output,
		}
	}
	matching := func(match func(httpapi.DeadFile) bool) func(each.Dead) bool {
		return func(d each.Dead) bool { return match(file(d)) }
	}
	return deadletter.Store{
		Name: name,
		Each: func(ctx context.Context, visit func(spool.ID, httpapi.DeadFile) error) error {
			if r.each.status.Load().Err != nil { // the inbox's status reports this; still list the other spools
				return nil
			}
			return aside.Each(ctx, func(d each.Dead) error { return visit(d.ID, file(d)) })
		},
		Retry: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			defer r.refreshEach()
			return aside.Retry(ctx, matching(match))
		},
		Remove: func(ctx context.Context, match func(httpapi.DeadFile) bool) error {
			defer r.refreshEach()
			return aside.Remove(ctx, matching(match))
		},
	}
}

// refreshEach refreshes the counts, so that the next status request sees a change.
func (r *role) refreshEach() {
	r.checking.Lock()
	defer r.checking.Unlock()
	if !r.closed {
		r.each.refresh()
	}
}
