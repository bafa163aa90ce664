package receiving

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Status is the branch of one inbox in the node's [httpapi.Report], with the issues and the facts from which the node
// derives its problems. The branch lacks its condition, which the worst issue decides, and the outbox of its worker.
type Status struct {
	httpapi.Spool

	Collector config.Collector
	Contacted time.Time      // when a sender last made a request; zero for never
	Issues    []health.Issue // the most specific first
	Stats     inbox.Stats
	Consumer  EachStatus
}

// Statuses returns the status of every collector that listens. It never waits for a disk.
func (in *Inboxes) Statuses() (all []Status) {
	for _, r := range in.all() {
		box := r.inbox.Load()
		s := Status{Collector: r.cfg, Stats: box.Stats(), Consumer: *r.each.status.Load()}
		s.Consumer.isLimited = r.cfg.Worker && r.cfg.MaxUnfinished != 0
		s.Consumer = s.Consumer.withWork(s.Stats.Unread)
		s.Consumer.isTracked = r.acknowledgesProcessed()
		s.Spool = r.reported(s.Stats, s.Consumer)
		s.Notes = box.Warnings()
		if at := r.contacted.Load(); at != 0 {
			s.Contacted = time.Unix(at, 0)
		}
		s.Issues = slices.Concat(in.pauseIssues(r), r.issues(), s.Consumer.issues(r.subject(), r.cfg.Spool))
		if r.acknowledgesProcessed() {
			s.Issues = append(s.Issues, s.Consumer.trackingIssues(r.subject(), r.cfg.Spool)...)
			isRequested := r.configured.Acknowledge == config.AcknowledgeProcessed
			if isRequested || !s.Consumer.Chain.EndsHere() { // by default, results may stay in a plain directory
				s.Notes = append(s.Notes, s.Consumer.trackingWarnings()...)
			}
		}
		if r.cfg.IsOfWork {
			s.Issues = issuesOfWork(r.subject(), s.Issues, in.cfg.AdminAddr(), in.cfg.DataDir)
		}
		all = append(all, s)
	}
	return all
}

// Blocked returns why one of the inboxes accepts no files, or "" if all accept files.
func (in *Inboxes) Blocked() string {
	for _, r := range in.all() {
		if issues := r.blockers(); len(issues) > 0 {
			return issues[0].ForNode().Reason
		}
	}
	return ""
}

// Listening returns the inbox paths of the collectors that listen.
func (in *Inboxes) Listening() (paths []string) {
	for _, r := range in.all() {
		paths = append(paths, r.cfg.Spool)
	}
	return paths
}

func (r *role) subject() health.Subject {
	return health.Subject{Kind: health.KindInbox, Name: string(r.cfg.ID)}
}

// isStalled reports whether the disk of the inbox hangs, and updates the flag that rejects uploads.
// The node's status loop causes a call every few seconds.
func (r *role) isStalled() bool {
	stalled := diskguard.IsStalled(&r.monitor)
	r.stalled.Store(stalled)
	return stalled
}

// stopReason returns why the inbox has stopped, or "". A full or unwritable inbox keeps running.
func (r *role) stopReason() string {
	if r.isStalled() {
		return diskguard.ErrStalled.Error()
	}
	if err := r.inbox.Load().Err(); err != nil {
		return diskguard.Explain(r.cfg.Spool, err).Reason
	}
	return ""
}

// issues returns the issues of an inbox. Entries in its dead/ directory are not an issue: they were
// never acknowledged, so their senders send them again.
func (r *role) issues() []health.Issue {
	box := r.inbox.Load()
	all := r.blockers()
	if err := box.UploadErr(); err != nil {
		all = append(all, r.subject().Issue("uploads", diskguard.Explain(r.cfg.Spool, fmt.Errorf("uploads fail repeatedly: %w", err))))
	}
	if shortage := box.Shortage(); shortage != "" {
		remedy := "free space on the disk of " + r.cfg.Spool + ", and check that its consumer keeps up; the senders keep their files"
		all = append(all, r.subject().Issue("shortage", spool.Stuck(spool.CodeDisk, shortage, remedy)))
	}
	if obstacles := box.Obstacles(); len(obstacles) > 0 {
		all = append(all, obstacleIssue(r.subject(), obstacles))
	}
	if held := box.InUse(); len(held) > 0 {
		all = append(all, r.subject().Issue("in use", spool.Waiting(spool.CodeStillOpen,
			fmt.Sprintf("new versions wait at their senders, because the files are in use by another program (example file: %s)", held[0]),
			"if this persists, close the files in the program that reads "+r.cfg.Spool)).Affecting(len(held), time.Time{}))
	}
	all = append(all, r.runIssues(box.Stats().Incomplete, time.Now())...)
	if st, now := box.Stats(), time.Now(); r.lacksReader(st.Unread, now) {
		all = append(all, readerIssue(r.subject(), r.cfg.Spool, st.Unread, now))
	}
	return all
}

// runNoticeAge is how long a run may go without a new result before the status shows it.
const runNoticeAge = time.Minute

