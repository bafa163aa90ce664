package receiving

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/history/deadletter"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// EachStatus is the state of `bucket-relay each` in one inbox.
type EachStatus struct {
	each.Counts
	Serving  each.Serving
	Activity connector.Activity
	Err      error // why the node cannot read the journal of `bucket-relay each`

	Work Work // set only in a Status

	isWorker  bool // the inbox has the option worker
	isLimited bool // it also has max_unfinished; set only in a Status
	isTracked bool // the inbox acknowledges processed files; set only in a Status
	// isDeadAtSender is set while the senders are expected to take all dead letters over.
	isDeadAtSender bool
	pace           pace

	stoppedSince   time.Time // see StoppedSince
	blockedSince   time.Time // since when the node has seen a Blocker; zero without one
	uncheckedSince time.Time // since when the node has seen Outputs; zero without them

	// leftSince is since when the node has seen the running process leave the oldest unread file, which arrived at leftFile.
	leftSince, leftFile time.Time
}

// IsServed reports whether `bucket-relay each` serves the inbox. It does so from its start until `each --stop`, also
// while it is not running.
func (s EachStatus) IsServed() bool { return s.Serving.IsExpected || s.Serving.IsRunning }

// StoppedSince returns since when the node has seen that `bucket-relay each` serves the inbox and is not running, or
// else zero. The time is never before the inbox was opened, so a restart of the machine leaves `each` time to start.
func (s EachStatus) StoppedSince() time.Time { return s.stoppedSince }

// eachWatcher holds the node's view of `bucket-relay each`, a separate process, in one inbox.
type eachWatcher struct {
	watch  each.Watch  // not safe for concurrent use
	cache  *cache.Jobs // nil unless the inbox belongs to `bucket-relay work`
	status atomic.Pointer[EachStatus]
}

func (l *eachWatcher) refresh(unread inbox.Unread, isWorker bool) {
	counts, err := l.watch.Count()
	activity, activityErr := l.watch.Activity()
	serving, servingErr := l.watch.Serving()
	s := EachStatus{Counts: counts, Serving: serving, Activity: activity, Err: cmp.Or(err, activityErr, servingErr), isWorker: isWorker}
	s.isDeadAtSender = l.cache != nil && s.Dead > 0 && !hasUnclaimedDead(l.cache, l.watch.Inbox)
	s = s.following(*l.status.Load(), unread)
	l.status.Store(&s)
}

// following returns a new status with the ages of the problems that the last status had too.
func (s EachStatus) following(last EachStatus, unread inbox.Unread) EachStatus {
	if s.Serving.IsExpected == last.Serving.IsExpected { // otherwise the total has another source
		s.pace = last.pace
	}
	if s.Serving.IsExpected {
		s.pace = s.pace.with(s.Serving.Finished)
	} else if s.followsConsumer() {
		s.pace = s.pace.with(unread.Removed)
	}
	if s.IsServed() && !s.Serving.IsRunning {
		s.stoppedSince = cmp.Or(last.stoppedSince, time.Now())
	}
	if !s.Blocker.OK() {
		s.blockedSince = cmp.Or(last.blockedSince, time.Now())
	}
	if s.Outputs > 0 {
		s.uncheckedSince = cmp.Or(last.uncheckedSince, time.Now())
	}
	if s.leavesOldest(unread) {
		s.leftFile = unread.Oldest
		s.leftSince = time.Now()
		if last.leftFile.Equal(unread.Oldest) {
			s.leftSince = last.leftSince
		}
	}
	return s
}

// leavesOldest reports whether the running process could take the oldest unread file, and no other issue explains why it does not.
// A process that works through a backlog is busy, and has not caught up since that file arrived.
func (s EachStatus) leavesOldest(unread inbox.Unread) bool {
	a := s.Activity
	isExplained := !s.Blocker.OK() || s.Order != each.OrderStatus{}
	isFree := a.Tasks == 0 || a.CaughtUp.After(unread.Oldest)
	return !a.Started.IsZero() && !unread.Oldest.IsZero() && !isExplained && isFree
}

