package delivery

import (
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// A differing copy is a file that is no longer the content that a collector has received under its id. A power cut,
// the disk or a write through another hard link may have changed it. It is neither sent nor archived. It becomes a
// dead letter, because it may be the only copy of its new content.

// differingError is outbox.ErrDiffers with what the collector knows of the delivered file.
type differingError struct {
	cause error
	state spool.ProcessingState // empty if the collector could not be asked
}

func (e *differingError) Error() string {
	fate := "the collector could not be asked whether it has the delivered file"
	switch e.state {
	case spool.ProcessingDone, spool.ProcessingDiscarded:
		fate = fmt.Sprintf("the delivered file was %s, so nothing is lost", e.state)
	case spool.ProcessingPending, spool.ProcessingFailed:
		fate = "the collector has received the file intact"
	case spool.ProcessingUnknown:
		fate = "the collector does not have the delivered file; its producer must supply it again, " +
			fmt.Sprintf("unless %s shows that it was processed or that another collector has it", message.Run("trace").Mention())
	}
	return fmt.Sprintf("%v; %s", e.cause, fate)
}

func (e *differingError) Unwrap() error { return e.cause }

// atCollector reports whether the collector has the delivered file, or has finished with it.
func (e *differingError) atCollector() bool {
	return e.state != "" && e.state != spool.ProcessingUnknown
}

// setDiffering records err, which wraps outbox.ErrDiffers, as the file's last failure.
func (f *file) setDiffering(err error) {
	f.code = outbox.CodeDiffers
	f.reason = err.Error()
	f.duplicate = true
}

func differingRemedy(it outbox.Item) string {
	return "remove this dead letter; to send its content as a new file, first copy " + it.DeadPath() + " into the outbox"
}

// examineDiffering gives each differing copy among the request's files a *differingError as its result.
//
// A file without a stored receipt can differ too, if an earlier run stopped before it had stored the receipt, or
// stored no receipts. The collector then rejects the file, because it has other content under that id. Such a file
// keeps its result, and is sent as a new file, only if a late writer is the likely cause: the collector issues final
// receipts, and the file is not empty.
func (r *request) examineDiffering() {
	var suspects []int
	var keys []string
	for i, f := range r.Files {
		if err := r.results[i].Err; errors.Is(err, outbox.ErrDiffers) || (f.mayHaveReceipt() && isDigestConflict(err)) {
			suspects = append(suspects, i)
			keys = append(keys, r.keyOf(f))
		}
	}
	if len(suspects) == 0 {
		return
	}
	states, final := r.askStates(keys)
	var conflicts []outbox.Receipt
	for n, i := range suspects {
		f := r.Files[i]
		result := &r.results[i]
		differs := &differingError{cause: link.ErrorOf(result.Err).Err, state: states[n].State}
		if isDigestConflict(result.Err) {
			suggestsLateWriter := final && f.item.Size > 0 && !r.from.mayHaveRetained(f)
			if suggestsLateWriter {
				continue
			}
			differs.cause = outbox.ErrDiffers
			if !differs.atCollector() {
				differs.state = spool.ProcessingPending // the conflict shows that the collector has published it
			}
			conflicts = append(conflicts, outbox.ConflictingReceipt(f.item))
		}
		result.Err = &link.Error{Outcome: link.Refused, Code: link.CodeSource, Err: differs}
	}
	if len(conflicts) > 0 {
		// The receipts keep a retry, a resend and the other queues from using the content. The dead letter
		// reports a failing disk.
		_ = r.from.files.RecordReceipts(conflicts)
	}
}

func isDigestConflict(err error) bool {
	return err != nil && link.ErrorOf(err).Code == link.CodeDigestConflict
}

// askStates returns one state per idempotency key, which is zero if the query fails. final reports that the
// queue is known to retain no files for the receiving collector.
func (r *request) askStates(keys []string) (states []spool.Processing, final bool) {
	if r.legacy {
		return make([]spool.Processing, len(keys)), true
	}
	states, err := r.link.Ask(r.env.ctx, string(r.from.cluster), keys)
	if err != nil {
		return make([]spool.Processing, len(keys)), link.ErrorOf(err).Code == link.CodeNotAcknowledged
	}
	return states, false
}
