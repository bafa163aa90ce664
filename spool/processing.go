package spool

import "fmt"

// ProcessingState says how far the consumer of an inbox is with a published file.
type ProcessingState string

// The processing states. Their values appear in the file protocol.
const (
	// ProcessingUnknown means that the inbox has no record of the file. The sender must send it again.
	ProcessingUnknown ProcessingState = "unknown"
	// ProcessingPending means that the file is unread, is being processed or waits for a retry.
	ProcessingPending ProcessingState = "pending"
	// ProcessingFailed means that the file is a dead letter of 'each'. An operator can still retry it.
	ProcessingFailed ProcessingState = "failed"
	// ProcessingDiscarded means that an operator has removed the dead letter.
	ProcessingDiscarded ProcessingState = "discarded"
	// ProcessingDone means that the consumer has finished with the file.
	ProcessingDone ProcessingState = "processed"

	// ProcessingRecalled means that a worker's action has just deleted the unread file. Only a [WorkerReport] has this
	// state and the next.
	ProcessingRecalled ProcessingState = "recalled"
	// ProcessingRecalledInDoubt is like ProcessingRecalled for a file that a consumer may have read nevertheless.
	ProcessingRecalledInDoubt ProcessingState = "recalled-in-doubt"
	// ProcessingOutputPending means that 'each' has succeeded, but has not seen the output leave its outbox.
	ProcessingOutputPending ProcessingState = "output-pending"
	// ProcessingRunning means that 'each' is making an attempt. Only a [Job] has this state.
	ProcessingRunning ProcessingState = "running"
)

// IsRecalled reports whether a worker has just deleted the file on its sender's order.
func (s ProcessingState) IsRecalled() bool {
	return s == ProcessingRecalled || s == ProcessingRecalledInDoubt
}

// Final reports whether the state no longer changes, so that the sender may delete the file.
func (s ProcessingState) Final() bool { return s == ProcessingDone || s == ProcessingDiscarded }

// Processing is the state of a published file, as a collector reports it to a sender.
type Processing struct {
	State ProcessingState
	// Reason classifies a failure, such as "exit code 65". It is set only with [ProcessingFailed]. Every
	// sender may read it, so it never contains a command's output, a path or a server's response.
	Reason string
	// NeedsRefill is set by a consumer that has lost the content of a file. It is never transmitted: the
	// inbox forgets the file and reports [ProcessingUnknown] instead.
	NeedsRefill bool
}

// String returns the state, and the reason if there is one.
func (p Processing) String() string {
	if p.Reason == "" {
		return string(p.State)
	}
	return fmt.Sprintf("%s: %s", p.State, p.Reason)
}
