package spool

import "strings"

// ResultState says what the inbox of a job expects of the job's results, which are in an outbox of the same node.
//
//	            ┌─ Retried ◀─┐
//	            ▼            │
//	output ─▶ Awaited ◀─▶ Failing ─▶ Unwanted, Incomplete (also from Awaited and Retried)
type ResultState uint8

// The states of a job's results.
const (
	// ResultsUnknown means that no inbox has an output of the job on record.
	ResultsUnknown ResultState = iota
	// ResultsAwaited means that the job is pending until its results have left the outbox.
	ResultsAwaited
	// ResultsFailing means that the job counts as failed, but keeps its results. It is done if they still succeed.
	ResultsFailing
	// ResultsRetried means that an operator has retried a failing job, so its failed results are to be retried.
	ResultsRetried
	// ResultsIncomplete means that the job has failed, because a result was discarded. The other results travel on.
	ResultsIncomplete
	// ResultsUnwanted means that the job was discarded, or has failed for good while its sender has a copy.
	ResultsUnwanted
)

// IsOpen reports whether the job is done once its results have left the outbox.
func (s ResultState) IsOpen() bool {
	return s == ResultsAwaited || s == ResultsFailing || s == ResultsRetried
}

// The values of [Processing.Reason] for a job whose command has succeeded. They appear in the file protocol.
const (
	// ReasonResultFailing stands for [ResultsFailing]. The failure can end without the sender, even at a cache.
	ReasonResultFailing   = "a result has failed at a later stage"
	ReasonResultDiscarded = "a result was discarded at a later stage"
	ReasonResultFailed    = "a result has failed later"
)

// The values of [Processing.Reason] for a job whose file the inbox no longer has.
const (
	ReasonInputChanged = "input changed by the command"
	ReasonInputLost    = "input lost"
	ReasonOutputLost   = "output lost"
)

// stageInfix separates such a reason from the cluster at which the result has failed.
const stageInfix = ", at "

// WithStage adds to the reason of a later failure the cluster at which the result has failed, which may be "".
func WithStage(reason, stage string) string {
	if stage == "" {
		return reason
	}
	return reason + stageInfix + stage
}

// StageOf returns the cluster that [WithStage] has added to a reason, or "".
func StageOf(reason string) string {
	_, stage := cutStage(reason)
	return stage
}

// IsFailingLater reports whether a reason says that an operator of a later stage can still end the failure.
func IsFailingLater(reason string) bool {
	plain, _ := cutStage(reason)
	return plain == ReasonResultFailing
}

// cutStage is the inverse of [WithStage]. It returns any other reason unchanged.
func cutStage(reason string) (plain, stage string) {
	plain, stage, _ = strings.Cut(reason, stageInfix)
	if plain != ReasonResultFailing && plain != ReasonResultFailed {
		return reason, ""
	}
	return plain, stage
}

// IsLaterFailure reports whether a [Processing.Reason] says that a job has failed because of a result.
func IsLaterFailure(reason string) bool {
	reason, _ = cutStage(reason)
	return reason == ReasonResultFailing || reason == ReasonResultDiscarded || reason == ReasonResultFailed
}

// NeedsSender reports whether an inbox retries a job with this [Processing.Reason] by forgetting it, so that its sender
// delivers it again.
func NeedsSender(reason string) bool {
	return IsLaterFailure(reason) || reason == ReasonInputChanged || reason == ReasonInputLost || reason == ReasonOutputLost
}
