package receiving

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	// behindAfter is the age of an unread file from which its consumer is shown as behind. That alone is no problem.
	behindAfter = 30 * time.Second
	// warnBehindAfter is the age from which such a consumer causes a warning. A burst of files must be over by then.
	warnBehindAfter = time.Hour
	// rateWindow is the period over which the rate of a consumer is averaged.
	rateWindow = time.Minute
)

// Work counts the unfinished files of an inbox. They are unread, running or due for a retry.
type Work struct {
	State     httpapi.WorkState // "" if the node follows no consumer; only the files in the journal of each count then
	Files     int
	Oldest    time.Time // when the oldest of the files arrived; zero if there is none
	FilesPerS float64
	IsUrgent  bool // see httpapi.Work.Urgent

	oldestUnread  time.Time
	bypassedSince time.Time // zero unless the consumer is bypassed; see isBypassed
}

// withWork returns the status with its Work, given the files that are still in the inbox.
func (s EachStatus) withWork(unread inbox.Unread) EachStatus {
	w := Work{Files: s.Taken + s.Waiting}
	if connector.IsOverdue(s.Activity.Since) { // the attempt may have moved its input
		w.Files = max(1, w.Files)
	}
	if w.Files > 0 {
		w.Oldest = s.oldestTaken()
	}
	if s.followsConsumer() {
		w.Files += max(0, unread.Files)
		w.Oldest = earliest(w.Oldest, unread.Oldest)
		w.oldestUnread = unread.Oldest
		w.State = s.workState(unread)
		w.FilesPerS = s.pace.filesPerS()
		w.IsUrgent = s.isWorker || s.isHeldUp() || s.hasStoppedUnexpectedly()
	}
	if s.isBypassed(unread) {
		w.bypassedSince = unread.Withdrawing.First
		w.State = httpapi.WorkStopped
	}
	s.Work = w
	return s
}

// isBypassed reports whether senders keep recalling the files of a consumer that finishes none. `bucket-relay each`
// reports its own state.
func (s EachStatus) isBypassed(unread inbox.Unread) bool {
	period := unread.Withdrawing
	return s.isWorker && !s.IsServed() && period.Last.Sub(period.First) >= connector.StuckAfter
}

func (s EachStatus) followsConsumer() bool { return s.isWorker || s.IsServed() }

// hasStoppedUnexpectedly reports whether `bucket-relay each` has crashed, or is a service that does not run.
func (s EachStatus) hasStoppedUnexpectedly() bool {
	return !s.stoppedSince.IsZero() && !s.Serving.HasEnded
}

// oldestTaken returns when the oldest file in the journal arrived. An older or a frozen runner does not report that
// time, so the start of a problem and the times of the journal's entries count too.
func (s EachStatus) oldestTaken() time.Time {
	oldest := earliest(s.Serving.Arrived, s.retryingSince())
	if connector.IsOverdue(s.Activity.Since) {
		oldest = earliest(oldest, s.Activity.Since)
	}
	return earliest(cmp.Or(oldest, s.blockedSince, s.stoppedSince), s.Entered)
}

func (s EachStatus) retryingSince() time.Time {
	if s.Retries.Files == 0 {
		return time.Time{}
	}
	return time.Unix(s.Retries.Since, 0)
}

func (s EachStatus) workState(unread inbox.Unread) httpapi.WorkState {
	oldestUnread := unread.Oldest
	// The node cannot see whether another consumer runs, only that it takes no files.
	consumerHasStopped := !s.IsServed() && connector.IsOverdue(oldestUnread) && connector.IsOverdue(s.pace.advanced)
	hasFailures := s.Retries.Files > 0 || s.isAvoided() || (s.Dead > 0 && s.Serving.LastFailed)
	isLate := !oldestUnread.IsZero() && time.Since(oldestUnread) >= behindAfter && !s.holdsOnlySpareFiles(unread.Files)
	finishesFiles := s.pace.filesPerS() > 0
	switch {
	case !s.stoppedSince.IsZero(), consumerHasStopped:
		return httpapi.WorkStopped
	case s.isHeldUp(), s.Order.Dead.Files+s.Order.Retrying.Files > 0:
		return httpapi.WorkFailing
	case isLate && (finishesFiles || !hasFailures):
		return httpapi.WorkBehind
	case hasFailures:
		return httpapi.WorkFailing
	}
	return httpapi.WorkOK
}