// ageIssues returns the issues of the files that `bucket-relay each` has not finished, although it is not blocked.
func (s EachStatus) ageIssues(subject health.Subject, path string) (all []health.Issue) {
	add := func(cause string, files int, c spool.Condition) {
		if !c.OK() {
			all = append(all, subject.Issue(cause, c).Affecting(files, c.Since))
		}
	}
	if r := s.Retries; r.Files > 0 {
		c := connector.ConditionByAge(spool.CodeEach, time.Unix(r.Since, 0), retryReason(r), r.Remedy)
		if c.OK() { // the failure is known already
			c.Status = spool.StatusWaiting
		} else if !r.IsCommand { // like any other failure of a server
			c.Status = spool.StatusStuck
		}
		add("each-retrying", r.Files, c)
	}
	if s.Blocker.OK() {
		add("each-hung", 1, connector.ConditionByAge(spool.CodeEach, s.Activity.Since, fmt.Sprintf("`bucket-relay each` makes no progress with %q", s.Activity.Oldest),
			"check its command or server, and that `each` is not suspended; --timeout ends attempts that hang, and allows slow ones that much time"))
	}
	add("each-skips", 0, s.skipCondition(path))
	add("each-outputs-waiting", s.Chain.Waiting.Files, s.Chain.Waiting.Condition())
	return all
}

// skipCondition describes the files that the running process leaves in the inbox at path. A known cause is shown at once.
func (s EachStatus) skipCondition(path string) spool.Condition {
	if !s.skipsSubdirectories() {
		return connector.ConditionByAge(spool.CodeEach, s.leftSince, "`bucket-relay each` is running, but leaves files in the inbox",
			fmt.Sprintf("check that `each` is not suspended; the files in %s may need --subdirectories, have temporary names, or be open for writing", path))
	}
	c := connector.ConditionByAge(spool.CodeEach, s.leftSince, "`bucket-relay each` skips the files in the subdirectories of "+path, each.SubdirectoriesRemedy)
	if c.OK() {
		c.Status = spool.StatusWaiting
	}
	return c
}

func (s EachStatus) skipsSubdirectories() bool {
	return s.Serving.SkipsSubdirectories && !s.leftSince.IsZero()
}

// issues returns the issues of `bucket-relay each` in the inbox at path. None of them stops the
// inbox from receiving files.
func (s EachStatus) issues(subject health.Subject, path string) (all []health.Issue) {
	add := func(cause string, files int, reason, remedy string) {
		all = append(all, subject.Issue(cause, spool.Stuck(spool.CodeEach, reason, remedy)).Affecting(files, time.Time{}))
	}
	if s.Err != nil {
		add("each-unreadable", 0, "cannot read the state of `bucket-relay each`: "+s.Err.Error(), "run `bucket-relay each` as the same user as the node, "+userdb.OwnName())
	}
	if b := s.Blocker; !b.OK() {
		b.Condition = blockerCondition(b)
		if connector.IsOverdue(s.blockedSince) && connector.IsOverdue(s.Work.Oldest) {
			b.Status = spool.StatusStuck
		}
		all = append(all, subject.Issue("each-blocked"+string(b.Cause), b.Condition).Affecting(s.Work.Files, s.Work.Oldest))
	}
	all = append(all, s.ageIssues(subject, path)...)
	all = append(all, s.avoidedIssues(subject)...)
	all = append(all, s.workIssues(subject, path)...)
	if s.Leftovers > 0 {
		add("each-leftovers", s.Leftovers, "commands of `bucket-relay each` left files beside their input",
			fmt.Sprintf("move or delete the directories in %s/.relay/each/leftovers, and make the command write elsewhere, for example to {result} with --results", path))
	}
	if u := s.Unsent; u.Entries > 0 {
		add("each-results-unsent", u.Entries, u.Reason(), each.UnsentRemedy)
	}
	if a := s.Chain.Abandoned; a.Files > 0 {
		add("each-outputs-abandoned", a.Files, a.Reason(), each.AbandonedRemedy)
	}
	if b := s.Order.Dead; b.Keys > 0 {
		c := spool.Stuck(spool.CodeDeadLetters, blockedReason(b, "is a dead letter"), deadFrontRemedy())
		all = append(all, subject.Issue("each-behind-dead", c).Affecting(b.Files, time.Time{}))
	}
	if b := s.Order.Retrying; b.Keys > 0 {
		waiting := spool.Waiting(spool.CodeEach, blockedReason(b, "failed and will be retried"), cmp.Or(s.Retries.Remedy, "`bucket-relay each` prints the cause on its standard error"))
		all = append(all, subject.Issue("each-behind-retry", waiting).Affecting(b.Files, time.Time{}))
	}
	if skipped := s.Order.Skipped; skipped.Entries > 0 {
		add("each-unnumbered", skipped.Entries, fmt.Sprintf("`bucket-relay each --ordered` skips entries that are not numbered files, such as %q", skipped.Example),
			fmt.Sprintf("move them out of %s, or run `bucket-relay each` for them in another directory", path))
	}
	if s.Dead > 0 && !s.isDeadAtSender {
		c := spool.Stuck(spool.CodeDeadLetters, "`bucket-relay each` has dead letters",
			deadRemedy("returns a file to the inbox", "deletes it"))
		if s.isTracked {
			c.SetRemedy("%s; for a file from an outbox, these commands do the same on its sender", c.RemedyText())
		}
		all = append(all, subject.Issue(causeDeadLetters, c).Affecting(s.Dead, time.Time{}))
	}
	return all
}

