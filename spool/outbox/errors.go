package outbox

import "errors"

// Errors from opening an outbox or a queue.
var (
	// ErrSpoolID is returned when the outbox has claimed files but its id is missing or damaged.
	// With a new id, files that were already delivered would be delivered again.
	ErrSpoolID = errors.New("the spool-id file is missing or damaged")
	// ErrQueueName is returned when a string is not a valid queue name.
	ErrQueueName = errors.New("invalid queue name")
)

// Errors about a claimed file.
var (
	// ErrChanged is returned when the file was modified and no longer matches the Item. Any data
	// already sent must be discarded. Move gives the new content a new id.
	ErrChanged = errors.New("file changed after it was claimed")
	// ErrCorrupt is returned by File.Verify when the content of a file differs from its recorded
	// digest although the file was not modified. The file must not be sent.
	ErrCorrupt = errors.New("the file was corrupted while it waited")
	// ErrDiffers is returned when a file that was retained is no longer the content that its collector has
	// received. The file must be neither sent nor archived, also not under a new id.
	ErrDiffers = errors.New("the sender's copy differs from the delivered file")
	// ErrBusy is returned by Finish when the file is unchanged but a process still has it open for
	// writing. Call Finish again later.
	ErrBusy = errors.New("file is still open for writing")
)

// Errors from CheckLocation and CheckIntact.
var (
	// ErrMoved is returned when a different directory is at the path of the outbox. This Outbox can
	// still send its files while another Outbox is opened for the new directory.
	ErrMoved = errors.New("a different directory is now at this path")
	// ErrRemounted is returned when the path leads to the same outbox through a new mount. Close the outbox
	// and open its path again.
	ErrRemounted = errors.New("its file system was mounted again")
	// ErrRemoved is returned when the outbox or a required directory in .relay was removed. Close
	// the outbox and open its path again.
	ErrRemoved = errors.New("the outbox or one of its .relay directories was removed")
	// ErrGone is returned when the outbox directory was removed with all its contents.
	ErrGone = errors.New("the outbox was removed with all its contents")
)