// holdsOnlySpareFiles reports whether the unread files are the jobs that a worker keeps ready for its busy slots. Their age is
// the length of a job, and the backlog waits at the senders. Senders other than outboxes can exceed the default limit.
func (s EachStatus) holdsOnlySpareFiles(unread int) bool {
	isWithinDefault := s.isWorker && unread <= 2*max(1, s.Serving.Slots)
	return (s.isLimited || isWithinDefault) && s.leftSince.IsZero()
}

// isAvoided reports whether senders avoid the worker because it keeps failing. Its failed files move to other workers, so
// neither a retry nor a dead letter may be left to show that. After a dead letter, only the pause itself counts.
func (s EachStatus) isAvoided() bool {
	streak := s.Serving.Streak
	isCurrent := streak.Reason != "" || streak.IsPaused()
	return s.isWorker && s.Serving.IsRunning && streak.IsFailing() && isCurrent
}

// avoidedIssues returns the issue of a worker that senders avoid. Only further failed trials make it stuck, because the
// worker may have been repaired and got no file since.
func (s EachStatus) avoidedIssues(subject health.Subject) []health.Issue {
	if !s.isAvoided() || !s.Blocker.OK() {
		return nil
	}
	streak := s.Serving.Streak
	cause := cmp.Or(streak.Reason, "its last files have failed for good")
	c := spool.Waiting(spool.CodeEach,
		"`bucket-relay each` keeps failing, so senders give its files to other workers: "+cause,
		"fix the cause, which the standard error of `each` shows; the worker gets a file as a trial within five minutes, or at once if you restart `each`")
	c.Since = streak.Since
	if streak.Reason != "" && streak.TrialAt.Sub(streak.Since) >= 2*connector.StuckAfter {
		c.Status = spool.StatusStuck
	}
	return []health.Issue{subject.Issue("each-failing", c)}
}

// isHeldUp reports whether the running process is blocked, hangs or leaves files in the inbox.
func (s EachStatus) isHeldUp() bool {
	return !s.Blocker.OK() || connector.IsOverdue(s.Activity.Since) || connector.IsOverdue(s.leftSince) || s.skipsSubdirectories()
}

// Backlog returns [httpapi.EachCounts.Backlog] and the start of its age: the files that wait because of a fault of
// `bucket-relay each`, and not only for their turn.
func (s EachStatus) Backlog() (files int, since time.Time) {
	if s.isHeldUp() || s.hasStoppedUnexpectedly() {
		return s.Work.Files + s.Outputs, earliest(s.Work.Oldest, s.uncheckedSince)
	}
	return s.Retries.Files + s.Order.Retrying.Files + s.Outputs, earliest(s.retryingSince(), s.uncheckedSince)
}

// workIssues returns the issue of a consumer that is stopped or behind. Each kind of failure has its own issue.
func (s EachStatus) workIssues(subject health.Subject, path string) []health.Issue {
	w := s.Work
	files := countFiles(w.Files, "waiting file")
	var issue health.Issue
	switch {
	case !w.bypassedSince.IsZero() && s.Waiting == 0: // its inbox may be empty
		issue = subject.Issue(causeWorkerStopped, spool.Waiting(spool.CodeWorkerStopped,
			"the consumer is stopped: no program finishes its files before they move to other workers",
			"start or repair the program that reads "+path+", or use `bucket-relay each` for long jobs; "+
				"this warning ends when a file is finished or the node restarts"))
		issue.Since = w.bypassedSince
	case w.Files == 0:
		return nil
	case s.Waiting > 0: // no other consumer can see these files
		remedy := fmt.Sprintf("start `bucket-relay each` for %s, or move the files back into that inbox from its .relay/each/try and .relay/each/later", path)
		if s.isWorker {
			remedy += "; a file that another worker has taken over then runs a second time"
		}
		issue = subject.Issue(causeLeftInJournal, spool.Stuck(spool.CodeEach, "files are waiting for `bucket-relay each`, which is not running ("+countFiles(w.Files, "file")+")", remedy))
	case !w.IsUrgent:
		return nil
	case !s.stoppedSince.IsZero():
		issue = subject.Issue(causeWorkerStopped, spool.Waiting(spool.CodeWorkerStopped,
			"the consumer is stopped with "+files+": `bucket-relay each` is not running",
			message.Format("start `bucket-relay each` for %s; if the inbox no longer needs it, run %s", path, message.Run("each", message.Word(path)).With("--stop").AsRoot())))
		issue.Since = slices.MaxFunc([]time.Time{s.stoppedSince, w.Oldest}, time.Time.Compare)
		issue.IsMinor = !WarnsOfWorker(issue.Code, issue.Since, 0)
		if connector.StatusByAge(issue.Since) == spool.StatusStuck {
			issue.Status = spool.StatusStuck
		}
	case w.State == httpapi.WorkStopped:
		issue = subject.Issue(causeWorkerStopped, spool.Waiting(spool.CodeWorkerStopped,
			"the consumer is stopped with "+files+": no program takes them",
			"start or repair the program that reads "+path))
		issue.Since = slices.MaxFunc([]time.Time{s.pace.advanced, w.Oldest}, time.Time.Compare)
	case w.State == httpapi.WorkBehind && connector.IsOverdue(w.oldestUnread):
		issue = subject.Issue("worker-behind", spool.Waiting(spool.CodeWorkerBehind,
			"the consumer is behind with "+countFiles(w.Files, "waiting or running file"),
			"if this persists, add a worker, or process more files at a time, as with --parallel of `bucket-relay each`"))
		issue.IsMinor = !WarnsOfWorker(issue.Code, issue.Since, time.Since(w.oldestUnread))
	default:
		return nil
	}
	return []health.Issue{issue.Affecting(w.Files, w.Oldest)}
}

