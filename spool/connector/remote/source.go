package remote

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// Source is a directory on a server from which files are fetched. Its methods may be called
// concurrently, and return soon after ctx ends. Only Remove, Restore and Move change the server.
//
// An error is one of these:
//
//   - ErrGone or ErrChanged. The next listing shows the file's new state.
//   - ErrDoubtful, only from Read.
//   - A *Failure for which ConcernsFile is true. Other files can continue.
//   - Any other *Failure. The server is blocked, and all files must wait.
//   - An error of the caller's function, reader or writer.
type Source interface {
	// Location identifies the directory. It is a canonical URL without a secret.
	Location() string
	Reader

	// Remove deletes a file if v is its current version. Otherwise it returns ErrChanged or ErrGone.
	// On a server without conditional requests, a change just before the request can be missed.
	// Remove may first rename the file. If it is then interrupted, List shows the file with the kind SetAside.
	Remove(ctx context.Context, v Version) error
	// Restore gives a file of the kind SetAside its name back, or a numbered name if that is taken.
	Restore(ctx context.Context, e Entry) error
	// Move is like Remove, but keeps the file under its name below dir, which it creates if necessary. dir is
	// relative to the Source's directory, or starts with a slash for the root of the server or bucket.
	// Move replaces nothing: if the name is taken, it adds a suffix. It may be repeated after any error.
	Move(ctx context.Context, v Version, dir string) error
	// Close closes the connections. No other call may be running.
	Close() error
}

// Reader is the part of a Source that changes nothing. A copied directory implements only this part.
type Reader interface {
	// List calls page with the entries of the directory, in no particular order and up to about 1,000 at
	// a time. It sends no request per file. The slice is valid only during the call, which must not use
	// the Source. A name can appear twice if the directory changes meanwhile.
	//
	// List descends into each subdirectory for which enter returns true, and into none if enter is nil.
	// It never follows a link. Only a nil error means that the listing is complete; see also ErrPartial.
	//
	// A List that follows a blocking Failure reads the credentials again and may log in. After a Failure
	// with CredentialsChanged, the caller must therefore wait before it calls List.
	List(ctx context.Context, enter func(dir string) bool, page func([]Entry) error) error
	// Read writes the content of v to w, in order. It omits the start of the file that an earlier call has
	// written, which the caller passes as have; nil means nothing. It reads have only to compute a checksum.
	//
	// A mailbox server hands out each file once, so the caller's copy may be the only one as soon as the file
	// is open. Read therefore opens the file once, and sends no request by name until it has closed the file.
	// A name that is gone after the open is no error. The results are:
	//
	//   - nil: the file was read to its end, and nothing contradicts that have and the written bytes are the
	//     whole of it. They match the store's checksum if there is one. Their length may differ from v.Size,
	//     because some servers list a wrong size.
	//   - ErrGone or ErrChanged: this call has consumed nothing. Either it has not opened the file, or the partner
	//     has changed the file meanwhile. The caller must discard the written bytes, and cannot resume from have.
	//   - ErrDoubtful: the file was read to its end, but the content may be incomplete or another version, and
	//     the server may no longer have it. The caller must keep the content.
	//   - A Failure with the cause Damaged, only from an S3 store: it still has the object. The caller must discard
	//     the content.
	//   - Any other error: the caller may resume. The error also matches ErrOpened if the server may have
	//     consumed the file.
	Read(ctx context.Context, v Version, have *io.SectionReader, w io.Writer) error
}

// The errors of a Source that are no Failure.
var (
	// ErrGone is returned when no file has the name any more.
	ErrGone = errors.New("the remote file no longer exists")
	// ErrChanged is returned when the name has another version than the requested one.
	ErrChanged = errors.New("the remote file has changed")
	// ErrDoubtful is returned by Read for content that may be wrong and may be the only copy. The text of the
	// returned error says why.
	ErrDoubtful = errors.New("the download may be incomplete")
	// ErrOpened accompanies another error of Read if the server has opened the file, or may have. It never
	// accompanies ErrGone or ErrChanged. An S3 store does not return it, because reading consumes no object.
	ErrOpened = errors.New("the remote file has been opened")
	// ErrPartial is returned by List when it has listed everything except the entries of kind Unlisted.
	ErrPartial = errors.New("a subdirectory could not be listed")
)

