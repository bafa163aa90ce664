package spool

import (
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Errors of names and ids.
var (
	// ErrName is returned when a file name fails CheckName. It is final, which means that a retry
	// would fail in the same way.
	ErrName = errors.New("bad name")
	// ErrNameEncoding is the ErrName of a name that is not valid UTF-8.
	ErrNameEncoding = fmt.Errorf("%w: not valid UTF-8", ErrName)
	// ErrID is returned when a text is not an id in canonical form.
	ErrID = errors.New("invalid id")
)

// Errors of opening a directory.
var (
	// ErrLocked is returned when another process has the directory open.
	ErrLocked = errors.New("directory is in use by another process")
	// ErrUnsafe is returned when a directory that the spool uses is a symbolic link, is not a
	// directory, or is on the wrong file system.
	ErrUnsafe = errors.New("unsafe directory")
	// ErrNotRegular is returned when a name is a symbolic link, a FIFO, a
	// directory or a device where a regular file is wanted.
	ErrNotRegular = errors.New("not a regular file")
	// ErrClosed is returned by every call after Close.
	ErrClosed = errors.New("spool is closed")
)

// ErrInUse is returned when another program has a file open in a way that excludes the operation. Only Windows and SMB
// have such a state. It is not a disk error: only that file waits, and a retry succeeds after the program has closed it.
var ErrInUse = errors.New("the file is in use by another program")

// Errors of receiving a file. Unless stated otherwise, the upload is not published and will not be
// published until it is sent again.
var (
	// ErrIdempotencyKey is returned when an idempotency key is not 1–128 printable ASCII characters. It is
	// final.
	ErrIdempotencyKey = errors.New("invalid idempotency key")
	// ErrTooLarge is returned when an item is larger than MaxFileBytes. It is final.
	ErrTooLarge = errors.New("file is too large")
	// ErrFull is returned when the file system lacks free space. Retry later.
	ErrFull = errors.New("no space left for the file")
	// ErrAtLimit is returned when a worker holds as many unfinished files as it may. Retry later.
	ErrAtLimit = errors.New("the worker has reached max_unfinished")
	// ErrInFlight is returned when an upload with the same idempotency key is in flight. Retry
	// soon.
	ErrInFlight = errors.New("another upload of the same file is in progress")
	// ErrDigestConflict is returned when the idempotency key is already known with another name,
	// size or digest. It is final.
	ErrDigestConflict = errors.New("the idempotency key was already used with a different name, size or digest")
	// ErrNameTaken is returned when the name is in use under ConflictReject, or belongs to a
	// directory under ConflictReplace. It is final.
	ErrNameTaken = errors.New("name is taken")
	// ErrNewer is returned under ConflictReplace when the existing file is a newer version from the
	// same outbox, and the sender has stated no Position. It is final and wraps ErrNameTaken.
	ErrNewer = fmt.Errorf("%w by a newer file from the same outbox", ErrNameTaken)
	// ErrFileInTheWay and ErrDirectoryInTheWay are returned when a name is a file at one end and a directory at the other.
	// They are final and wrap ErrNameTaken.
	ErrFileInTheWay      = fmt.Errorf("%w: the path needs a directory where the inbox has a file or link; move that entry out of the inbox, then retry", ErrNameTaken)
	ErrDirectoryInTheWay = fmt.Errorf("%w: the inbox has a directory of this name; move that directory out of the inbox, then retry", ErrNameTaken)
	// ErrResultName is returned for the last result of a [Run] when another file has the name of any of its results. It
	// is final and wraps ErrNameTaken. The error's text is meant for the sender, like the texts of the next two.
	ErrResultName = fmt.Errorf("%w by another file", ErrNameTaken)
	// ErrRunIncomplete is returned for the last result of a [Run] until the other results have arrived. Retry soon.
	ErrRunIncomplete = errors.New("the run is incomplete")
	// ErrRunLost is returned instead of ErrRunIncomplete when the other results no longer arrive. It is final.
	ErrRunLost = errors.New("the run cannot be completed")
	// ErrUnwritable is returned when a file or directory below the inbox's top keeps an item from being published, while
	// the inbox accepts other items. It is final. The error is an *UnwritableError.
	ErrUnwritable = errors.New("the inbox cannot write to the file's path")
	// ErrShort is returned when fewer bytes arrived than were announced. They are kept as by Keep.
	ErrShort = errors.New("body is shorter than announced")
	// ErrDigest is returned when the bytes do not have the announced digest. It is final.
	ErrDigest = errors.New("digest does not match")
	// ErrIO is returned after a disk error. The received bytes are dropped. Send the item again.
	ErrIO = errors.New("disk error")
	// ErrUnavailable is returned while the inbox cannot publish any file. Its Stats give the
	// reason. The inbox tries to recover automatically.
	ErrUnavailable = errors.New("inbox is unavailable")
	// ErrInDoubt is returned when a disk error leaves it unknown whether the item is published. It
	// may still be published, even after a restart. The caller must not report a rejection, because
	// the sender might then deliver a second copy to another collector. The sender must retry with
	// the same inbox.
	ErrInDoubt = errors.New("cannot determine whether the file was published")
	// ErrBehind is returned for an item with [Arrival.InOrder] when an earlier item of its batch has
	// failed. Send the item again after that one.
	ErrBehind = errors.New("an earlier file of the batch was not published")
	// ErrUnknown is returned when the inbox has no record of an idempotency key.
	ErrUnknown = errors.New("unknown item")
)

// UnwritableError is an ErrUnwritable. Its fields are meant for the sender.
type UnwritableError struct {
	// Obstacle is the file or directory that causes the error. It is the item's name, one of the item's directories
	// without a final slash, or WholeInbox.
	Obstacle string
	Detail   string // the obstacle, the cause and the remedy
}

// WholeInbox is the obstacle that stands for the sender's own directory in an inbox that separates its senders.
const WholeInbox = "."

// RemedyChildFileSystem is the remedy for another file system inside an inbox. No rename leads into that file system.
const RemedyChildFileSystem = "give it an inbox of its own at a path outside this inbox, or replace it with an ordinary directory"

// Error returns the detail.
func (e *UnwritableError) Error() string { return e.Detail }

// Unwrap returns ErrUnwritable.
func (e *UnwritableError) Unwrap() error { return ErrUnwritable }

// RemedyError is an error that says what an operator must do about it. [message.Explain] returns the cause and the
// remedy separately, also through errors that wrap it.
type RemedyError struct {
	Err    error
	Remedy message.Text
}

// Error returns the cause and the remedy, separated by a semicolon.
func (e *RemedyError) Error() string { return message.OfError(e).String() }

// Unwrap returns the cause.
func (e *RemedyError) Unwrap() error { return e.Err }

// Explain implements [message.Explainer].
func (e *RemedyError) Explain() (reason, remedy message.Text) {
	return message.OfError(e.Err), e.Remedy
}

// ErrorAt returns an error with the message "subject path: cause" that wraps cause. The cause is shortened by
// [message.Text.Within]. A remedy keeps its whole paths, because it may be a command.
func ErrorAt(subject, path string, cause error) error {
	return &errorAt{subject: subject, path: path, cause: cause}
}

type errorAt struct {
	subject, path string
	cause         error
}

func (e *errorAt) Error() string { return message.OfError(e).String() }

func (e *errorAt) Unwrap() error { return e.cause }

func (e *errorAt) Explain() (reason, remedy message.Text) {
	reason, remedy = message.Explain(e.cause)
	return message.Format("%s: %s", message.PathAfter(e.subject, e.path), reason.Within(e.path)), remedy
}
