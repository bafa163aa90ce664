package sending

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// CopyStatus is a snapshot of a copied directory.
type CopyStatus struct {
	copydir.Status
	// Unanswered counts the inboxes that could not be asked whether they need the current files.
	Unanswered int
}

// stats returns the counts of an outbox, including the files that wait in its copied directory. copied is nil without one.
func (r *role) stats() (st outbox.Stats, copied *CopyStatus) {
	if r.copying == nil {
		return r.outbox.Stats(), nil
	}
	copied = &CopyStatus{r.copying.Status(), int(r.copying.inboxes.unanswered.Load())} // first, because its files move to the outbox
	st = r.outbox.Stats()
	st.Unclaimed += copied.Backlog.Files
	st.Fallbacks = append(st.Fallbacks, copied.Fallbacks...)
	for why, count := range copied.Waiting {
		if why.Kind == intake.Intended { // such a file stays for good, and is no backlog
			continue
		}
		if why.IsUnfinished() {
			count.Oldest = time.Time{} // an old file passes through these states too, and Restless has the files that stay in them
		}
		st.Unclaimed += count.N
		count.N += st.Waiting[why].N
		st.Waiting[why] = count
	}
	for why, count := range copied.Rejected {
		count.N += st.Rejected[why].N
		st.Rejected[why] = count
	}
	if at := copied.Backlog.Oldest; !at.IsZero() && at.Before(cmp.Or(st.Oldest, time.Now())) {
		st.Oldest = at
	}
	return st, copied
}

// DroppedFiles returns the sum of the dropped backlogs.
func (c *CopyStatus) DroppedFiles() (n int) {
	for _, d := range c.Dropped {
		n += d.Files
	}
	return n
}

// mayHideFiles reports whether the copier cannot see all files. c may be nil.
func (c *CopyStatus) mayHideFiles() bool {
	if c == nil {
		return false
	}
	return c.Err != nil || c.IsEmpty || len(c.Unmounted) > 0
}

// leftOut returns the files that the configuration excludes.
func (c *CopyStatus) leftOut() map[intake.Reason]intake.Count {
	left := maps.Clone(c.Waiting)
	maps.DeleteFunc(left, func(why intake.Reason, _ intake.Count) bool { return why.Kind != intake.Intended })
	return left
}

// issues returns the problems of the copied directory itself.
func (c *copying) issues(s Status) (all []health.Issue) {
	subject := s.subject()
	dir := s.Config.Copy
	st := s.copied
	warn := func(cause, reason string, remedy message.Text, files intake.Count) {
		if files.Sample != "" {
			reason += " (example file: " + files.Sample + ")"
		}
		all = append(all, subject.Issue(cause, spool.Waiting(spool.CodeCopy, reason, remedy)).Affecting(files.N, files.Oldest))
	}
	switch {
	case diskguard.IsStalled(c.Monitor()):
		all = append(all, diskguard.StallIssue(subject, dir))
	case st.Err != nil:
		all = append(all, subject.Issue("copy", copyCondition(s.Config, st.Err)))
	case st.IsEmpty:
		warn("empty", "the copied directory "+dir+" has become empty",
			message.Format("check that its disk or share is %s; files that return unchanged are not sent again, and any file ends this warning",
				message.BySystem("mounted", "connected")), intake.Count{})
	}
	for _, point := range st.Unmounted {
		warn("unmounted "+point, "no file system is mounted at "+filepath.Join(dir, point)+", so its files are not copied",
			message.Format("mount it, and copying continues; if the mount is no longer needed, delete %s", filepath.Join(s.Config.Spool, copydir.SubmountsPath)), intake.Count{})
	}
	if st.Restless.N > 0 {
		warn("restless", fmt.Sprintf("files are not copied, because they have been open or changing for %.0f minutes", copydir.RestlessTime.Minutes()),
			message.Of("they are sent when they are finished; for a log or a database, match the file with `exclude`, and let its program write rotated files or dumps"), st.Restless)
	}
	if st.Missed.N > 0 {
		reason := "files were deleted or renamed before they could be copied"
		if len(s.Config.SendLast) > 0 {
			reason += ", and no marker is sent without its data"
		}
		warn("missed", reason,
			message.Of("the node's log has their names; if they were temporary files, match them with `exclude`, which ends this warning; "+
				"otherwise restore them, and keep files for longer or raise copy_buffer; this warning ends after a day"), st.Missed)
	}
	if len(st.Unlisted) > 0 {
		warn("unlisted", "files wait in the copied directory for an inbox that is draining, or has left the table or the rules",
			message.Format("restore that inbox, or start an inbox for its cluster and let the queue %s empty; %s shows how; "+
				"if the cluster already has other inboxes, the files are dropped from the backlog when that queue is empty",
				message.Queue(slices.Min(st.Unlisted)), message.Run("queue ls")), intake.Count{N: st.Backlog.Files})
	}
	if len(st.Unasked) > 0 && st.Unanswered > 0 && time.Since(st.Backlog.Oldest) >= uncomparedTime {
		all = append(all, subject.Issue("unasked", c.unaskedCondition(s)).Affecting(st.Backlog.Files, time.Time{}))
	}
	for _, d := range st.Dropped {
		all = append(all, subject.Issue("dropped "+d.Target, droppedCondition(s.Name, d)).Affecting(d.Files, time.Time{}))
	}
	all = append(all, takeoverIssues(s)...)
	isDelivering := s.Stats.Claimed > 0 // the queues then explain any wait
	// Busy workers are no problem, and a late worker reports its own.
	switch {
	case isDelivering || s.Stats.Dead+s.Stats.Retained == 0:
	case st.Hold == copydir.HeldByDisk:
		warn("buffer", "further files wait, because the disk of the staging area has too little free space",
			message.Format("free space on the disk of %s, retry or remove the dead letters, or let the consumer process its files", message.Path(s.Config.Spool)),
			intake.Count{N: st.Backlog.Files})
	case st.Hold == copydir.HeldByBuffer:
		warn("buffer", "dead letters or files that are not processed yet fill copy_buffer, so further files wait",
			message.Of("retry or remove the dead letters, let the consumer process its files, or raise copy_buffer"), intake.Count{N: st.Backlog.Files})
	}
	return all
}