// Opened returns an error with the text of err that matches both err and ErrOpened.
func Opened(err error) error { return openedError{err} }

type openedError struct{ error }

func (e openedError) Unwrap() []error { return []error{e.error, ErrOpened} }

// Doubtful returns an error that matches ErrDoubtful and ErrOpened. The reason must be printable.
func Doubtful(reason string) error { return Opened(fmt.Errorf("%w: %s", ErrDoubtful, reason)) }

// Version identifies the content of a remote file.
type Version struct {
	// Name is the path below the Source's directory, with slashes. It is the server's text, so the caller
	// must validate it before it uses it as a local path or prints it.
	Name string
	Size int64
	// ModTime is in UTC, in whole seconds, and from the server's clock or the partner's.
	ModTime time.Time
	// ETag is an S3 object's entity tag without quotes. For SFTP it is empty, unless a mailbox lists several
	// messages with the same name, size and time.
	ETag string
}

// Same reports whether two versions are the same upload: all their fields are equal. An object that is
// uploaded again with the same content keeps its ETag, but gets a later time.
func (v Version) Same(other Version) bool {
	return v.SameContent(other) && v.ModTime.Equal(other.ModTime)
}

// SameContent is like Same, but ignores the modification times if the versions have an ETag. It is no
// proof that a file has been fetched, so it must not permit a removal.
func (v Version) SameContent(other Version) bool {
	if v.Name != other.Name || v.Size != other.Size || v.ETag != other.ETag {
		return false
	}
	return v.ETag != "" || v.ModTime.Equal(other.ModTime)
}

// Fingerprint identifies the version by all its fields. It has 64 hexadecimal digits.
func (v Version) Fingerprint() string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %d %d %q", v.Name, v.Size, v.ModTime.Unix(), v.ETag)))
}

// MoveNames returns the names that Source.Move tries, in order. They follow the rule of File.Names.
func (v Version) MoveNames() []string {
	return (&File{Name: v.Name, Fingerprint: v.Fingerprint()}).Names()
}

// IsRelativePath reports whether a name stays below a directory on the server. Unlike fs.ValidPath, it
// accepts any encoding.
func IsRelativePath(name string) bool {
	for element := range strings.SplitSeq(name, "/") {
		if element == "" || element == "." || element == ".." {
			return false
		}
	}
	return true
}

// Entry is an element of a listing. Directories that can be listed have no Entry.
type Entry struct {
	Version // only Name is set unless Kind is Regular
	Kind    Kind
	// Problem says why the entry cannot be fetched. It is nil if Kind is Regular.
	Problem *Failure
	// Former is the name that a file of kind SetAside had.
	Former string
}

// Kind says whether an Entry can be fetched.
type Kind int

// The kinds of entries.
const (
	Regular   Kind = iota // a file
	Irregular             // a link, a special file, or a name that is no relative path
	Unlisted              // a subdirectory that could not be listed; the files below it may still exist
	SetAside              // a file that an interrupted Remove has left under another name
)

// ConcernsFile reports whether a failure of a Source concerns only the file of the request.
func (f *Failure) ConcernsFile() bool {
	switch f.Cause {
	case Busy, Conflict, Damaged, Rejected, InDoubt:
		return true
	}
	return f.MayConcernFile
}

// NotARelativePath describes a name that fails IsRelativePath.
func NotARelativePath() *Failure {
	return &Failure{Cause: Rejected, Reason: `the name has an empty, "." or ".." component`, Remedy: "ask the partner to rename the file"}
}

// MovesOntoItself describes a Move into the Source's own directory.
func MovesOntoItself() *Failure {
	return &Failure{Cause: Unsupported, Reason: "--move-to names the directory from which the files are fetched", Remedy: "choose another directory"}
}

// MoveNamesTaken describes a Move for which none of Version.MoveNames is free.
func MoveNamesTaken() *Failure {
	return &Failure{Cause: Conflict, Reason: "other files below --move-to have the name and all its alternatives", Remedy: "remove some of them"}
}
