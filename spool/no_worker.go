package spool

import "github.com/bucket-relay/bucket-relay/spool/message"

// NoWorker returns the condition of a pool whose workers come and go, while it has none. That is normal, so only the age of
// a job raises an alarm. invitation is the name of the workers' invitation.
func NoWorker(code Code, cluster, invitation string) Condition {
	return Waiting(code, "cluster "+cluster+" has no worker",
		message.Format("start one on any machine with `bucket-relay work %s.invite -- COMMAND`; %s creates another invitation",
			message.Word(invitation), message.RunOnMember("invite").With("--work").Mention()))
}
