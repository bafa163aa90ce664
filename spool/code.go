package spool

// Code identifies a kind of problem for programs, which must not depend on the wording of a reason. Its
// values appear in JSON, and the ids of notifications are derived from them.
type Code string

// The codes of problems of queues.
const (
	CodePaused      Code = "paused"      // an operator has paused the outbox, queue or collector
	CodeSendWindow  Code = "send-window" // files wait for the next send window
	CodeRetrying    Code = "retrying"    // deliveries fail and are retried
	CodeAddress     Code = "address"     // a collector's node runs, but senders cannot use its address
	CodeStranded    Code = "stranded"    // the collector has left the table, or the cluster has no collectors
	CodeDraining    Code = "draining"    // a draining collector still receives files
	CodeBlocked     Code = "blocked"     // the first file of an ordered queue cannot be delivered
	CodeUnreadable  Code = "unreadable"  // the node cannot read a queued file
	CodeUnsupported Code = "unsupported" // the collector does not accept a file's name
	CodeStillOpen   Code = "still-open"  // a process has delivered files open for writing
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
	CodeRetained     Code = "retained"     // files that are delivered and not processed approach or reach a limit
	CodeUnregistered Code = "unregistered" // a collector is not in the table
)

// The codes of problems of nodes and sites.
const (
	CodeNotReady      Code = "not-ready"     // the node is starting or stopping, or an outbox or inbox is being opened
	CodeConfiguration Code = "configuration" // the node does not run as configured, or members differ
	CodeNetwork       Code = "network"       // the node cannot take part in its network
	CodeToken         Code = "token"         // a token is missing, rejected, shared, or lacks a scope
	CodeSilent        Code = "silent"        // a site has missed its heartbeats
	CodeCutOff        Code = "cut-off"       // many sites are silent for a cause at the centre
	CodeClock         Code = "clock"         // the clock of a site is far ahead
	CodeExpect        Code = "expect"        // an expected file is missing, or cannot be checked
	CodeWebhook       Code = "webhook"       // notifications do not reach a webhook
)

// isLocal reports whether every remedy for a kind of problem applies to the machine that has the problem.
func (c Code) isLocal() bool {
	switch c {
	case CodeSendWindow, CodeUnreadable, CodeStillOpen, CodeDisk, CodeUnread, CodeEach, CodeEachBlocked, CodeFetch:
		return true
	}
	return false
}
