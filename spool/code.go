package spool

// Code identifies a kind of problem for programs, which must not depend on the wording of a reason. Its
// values appear in JSON, and the ids of notifications are derived from them.
type Code string

// The codes of problems of queues.
const (
	CodePaused      Code = "paused"      // an operator has paused the outbox, queue or collector
	CodeSendWindow  Code = "send-window" // files wait for the next send window
	CodeRetrying    Code = "retrying"    // deliveries fail and are retried
	CodeNoWorker    Code = "no-worker"   // jobs wait, because their pool has no worker
	CodeAddress     Code = "address"     // a collector's node runs, but senders cannot use its address
	CodeStranded    Code = "stranded"    // the collector has left the table, or the cluster has no collectors
	CodeDraining    Code = "draining"    // a draining collector still receives files
	CodeBlocked     Code = "blocked"     // the first file of an ordered queue cannot be delivered
	CodeUnreadable  Code = "unreadable"  // the node cannot read a queued file
	CodeUnsupported Code = "unsupported" // the collector does not accept a file's name
	CodeStillOpen   Code = "still-open"  // a process has delivered files open
)

// The codes of problems of outboxes and inboxes.
const (
	CodeDisk         Code = "disk"         // a disk or directory is full, missing, hung or not accessible
	CodeUnclaimed    Code = "unclaimed"    // files stay in the outbox
	CodeUnread       Code = "unread"       // files stay in the inbox
	CodeDeadLetters  Code = "dead-letters" // there are dead letters, or files wait behind one
	CodeEach         Code = "each"         // `bucket-relay each` has stopped, is slow, or fails for some files
	CodeEachBlocked  Code = "each-blocked" // `bucket-relay each` cannot process files
	CodeFetch        Code = "fetch"        // `bucket-relay fetch` has stopped, is blocked, or fails for some files
	CodeCopy         Code = "copy"         // a copied directory has become empty, or some of its files cannot be copied
	CodeRetained     Code = "retained"     // files that are delivered and not processed approach or reach a limit
	CodeUnregistered Code = "unregistered" // a collector is not in the table
	CodeUnconfigured Code = "unconfigured" // a collector stays in the table, although its node no longer has the inbox

	CodeWorkerStopped Code = "worker-stopped" // a worker is not running, so its files wait or move to other workers
	CodeWorkerBehind  Code = "worker-behind"  // files have waited long for a worker that makes progress
	CodeNotWorker     Code = "not-worker"     // an inbox lacks the option worker, unlike other inboxes of its cluster
	CodeIncompleteRun Code = "incomplete-run" // an inbox holds results back, because other results of their run are missing
)

// The codes of problems of nodes and sites.
const (
	CodeNotReady      Code = "not-ready"     // the node is starting or stopping, or an outbox or inbox is being opened
	CodeConfiguration Code = "configuration" // the node does not run as configured, or members differ
	CodeNetwork       Code = "network"       // the node cannot take part in its network
	CodeSuperseded    Code = "superseded"    // the member has met a newer generation of its network, and must rejoin
	CodeTooOld        Code = "too-old"       // a member, site or worker runs a version before the previous release
	CodeToken         Code = "token"         // a token is missing, rejected, shared, or lacks a scope
	CodeAbsent        Code = "absent"        // a member is down, unreachable or replaced
	CodeRedundancy    Code = "redundancy"    // absent members have left the network without a spare voter
	CodeSilent        Code = "silent"        // a site has missed its heartbeats
	CodeCutOff        Code = "cut-off"       // many sites are silent for a cause at the centre
	CodeEnded         Code = "ended"         // a short-lived site has ended with undelivered files
	CodeMissed        Code = "missed"        // an inbox has returned late after a restore, and lacks the files of a period
	CodeClock         Code = "clock"         // the clock of a site is far ahead
	CodeExpect        Code = "expect"        // an expected file is missing, or cannot be checked
	CodeWebhook       Code = "webhook"       // notifications do not reach a webhook
)

