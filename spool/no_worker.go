package spool

import "github.com/bucket-relay/bucket-relay/spool/message"

// NoWorker returns the condition of a pool whose workers come and go, while it has none. That is normal, so only the age of
// a job raises an alarm.
func NoWorker(code Code, cluster string) Condition {
	work := message.Run("work", message.Choice("INVITATION")).With("--", message.Choice("COMMAND"))
	return Waiting(code, "cluster "+cluster+" has no worker",
		message.Format("start one on any machine with %s; %s creates an invitation", work.Mention(), message.RunOnMember("invite").With("--work").Mention()))
}
