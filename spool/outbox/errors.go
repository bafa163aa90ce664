package outbox

import "errors"

// Errors of opening an outbox, and of its queues.
var (
	// ErrSpoolID is returned when there are files under way but the id of the outbox is lost
	// or damaged. With a new one, files delivered before would be delivered again.
	ErrSpoolID = errors.New("spool-id lost")
	// ErrQueueName is returned when a text can't be the name of a queue.
	ErrQueueName = errors.New("bad name of a queue")
)

// Errors of a claimed file.
var (
	// ErrChanged is returned when the file is no longer what the Item says: it was
	// written to. What was sent of it must not count; a move gives the new bytes a new id.
	ErrChanged = errors.New("file changed after it was claimed")
	// ErrCorrupt is returned by File.Verify when the content of a file differs from its recorded
	// digest although the file was not modified. The file must not be sent.
	ErrCorrupt = errors.New("the file was corrupted while it waited")
	// ErrBusy is returned by Finish when the file is what was sent but some
	// process still has it open for writing. Call Finish again later.
	ErrBusy = errors.New("file is still open for writing")
)

// Errors of InPlace and Whole.
var (
	// ErrMoved is returned when another directory is at the path of an outbox. What is in
	// this one can still be sent, while another Outbox is opened for the new one.
	ErrMoved = errors.New("another directory is in its place")
	// ErrRemoved is returned when the outbox, or directories that it needs in .relay, were
	// removed: close it, and open what is at its path now.
	ErrRemoved = errors.New("it was removed")
	// ErrGone is returned when the directory of the outbox was removed, with all that was in it.
	ErrGone = errors.New("nothing is left of it")
)