// WarnsOfWorker reports whether a condition describes a consumer that has been stopped or behind for too long. A restart
// or a burst of files is no alarm.
func WarnsOfWorker(code spool.Code, since time.Time, oldest time.Duration) bool {
	switch code {
	case spool.CodeWorkerStopped:
		return connector.IsOverdue(since)
	case spool.CodeWorkerBehind:
		return oldest >= warnBehindAfter
	}
	return false
}

// pace follows a consumer's total of finished files. A value is never changed, because statuses share it.
type pace struct {
	samples  []paceSample // they cover rateWindow, the oldest first
	advanced time.Time    // when the total last changed, or was first seen
}

type paceSample struct {
	at    time.Time
	total int64
}

// with returns the pace after a further sample.
func (p pace) with(total int64) pace {
	now := time.Now()
	if len(p.samples) == 0 || p.samples[len(p.samples)-1].total != total {
		p.advanced = now
	}
	for len(p.samples) > 1 && now.Sub(p.samples[1].at) >= rateWindow {
		p.samples = p.samples[1:]
	}
	p.samples = append(slices.Clone(p.samples), paceSample{now, total})
	return p
}

func (p pace) filesPerS() float64 {
	if len(p.samples) == 0 {
		return 0
	}
	first := p.samples[0]
	last := p.samples[len(p.samples)-1]
	return float64(max(0, last.total-first.total)) / max(1, last.at.Sub(first.at).Seconds())
}

// earliest ignores a time that is zero.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

func countFiles(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// The causes of the issues that differ for `bucket-relay work`.
const (
	causeLeftInJournal    = "each-left"
	causeWorkerStopped    = "worker-stopped"
	causeDeadLetters      = "each-dead"
	causeUncheckedOutputs = "each-outputs-unchecked"
)

var eachToWork = strings.NewReplacer("`bucket-relay each`", "`bucket-relay work`", "`each`", "`work`")

// issuesOfWork adapts the issues of an inbox to `bucket-relay work`. Its consumer starts and stops with the node, so a
// stopped consumer is no problem. Its dead letters are handled on their sender, unless that is gone.
// A command finds the worker only by the address of its admin API, and the token in its data directory.
func issuesOfWork(subject health.Subject, all []health.Issue, adminAddr, dataDir string) (adapted []health.Issue) {
	for _, issue := range all {
		switch issue.Cause {
		case subject.Cause(causeLeftInJournal), subject.Cause(causeWorkerStopped), subject.Cause(causeUncheckedOutputs):
			continue
		case subject.Cause(causeDeadLetters):
			issue.SetReason("jobs have failed at this worker, and their sender has not taken them over")
			id := message.Choice("ID")
			issue.SetRemedy("on their sender, %s shows the reasons, %s retries a job, and %s discards it; "+
				"if no sender lists them, %s deletes them, with BUCKET_RELAY_DATA_DIR set to %s",
				message.Run("dead ls").Mention(), message.Run("dead retry", id).Mention(),
				message.Run("dead rm", id).With("--yes").Mention(),
				message.Run("dead rm").With("--all").With("--yes").With("--addr", message.Word(adminAddr)), dataDir)
		default:
			issue.SetReason("%s", namingWork(issue.ReasonText()))
			issue.SetRemedy("%s", namingWork(issue.RemedyText()))
		}
		adapted = append(adapted, issue)
	}
	return adapted
}

// namingWork returns a text that names the command which the operator has started.
func namingWork(text message.Text) message.Text {
	text = slices.Clone(text)
	for i := range text {
		text[i].Words = eachToWork.Replace(text[i].Words)
	}
	return text
}