func blockerCondition(b connector.Blocker) spool.Condition {
	b.SetReason("`bucket-relay each` cannot process files: %s", b.ReasonText())
	return b.WithCode(spool.CodeEachBlocked)
}

// deadRemedy returns the remedy for dead letters, given the effects of a retry and of a removal. It does not offer to
// retry all files, because a command or an upload may have had its effect before it failed.
func deadRemedy(retry, remove string) message.Text {
	id := message.Choice("ID")
	return message.Format("%s shows the reasons and ids; %s %s, and %s %s",
		message.Run("dead ls"), message.Run("dead retry", id), retry, message.Run("dead rm", id).With("--yes"), remove)
}

func deadFrontRemedy() message.Text {
	return deadRemedy("tries the file again in its place", "skips it")
}

// retryReason names the oldest file that will be retried, and why it has failed.
func retryReason(r each.RetryStatus) string {
	others := ""
	if r.Files > 1 {
		others = fmt.Sprintf(" and %d more", r.Files-1)
	}
	what := "the upload of"
	if r.IsCommand {
		what = "the command for"
	}
	return fmt.Sprintf("`bucket-relay each` will retry %s %q%s: %s", what, r.Oldest, others, r.Reason)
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
func explainUnread(s httpapi.Step, front each.Front, blocker connector.Blocker) httpapi.Step {
	switch {
	case front.IsDead:
		s.SetCondition(spool.Stuck(spool.CodeDeadLetters, "`bucket-relay each --ordered` holds it back behind "+front.Name+", which is a dead letter", deadFrontRemedy()))
	case blocker.Reason != "":
		s.SetCondition(blockerCondition(blocker))
	case front.Name != "":
		s.SetCondition(spool.Waiting(spool.CodeEach, "`bucket-relay each --ordered` holds it back behind "+front.Name+", which failed and will be retried",
			"`bucket-relay each` prints the cause on its standard error"))
	}
	return s
}

// FailedCommand returns the failure of the oldest file that the command of an inbox will retry. It is zero without one.
func (in *Inboxes) FailedCommand(name string) httpapi.FailedCommand {
	for _, r := range in.all() {
		if retries := r.each.status.Load().Retries; string(r.cfg.ID) == name && retries.IsCommand {
			return httpapi.FailedCommand{LastLine: retries.LastLine, LogCommand: retries.LogCommand}
		}
	}
	return httpapi.FailedCommand{}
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
	aside := each.DeadLetters{Inbox: r.cfg.Spool, Forget: r.forget}
	name := string(r.cfg.ID)
	aside.Select = func(id spool.ID, name string) bool { return selects(outbox.DeadEntry{ID: id, Name: name}) }
	file := func(d each.Dead) httpapi.DeadFile {
		return httpapi.DeadFile{
			ID:       d.ID.String(),
			Spool:    name,
			Name:     d.Name,
			Size:     d.Size,
			Code:     d.Code,
			Reason:   d.Reason,
			Attempts: d.Tries,
			At:       d.At,
			Output:   d.Output,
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
		r.refreshEachLocked()
	}
}

func (r *role) refreshEachLocked() { r.each.refresh(r.inbox.Load().Stats().Unread, r.cfg.Worker) }