// unaskedCondition explains why the files of a tree wait. It prefers an inbox that has joined, because that is a fault.
func (c *copying) unaskedCondition(s Status) spool.Condition {
	if joined := slices.DeleteFunc(slices.Clone(s.copied.Unasked), c.inboxes.isReserved); len(joined) > 0 {
		return spool.Waiting(spool.CodeCopy, "files wait in the copied directory, because an inbox has not yet responded whether it accepts a tree",
			message.Format("check the node and the link of %s; the node's log has the error", message.Queue(slices.Min(joined))))
	}
	cause, remedy := explainUnjoined(s.Queues, slices.Min(s.copied.Unasked))
	return spool.Waiting(spool.CodeCopy, message.Format("files wait in the copied directory, because %s", cause), remedy)
}

func droppedCondition(outboxName string, d copydir.Dropped) spool.Condition {
	resend := message.Run("resend").With("--outbox", message.Outbox(outboxName)).
		With("--since", message.Word(d.Oldest.UTC().Format(time.RFC3339))).With("--to", message.Choice("INBOX"))
	return spool.Waiting(spool.CodeCopy,
		message.Format("files were not copied to %s, because it was drained or has left the table or the rules", message.Queue(d.Target)),
		message.Format("they stay in the copied directory; if an inbox needs them, run %s; this warning ends after a day", resend))
}

// copyCondition explains why a copier has stopped. No remedy asks for write access to the copied directory.
func copyCondition(cfg config.Uploader, err error) spool.Condition {
	if unconfirmed, ok := errors.AsType[copydir.UnconfirmedError](err); ok {
		return spool.Waiting(spool.CodeCopy, message.Format("no files are copied from %s yet, because %v", message.Path(cfg.Copy), unconfirmed),
			message.Format("the node asks again; to send all files without that check, run %s", diskguard.ConfirmCommand(cfg.Copy).With("--yes")))
	}
	if errors.Is(err, copydir.ErrLogLost) {
		confirm := diskguard.ConfirmCommand(cfg.Copy)
		return spool.Stuck(spool.CodeCopy,
			message.Format("no files are copied from %s, because the record of its sent and skipped files is missing, as after a move to another disk", message.Path(cfg.Copy)),
			message.Format("run %s to send none of the present files, even if they were never sent, or %s to send all of them again, of which most inboxes get only the files that they lack; "+
				"--since TIME in place of that flag sends only the newer files; or restore %s",
				confirm.With("--skip-existing"), confirm.With("--yes"), message.Path(filepath.Join(cfg.Spool, copydir.LogPath))))
	}
	if errors.Is(err, spool.ErrLocked) {
		return spool.Stuck(spool.CodeDisk, "an earlier operation on "+cfg.Copy+" has not returned", "repair its disk or share, or restart the node")
	}
	_, isSource := errors.AsType[copydir.SourceError](err)
	if errors.Is(err, spool.ErrInUse) && !isSource {
		return spool.Stuck(spool.CodeCopy, "no files are copied, because another program keeps a file in "+cfg.Spool+" open",
			"close that program, or exclude this directory from virus scans and backups")
	}
	if !isSource {
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok { // the name of a staged file differs in each attempt
			err = fmt.Errorf("cannot write copies to %s: %w", cfg.Spool, pathErr.Err)
		}
		return diskguard.Explain(cfg.Spool, err)
	}
	c := diskguard.Explain(cfg.Copy, err)
	c.SetReason("cannot read the copied directory: %s", c.ReasonText())
	if errors.Is(err, fs.ErrPermission) {
		c.SetRemedy("%s", readAccessRemedy())
	}
	return c
}

func readAccessRemedy() message.Text { return config.ReadAccessRemedy(userdb.OwnName()) }

// acceptRemedy names the command that makes the first of the targets accept a tree.
func acceptRemedy(targets []string) message.Text {
	if len(targets) == 0 {
		return nil
	}
	cluster, id, _ := outbox.CutQueueName(targets[0])
	add := message.AddAtCollector(id, cluster+",tree")
	if id == "" || len(targets) > 1 {
		return message.Format("for the whole tree, run %s on the node of each inbox that lacks the option", add.Mention())
	}
	return message.Format("for the whole tree, run %s", add)
}