// The codes of problems that never stop work.
const (
	CodeUnavailable Code = "unavailable"  // collectors of a cluster are unreachable, or none accepts files
	CodeTokenExpiry Code = "token-expiry" // a site's token or a pool's invitation expires soon and does not renew itself
	CodeInvitation  Code = "invitation"   // an invitation stays unused or names too few of the members, or a stage's workers differ in --to
	CodeHistory     Code = "history"      // the file history loses events
	CodeDependent   Code = "dependent"    // sites depend on one member
	CodeVoters      Code = "voters"       // the number of voters is even
	CodeBackup      Code = "backup"       // the only member has changes that no backup has
	CodeInsecure    Code = "insecure"     // the node accepts clients without the network key
	CodeSetting     Code = "setting"      // a setting of the node or its machine is valid, but probably not intended
	CodeNote        Code = "note"         // an outbox or inbox works without one of its protections
)

// Policy says how a kind of problem alerts an operator while its status is waiting.
type Policy struct {
	Waiting Severity
	// Why states why the problem raises no alarm. A code needs it unless it is a warning or can become stuck.
	Why string
}

// policies has the exceptions to the rule that a waiting problem is a notice, because it ends by itself or becomes stuck.
var policies = map[Code]Policy{
	CodeAbsent:      {Waiting: SeverityWarning},
	CodeRedundancy:  {Waiting: SeverityWarning},
	CodeCopy:        {Waiting: SeverityWarning},
	CodeRetained:    {Waiting: SeverityWarning},
	CodeTokenExpiry: {Waiting: SeverityWarning},
	CodeInvitation:  {Waiting: SeverityWarning},
	CodeMissed:      {Waiting: SeverityWarning},
	CodeHistory:     {Waiting: SeverityWarning},

	CodeWorkerStopped: {Waiting: SeverityWarning},
	CodeWorkerBehind:  {Waiting: SeverityWarning},

	CodePaused:     {SeverityNotice, "An operator has chosen it."},
	CodeSendWindow: {SeverityNotice, "An operator has chosen it."},
	CodeRetrying: {SeverityNotice, "The receiver may be a site that is switched off, so only the age of a file shows a failure. " +
		"The operator sets its limit with --warn-after and in the alert RelayFilesLate."},
	CodeNoWorker:  {SeverityNotice, "Workers come and go, so only the age of a job shows a failure."},
	CodeStillOpen: {SeverityNotice, "The files are delivered, and are removed or replaced when the process closes them."},
	CodeDraining:  {SeverityNotice, "An operator has chosen it, and the files are still delivered."},
	CodeNotReady:  {SeverityNotice, "Every start and stop passes through it. The readiness probes report it."},
	CodeUnread:    {SeverityNotice, "The consumer may be a scheduled job."},
	CodeNotWorker: {SeverityNotice, "The inbox may have a working consumer, and a cluster passes through this state when it becomes a pool."},
	CodeIncompleteRun: {SeverityNotice, "Every worker that is switched off while it sends results leaves such a run. " +
		"The job's sender raises the alarm if the job does not end."},
	CodeUnconfigured: {SeverityNotice, "Every removal of an inbox passes through this state, and its senders report their late files."},
	CodeSilent: {SeverityNotice, "A shop that is switched off at night is normal, and looks like a shop that has failed. " +
		"The codes cut-off and expect raise the alarm when there is evidence of a failure. " +
		"A webhook and the alert RelaySiteSilent also report silence, because the operator can set its allowed duration there."},
	CodeUnavailable: {SeverityNotice, "The inboxes may be on sites that are switched off, and no file may be due. " +
		"An absent member and a stuck queue have their own codes."},

	CodeDependent: {SeverityAdvice, "A site that is switched off learns of new members only when it returns."},
	CodeVoters:    {SeverityAdvice, "No member has failed, and a growing network passes through this state."},
	CodeBackup:    {SeverityAdvice, "Nothing has failed, and every new network and every invitation lead to this state."},
	CodeInsecure:  {SeverityAdvice, "An operator has chosen it."},
	CodeSetting:   {SeverityAdvice, "The setting may be intended."},
	CodeNote:      {SeverityAdvice, "It follows from the file system or from a past event, and often has no remedy."},
}

// Policy returns the policy for a kind of problem.
func (c Code) Policy() Policy {
	if policy, isException := policies[c]; isException {
		return policy
	}
	return Policy{Waiting: SeverityNotice}
}

// isLocal reports whether every remedy for a kind of problem applies to the machine that has the problem.
func (c Code) isLocal() bool {
	switch c {
	case CodeSendWindow, CodeUnreadable, CodeStillOpen, CodeDisk, CodeUnread, CodeEach, CodeEachBlocked, CodeFetch, CodeWorkerStopped:
		return true
	}
	return false
}
