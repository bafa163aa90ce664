package sending

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Unclaimed describes the files that stay in an outbox for one reason.
type Unclaimed struct {
	Condition spool.Condition // has a Reason even if it is ok
	Files     int
	Sample    string // the name of one file

	why intake.Reason
}

// IsLeftOut reports whether the account counts the files as left out.
func (u Unclaimed) IsLeftOut() bool { return u.why.Outcome() == intake.LeftOut }

// unclaimedSteps has the facts that complete the commands for the files that stay in an outbox.
type unclaimedSteps struct {
	name     string // of the outbox, as configured
	path     string // of the outbox
	isCopied bool   // path is a copied directory
	table    fsm.Table
	cluster  fsm.ClusterName // with which add can turn on subdirectories; empty if there is none
	copying  *copying        // nil for an outbox
}

// describe returns one entry for each reason, sorted by reason.
func (s unclaimedSteps) describe(byReason map[intake.Reason]intake.Count) (all []Unclaimed) {
	for why, count := range byReason {
		c := unclaimedCondition(why, count.Oldest)
		if remedy := s.remedy(why, count.Sample); remedy != nil {
			c.SetRemedy("%s", remedy)
		}
		cluster, isKnown := s.table.Clusters[fsm.ClusterName(why.Cluster)]
		switch {
		case why.Kind == intake.UnknownCluster && isKnown: // the reason dates from before the table, and a scan can take minutes
			c = spool.Waiting(spool.CodeUnclaimed, "the scan has not reached the files for cluster "+why.Cluster+" yet", "wait for the scan")
		case why.Kind == intake.NoCollector && s.table.InvitesWorkers(cluster.Name):
			c = spool.NoWorker(spool.CodeUnclaimed, why.Cluster)
		}
		c.Since = count.Oldest
		all = append(all, Unclaimed{Condition: c, Files: count.N, Sample: count.Sample, why: why})
	}
	slices.SortFunc(all, func(a, b Unclaimed) int { return cmp.Compare(a.why.Text, b.why.Text) })
	return all
}

// remedy returns the remedy of a reason with its command, or nil if it has none. sample names one of the files.
func (s unclaimedSteps) remedy(why intake.Reason, sample string) message.Text {
	collectors := s.table.Clusters[fsm.ClusterName(why.Cluster)].Collectors
	if remedy := s.copiedRemedy(why); remedy != nil {
		return remedy
	}
	switch {
	case why == copydir.Damaged:
		return s.damageRemedy(sample)
	case why == reasonHeld:
		return heldRemedy(s.name)
	case why.Code == codeAwaitsSites, why.Code == codeAwaitsAdoption:
		return restoredRemedy(why.Code, s.name)
	case why.Code == intake.CodeDirectory && s.cluster != "":
		add := message.Run("add").With("--send", s.flagValue()).With("--subdirectories")
		return message.Format("to send the files in these directories, run %s; otherwise match the directories with `exclude`, or move them elsewhere", add)
	case why.Code == intake.CodeUnclaimable && why.Rejected:
		return message.Format("%s; %s gives the permission; %s", why.Remedy, message.Grant(userdb.OwnName(), s.path), lastingAccess())
	case why.Code == intake.CodeDenied && why != intake.UnreadableDir && !message.ThisSystem.IsWindows(): // a directory must be writable too
		return intake.AccessRemedy(userdb.OwnName(), s.path)
	case why.Code == intake.CodeDenied:
		return message.Format("%s, for example with %s; %s", why.Remedy, message.Grant(userdb.OwnName(), s.path), lastingAccess())
	case why.Code == intake.CodeNameEncoding && message.ThisSystem.IsWindows():
		return message.Of("rename the files")
	case why.Code == intake.CodeNameEncoding:
		return message.Format("%s; for example, run `convmv -r -f latin1 -t utf8 --notest %s/*` on %s", why.Remedy, message.ShellWord(s.path), message.ThisNode())
	case why.Code == intake.CodeUnrouted:
		return message.Format("%s; %s explains the rules", why.Remedy, routeCommand(sample))
	case why.Code == intake.CodeUnknownCluster:
		return message.Format("%s with %s on the receiving machine, or invite its workers with %s; %s lists the names",
			why.Remedy, message.Run("add").With("--collect").Mention(), message.Run("invite").With("--work").Mention(), message.Run("clusters"))
	case why.Code == intake.CodeDraining && len(collectors) > 0:
		undo := message.RunOnMember("drain", message.CollectorID(collectors[0].ID)).With("--undo")
		return message.Format("stop draining one of them, for example with %s, or %s", undo, why.Remedy)
	}
	return nil
}

