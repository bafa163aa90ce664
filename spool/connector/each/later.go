package each

import (
	"errors"
	"io/fs"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The node sends the outputs of its inboxes, and so learns that an output has failed at a later stage. It then gives the
// input a placeholder. The note and the placeholder together are the input's [spool.ResultState]:
//
//	note                      placeholder               state
//	output, lost              none, or of a lost file   ResultsAwaited
//	output                    with Why.IsLater          ResultsFailing, or ResultsRetried with Why.IsRequested
//	failed result-discarded                             ResultsIncomplete
//	failed result-failed                                ResultsUnwanted
//	discarded                                           ResultsUnwanted
//
// The runner keeps following the outputs of a failing input, and removes the placeholder if they leave. An output that
// is to leave without success therefore needs a failed note first.

// The codes in the note of an input whose output has failed.
const (
	// codeResultFailed also replaces a Why.Code that would make the dead letter behave differently.
	codeResultFailed    = "result-failed"
	codeResultDiscarded = "result-discarded"
)

// ResultStateOf returns the state of an input's outputs. It is open from before the first output is published, so any
// other state applies to all outputs that were seen before the call.
func ResultStateOf(inbox string, id spool.TrackingID) (state spool.ResultState, _ error) {
	err := DeadLetters{Inbox: inbox}.withStore(func(s *store) error {
		n, err := readNote(s.notes, string(id))
		state = resultState(s.dead, id, n)
		return ignoreMissing(err)
	})
	return state, err
}

// resultState returns the state for an input's note.
func resultState(dead disk.Dir, id spool.TrackingID, n note) spool.ResultState {
	switch {
	case n.kind == noteDiscarded, n == note{kind: noteFailed, detail: codeResultFailed}:
		return spool.ResultsUnwanted
	case n == note{kind: noteFailed, detail: codeResultDiscarded}:
		return spool.ResultsIncomplete
	case !n.hasOutput():
		return spool.ResultsUnknown
	case n.kind == noteLost, !hasPlaceholder(dead, id, n.path):
		return spool.ResultsAwaited
	}
	switch why := readWhy(dead, placeholder(id, n.path).ID, label(n.path)); {
	case !why.IsLater:
		return spool.ResultsAwaited
	case why.IsRequested:
		return spool.ResultsRetried
	}
	return spool.ResultsFailing
}

// SetResultState durably changes the state of an input's outputs, unless that state is not open any more. why is the
// reason of the input's dead letter, and is unused for [spool.ResultsAwaited]. Only [DeadLetters.Retry] sets
// [spool.ResultsRetried].
//
// It is safe while Run is active. For a state that is not open, an output must stay in the outbox until it returns.
func SetResultState(inbox string, id spool.TrackingID, to spool.ResultState, why Why) error {
	return DeadLetters{Inbox: inbox}.withStore(func(s *store) error {
		n, err := readNote(s.notes, string(id))
		if err != nil || !n.hasOutput() {
			return ignoreMissing(err)
		}
		if to != spool.ResultsAwaited {
			return s.failOutput(id, n.path, to, why)
		}
		if resultState(s.dead, id, n) == spool.ResultsAwaited {
			return nil
		}
		return s.removePlaceholder(id, n.path)
	})
}

// failOutput writes the placeholder first, because the runner takes a failed note without a file for discarded.
func (s *store) failOutput(id spool.TrackingID, path string, to spool.ResultState, why Why) error {
	if why.Code == "" || why.Code == codeInputChanged {
		why.Code = codeResultFailed
	}
	why.IsLater = true
	if err := s.writePlaceholder(spool.TrackingTag+string(id), path, why); err != nil {
		return err
	}
	switch to {
	case spool.ResultsUnwanted:
		return writeNote(s.notes, string(id), note{kind: noteFailed, detail: codeResultFailed})
	case spool.ResultsIncomplete:
		return writeNote(s.notes, string(id), note{kind: noteFailed, detail: codeResultDiscarded})
	}
	_, err := s.notes.Stat(string(id))
	if errors.Is(err, fs.ErrNotExist) { // the outputs have just left
		return s.removePlaceholder(id, path)
	}
	return err
}

// requestResultRetries marks the failing inputs among lost as retried, and removes them from lost. Their outputs still
// exist and may be the only copy, so the node retries those instead of having the command run again.
func (a DeadLetters) requestResultRetries(lost map[spool.TrackingID]Dead) error {
	return a.withStore(func(s *store) error {
		for id, one := range lost {
			n, err := readNote(s.notes, string(id))
			if err := ignoreMissing(err); err != nil {
				return err
			}
			if !one.IsLater || n.kind != noteOutput {
				continue
			}
			one.IsRequested = true
			if err := writeWhy(s.dead, one.ID, one.Name, one.Why); err != nil {
				return err
			}
			delete(lost, id)
		}
		return nil
	})
}

// withStore calls do with a store that has only notes/ and dead/. It does nothing if the journal lacks them.
func (a DeadLetters) withStore(do func(*store) error) (err error) {
	d, err := a.open()
	if err != nil {
		return ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	notes, err := d.each.Sub(notesDir, false)
	if err != nil {
		return ignoreMissing(err)
	}
	return errors.Join(do(&store{notes: notes, dead: d.dead}), notes.Close())
}