// runIssues describes the runs whose results an inbox holds back.
func (r *role) runIssues(runs inbox.IncompleteRuns, now time.Time) (all []health.Issue) {
	if runs.Interrupted != "" {
		all = append(all, r.subject().Issue("interrupted run", spool.Stuck(spool.CodeDisk,
			fmt.Sprintf("only some results of %q are published", runs.Interrupted),
			"remove the cause, which the node's log names; the inbox then publishes the rest")))
	}
	if run := runs.Stranded; run.Input != "" {
		reason := fmt.Sprintf("the run of %q cannot be completed, because %s; its results are kept, because they may be the only copies",
			run.Input, run.Cause)
		remedy := "deliver the other results from the worker's outbox or its dead letters, or send the input again; " +
			"to give up the run, move or delete its results, which are " + run.Files
		return append(all, r.subject().Issue("stranded run", spool.Stuck(spool.CodeIncompleteRun, reason, remedy)))
	}
	if runs.Results == 0 || now.Sub(runs.Since) < runNoticeAge {
		return all
	}
	reason := fmt.Sprintf("results are held back until their runs are complete (example input: %s)", runs.Input.Path)
	const remedy = "nothing is needed if the worker returns, or if the job runs again"
	waiting := spool.Waiting(spool.CodeIncompleteRun, reason, remedy)
	return append(all, r.subject().Issue("incomplete runs", waiting).Affecting(runs.Results, runs.Since))
}

// obstacleIssue describes the entries of an inbox because of which files were rejected. It explains the first entry for each
// remedy.
func obstacleIssue(subject health.Subject, obstacles []inbox.Obstacle) health.Issue {
	var reasons, remedies []string
	for _, o := range obstacles {
		if !slices.Contains(remedies, o.Remedy) {
			reasons = append(reasons, o.Reason)
			remedies = append(remedies, o.Remedy)
		}
	}
	reason := "some files are rejected: " + strings.Join(reasons, "; also, ")
	if len(obstacles) > len(reasons) {
		reason += fmt.Sprintf("; %d entries cause rejections in all", len(obstacles))
	}
	remedy := message.Format("%s; the senders keep the files and retry them automatically", strings.Join(remedies, "; for the next entry, "))
	return subject.Issue("obstacles", spool.Stuck(spool.CodeDisk, message.Of(reason).OneLine(), remedy))
}

// lacksReader reports whether the consumer has fallen behind. The files of a tree and results are meant to stay, and the
// option worker has its own issues.
func (r *role) lacksReader(u inbox.Unread, now time.Time) bool {
	areMeantToStay := r.cfg.Tree || r.cfg.Results
	return !areMeantToStay && !r.cfg.Worker && u.Behind(now)
}

// blockers returns the issues under which an inbox accepts no file at all, the most specific first.
func (r *role) blockers() (all []health.Issue) {
	subject := r.subject()
	path := r.cfg.Spool
	if r.isStalled() {
		return []health.Issue{diskguard.StallIssue(subject, path)}
	}
	box := r.inbox.Load()
	if err := box.Err(); err != nil {
		started := r.started
		if r.ledger.Load() != nil {
			started = time.Time{} // the inbox has been open, so the machine is not booting
		}
		all = append(all, diskguard.ErrorIssue(subject, path, err, started))
	}
	if st := box.Stats(); st.Full != "" {
		all = append(all, subject.Issue("full", spool.Stuck(spool.CodeDisk, st.Full, r.fullRemedy(st))))
	}
	if err := box.AccessErr(); err != nil {
		all = append(all, subject.Issue("access", diskguard.Explain(path, err)))
	}
	return all
}

// fullRemedy returns the remedy for an inbox whose disk is full.
func (r *role) fullRemedy(st inbox.Stats) string {
	remedy := "free space on the disk of " + r.cfg.Spool
	lowerReserveHelps := st.FreeBytes > 0 && st.FreeBytes <= st.ReserveBytes
	if !lowerReserveHelps {
		return remedy
	}
	remedy += ", or lower `reserve` of this inbox and reload"
	if r.cfg.Worker {
		remedy += "; if the worker writes to that disk, a lower reserve leaves less space for its outputs"
	}
	return remedy
}

// readerIssue describes an inbox whose consumer used to keep up, but has left files unread for an
// hour. The status is waiting instead of stuck, because the consumer may be a scheduled job. The
// alert RelayInboxNotRead fires on that status.
func readerIssue(subject health.Subject, path string, u inbox.Unread, now time.Time) health.Issue {
	since := u.Oldest.UTC().Format("2006-01-02 15:04 UTC")
	reason := fmt.Sprintf("%d files are unread, the oldest since %s", u.Files, since)
	if u.Files == 1 {
		reason = "1 file has been unread since " + since
	}
	issue := subject.Issue("reader", spool.Waiting(spool.CodeUnread, reason, fmt.Sprintf("if this persists, start or repair the program that reads %s", path)))
	issue.Since = u.Oldest
	issue.Files = u.Files
	issue.Oldest = now.Sub(u.Oldest)
	return issue
}

// pauseOf returns the active pause of a collector, if it has one.
func (in *Inboxes) pauseOf(id fsm.CollectorID) (httpapi.Pause, bool) {
	if in.cfg.Pause == nil {
		return httpapi.Pause{}, false
	}
	return in.cfg.Pause(id)
}

// closingPause returns the pause under which an inbox rejects files. A pause that an older release has stored does
// not count, because an upgrade must not stop the files that have been arriving despite it.
func (in *Inboxes) closingPause(id fsm.CollectorID) (httpapi.Pause, bool) {
	p, isPaused := in.pauseOf(id)
	return p, isPaused && p.Inbox
}

// pauseIssues reports the pause of an inbox. It is not among the blockers, because a paused node stays ready.
func (in *Inboxes) pauseIssues(r *role) []health.Issue {
	p, isPaused := in.pauseOf(r.cfg.ID)
	if !isPaused {
		return nil
	}
	if p.Inbox {
		c := p.Condition()
		return []health.Issue{{Subject: r.subject(), Condition: c, Cause: c.Cause()}} // the cause of the node's own entry
	}
	c := spool.Waiting(spool.CodeSetting, "its pause has no effect on other senders, because it was set by an older version or before this node had the inbox",
		message.Format("%s stops all senders; %s removes the pause", p.Command("pause"), p.Command("resume")))
	return []health.Issue{r.subject().Issue("pause without effect", c)}
}