// copiedRemedy replaces the remedies that would change a copied directory. It returns nil for all others.
func (s unclaimedSteps) copiedRemedy(why intake.Reason) message.Text {
	const exclude = "to leave them out, match them with `exclude`"
	if !s.isCopied {
		return nil
	}
	switch why.Code {
	case intake.CodeDirectory:
		if s.cluster == "" {
			return message.Of("enable `subdirectories` to send the files in these directories; " + exclude)
		}
		add := message.Run("add").With("--copy", s.flagValue()).With("--subdirectories")
		return message.Format("to send the files in these directories, run %s; %s", add, exclude)
	case intake.CodeDenied:
		return message.Format("%s; to leave the files out, match them with `exclude`", readAccessRemedy())
	case intake.CodeNameEncoding:
		return message.Of("to send the files, set the character set of their writer or mount to UTF-8; " + exclude + ", where ? matches an invalid byte")
	case intake.CodeNoSpace:
		if s.cluster == "" {
			return message.Format("set `spool` to an empty directory on another disk, which moves the staging area; or %s", why.Remedy)
		}
		add := message.Run("add").With("--copy", s.flagValue()).With("--staging", message.Choice("DIRECTORY"))
		return message.Format("move the staging area to another disk with %s; or %s", add, why.Remedy)
	case intake.CodeNotRegular, intake.CodeInvalidName: // a .done file may be a link
		return message.Of("these entries cannot be copied; " + exclude)
	}
	return nil
}

// damageRemedy says where the good version of a file is.
func (s unclaimedSteps) damageRemedy(name string) message.Text {
	source := message.Of("a backup, because no inbox is known to have the good copy")
	if holders := s.copying.Holders(name); len(holders) > 0 {
		source = message.Format("the inbox %s, which got the good copy", message.Queue(holders[0]))
	}
	return message.Format("check the disk of %s, and restore this file from %s; `touch` sends the file anyway, which can replace the good copy",
		message.Path(s.path), source)
}

// flagValue returns the directory as a value of --send or --copy.
func (s unclaimedSteps) flagValue() message.Subject {
	value := string(s.cluster) + "=" + s.path
	if strings.Contains(s.path, ",") {
		value += "/" // otherwise add reads an option after the comma
	}
	return message.Word(value)
}

// lastingAccess returns the remedy for later files. A grant covers only the private files that exist.
func lastingAccess() message.Text {
	if message.ThisSystem.IsWindows() {
		return message.Of("so that later files do not wait, have their producer create them in the outbox, where they inherit its permissions")
	}
	add := message.Run("add").With("--user", message.Choice("OWNER")).AsRoot()
	return message.Format("so that later files do not wait, have their producer give files the mode 0644 and directories 0775, "+
		"or run the service as their owner, who can then read its token or network key, with %s", add)
}

// routeCommand returns the command that explains the rules for a file. Any producer can choose the name. A log or a chat
// message may escape or replace quotes, which would let such a name leave its quotes, so the command omits it.
func routeCommand(name string) message.Command {
	if name == "" || strings.Contains(name, "'") || strings.Contains(name, "`") || strconv.Quote(name) != `"`+name+`"` {
		return message.Run("route", message.Choice("NAME"))
	}
	if strings.HasPrefix(name, "-") {
		return message.Run("route").With("--", message.Word(name))
	}
	return message.Run("route", message.Word(name))
}

// unclaimedCondition returns the condition of the files that stay in an outbox for one reason. oldest
// is the earliest time at which one of them last changed.
func unclaimedCondition(why intake.Reason, oldest time.Time) spool.Condition {
	c := spool.Condition{Status: spool.StatusOK, Reason: why.Text}
	switch {
	case why.Kind == intake.Intended, why == intake.Scheduled, why == intake.Resting:
	case why.Code == codeAwaitsSites, why.Code == reasonFounding.Code:
		c = spool.Waiting(spool.CodeUnclaimed, why.Text, why.Remedy)
	case why == intake.Unsettled:
		c = spool.Waiting(spool.CodeUnclaimed, why.Text, message.Format("it is sent when its changes stop; "+
			"if they never do, as in a log, give the inbox the option `replace`, or run %s to send the present version", message.Run("wait")))
	case why.Remedy != "":
		c = spool.Stuck(spool.CodeUnclaimed, why.Text, why.Remedy)
	case oldest.IsZero() || time.Since(oldest) < writingTime:
	case why == intake.InUse:
		c = spool.Waiting(spool.CodeUnclaimed, why.Text, "if this persists, close the files in the program that has them open")
	default:
		c = spool.Waiting(spool.CodeUnclaimed, why.Text, "if this persists, check the program that writes these files")
	}
	c.Since = oldest
	return c
}

// explainMissingTable corrects the condition of files whose cluster is unknown only because the
// node has no table yet. cause says why the node has no table, and is healthy if the node has a
// table.
func explainMissingTable(all []Unclaimed, cause spool.Condition) {
	for i := range all {
		if c := &all[i].Condition; !cause.OK() && all[i].why.Kind == intake.UnknownCluster {
			c.Status = spool.StatusWaiting
			c.SetReason("%s, so %s", cause.ReasonText(), c.ReasonText())
			c.SetRemedy("%s", cause.RemedyText())
		}
	}
}

// writingTime is how long an unfinished file may stay unchanged before its status changes from ok
// to waiting.
const writingTime = time.Minute

// countIntended counts the files that the configuration leaves in the outbox on purpose.
func countIntended(st outbox.Stats) (n int) {
	for why, c := range st.Waiting {
		if why.Kind == intake.Intended {
			n += c.N
		}
	}
	return n
}
