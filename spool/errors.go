package spool

import (
	"errors"
	"fmt"
)

// Errors of names and ids.
var (
	// ErrName is returned when a file name breaks CheckName's rule. It is final.
	ErrName = errors.New("bad name")
	// ErrNameEncoding is the ErrName of a name that is not valid UTF-8.
	ErrNameEncoding = fmt.Errorf("%w: not valid UTF-8", ErrName)
	// ErrID is returned when a text is not an id in canonical form.
	ErrID = errors.New("bad id")
)

// Errors of opening a directory.
var (
	// ErrLocked is returned when another process has the directory open.
	ErrLocked = errors.New("directory is in use by another process")
	// ErrUnsafe is returned when a directory of ours is not what it must be: a
	// symbolic link, not a directory, or on another file system.
	ErrUnsafe = errors.New("unsafe directory")
	// ErrNotRegular is returned when a name is a symbolic link, a FIFO, a
	// directory or a device where a regular file is wanted.
	ErrNotRegular = errors.New("not a regular file")
	// ErrClosed is returned by every call after Close.
	ErrClosed = errors.New("spool is closed")
)

// Errors of an inbox: of an arrival. Unless it says otherwise, nothing was and
// nothing will be published under the key until it is sent again.
var (
	// ErrKey is returned when a key is not 1–128 printable ASCII characters. It is final.
	ErrKey = errors.New("bad key")
	// ErrTooLarge is returned when an item is larger than MaxFileBytes. It is final.
	ErrTooLarge = errors.New("too large")
	// ErrFull is returned when the file system has no room. Try again later.
	ErrFull = errors.New("no space left for the file")
	// ErrUnderWay is returned when the same key is being received right now. Try again soon.
	ErrUnderWay = errors.New("the same item is under way")
	// ErrDigestConflict is returned when the key is known with another name,
	// size or digest. It is final.
	ErrDigestConflict = errors.New("the same id came with another name, size or digest")
	// ErrNameTaken is returned when the name is in use and may not be: under
	// ConflictReject, or by a directory under ConflictReplace. It is final.
	ErrNameTaken = errors.New("name is taken")
	// ErrNewer is returned under ConflictReplace when the file of that name is a later
	// state of this one, from the same outbox. It is final, and wraps ErrNameTaken.
	ErrNewer = fmt.Errorf("%w by a newer file from the same outbox", ErrNameTaken)
	// ErrShort is returned when fewer bytes came than were announced. What came
	// is kept as by Keep.
	ErrShort = errors.New("body is shorter than announced")
	// ErrDigest is returned when the bytes do not have the announced digest. It is final.
	ErrDigest = errors.New("digest does not match")
	// ErrIO is returned when the disk failed under the item; its bytes are dropped. Send it again.
	ErrIO = errors.New("disk failed")
	// ErrUnavailable is returned while the inbox can't publish at all; its
	// Stats say why. It tries by itself to come back.
	ErrUnavailable = errors.New("not available now")
	// ErrInDoubt is returned when a disk failed in the one place where it can't
	// be said whether the item is published: it may yet be, also after a
	// restart. The sender must not be told that it was refused; it asks the
	// same inbox again.
	ErrInDoubt = errors.New("it is not known whether the file is published")
	// ErrUnknown is returned when nothing is known of a key.
	ErrUnknown = errors.New("unknown item")
)
