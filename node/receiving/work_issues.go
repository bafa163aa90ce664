package receiving

import (
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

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
				atSender(message.Run("dead ls")), atSender(message.Run("dead retry", id)),
				atSender(message.Run("dead rm", id).With("--yes")),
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

func atSender(command message.Command) message.Subject {
	return command.With("--workers").Mention()
}
