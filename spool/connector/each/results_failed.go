package each

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The node of a worker sends the outputs of its runner, and so learns that an output has failed for good. It
// turns the input into a dead letter, and only then removes the input's outputs. In the other order, the runner would
// take them for delivered.

// codeResultFailed is the code in the note of such an input. It also replaces a Why.Code that would make the dead letter
// behave differently.
const codeResultFailed = "result-failed"

// AwaitsOutput reports whether an input is pending until its outputs have left the outbox. That holds from before its
// first output is published, so an output that was seen before a call that returns false is not needed.
func AwaitsOutput(inbox string, id spool.TrackingID) (bool, error) {
	notes, err := disk.Open(filepath.Join(inbox, journalPath, notesDir))
	if err != nil {
		return false, ignoreMissing(err)
	}
	defer func() { _ = notes.Close() }() // only read
	n, err := readNote(notes, string(id))
	return n.hasOutput(), ignoreMissing(err)
}

// FailOutput durably turns an input that awaits its outputs into a dead letter without content. It does nothing for any
// other input. It is safe while Run is active, provided that an output of the input stays in the outbox until it returns.
func FailOutput(inbox string, id spool.TrackingID, why Why) (err error) {
	d, err := DeadLetters{Inbox: inbox}.open()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if why.Code == "" || why.Code == codeInputChanged {
		why.Code = codeResultFailed
	}
	return withSub(d.each, notesDir, func(notes disk.Dir) error {
		n, err := readNote(notes, string(id))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if !n.hasOutput() {
			return nil
		}
		// The placeholder comes first, because the runner takes a failed note without a file for discarded.
		s := store{id: d.id, dead: d.dead}
		if err := s.addPlaceholder(spool.TrackingTag+string(id), n.path, why); err != nil {
			return err
		}
		return writeNote(notes, string(id), note{kind: noteFailed, detail: codeResultFailed})
	})
}
