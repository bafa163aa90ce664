package receiving

import (
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// The causes of the issues that differ for `bucket-relay work`.
const (
	causeLeftInJournal = "each-left"
	causeWorkerStopped = "worker-stopped"
	causeDeadLetters   = "each-dead"
)

var eachToWork = strings.NewReplacer("`bucket-relay each`", "`bucket-relay work`", "`each`", "`work`")

// issuesOfWork adapts the issues of an inbox to `bucket-relay work`. Its consumer starts and stops with the node, so a
// stopped consumer is no problem. Its dead letters are handled on their sender, because it has no admin commands.
func issuesOfWork(subject health.Subject, all []health.Issue) (adapted []health.Issue) {
	for _, issue := range all {
		switch issue.Cause {
		case subject.Cause(causeLeftInJournal), subject.Cause(causeWorkerStopped):
			continue
		case subject.Cause(causeDeadLetters):
			issue.SetReason("jobs have failed at this worker")
			issue.SetRemedy("on their sender, %s shows the reasons, %s retries the jobs, and %s discards them",
				atSender("dead ls"), atSender("dead retry"), atSender("dead rm"))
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

func atSender(command string) message.Subject {
	return message.Run(command).With("--workers").Mention()
}
