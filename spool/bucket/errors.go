package bucket

import "errors"

// Errors of opening a Maker.
var (
	// ErrLocked is returned by Open when another Maker uses the same directory and prefix. Choose
	// another prefix, or stop the other Maker.
	ErrLocked = errors.New("another writer is using this directory and prefix")
)

// Errors of Put. In each case the entry was not accepted.
var (
	// ErrFull is returned when the entry would exceed MaxPending. Retry after a slice has been
	// written, or use PutWait.
	ErrFull = errors.New("the buffer for unwritten entries is full")
	// ErrTooLarge is returned when an entry can never fit below MaxPending. It is final.
	ErrTooLarge = errors.New("entry is too large")
	// ErrClosed is returned by Put after Close.
	ErrClosed = errors.New("writer is closed")
)

// Errors that are passed to OnError or returned by Close.
var (
	// ErrUnsynced is reported when a file is published but the sync of the directory failed. Only
	// the sync is retried. Until it succeeds, a power cut may undo the rename. The next Open then
	// publishes the file from the stage.
	ErrUnsynced = errors.New("the file is published but not synced, so a power cut may undo that")
	// ErrJournal is passed to OnError by Open when a journal contains invalid records. The entries
	// before the damage are recovered. The file is kept in the stage for inspection, with the
	// suffix .damaged.
	ErrJournal = errors.New("journal is damaged")
)

// ErrName is returned by Parse when a name is not a valid bucket file name.
var ErrName = errors.New("invalid bucket file name")
