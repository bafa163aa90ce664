package remote

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
)

// Cause classifies a Failure. It appears as a metric label and as the code of a dead letter.
type Cause string

// The causes that block all files and use up no attempt.
const (
	Unreachable Cause = "unreachable"  // no connection, or a broken one
	ServerError Cause = "server-error" // the server reports a failure of its own
	Credentials Cause = "credentials"  // they are missing or were rejected
	Untrusted   Cause = "untrusted"    // the server's host key or certificate
	Denied      Cause = "denied"       // a permission is missing
	Missing     Cause = "missing"      // the bucket or the directory
	Full        Cause = "full"         // the server's disk or quota
	Unsupported Cause = "unsupported"  // the server lacks a feature or rejects the request
	Account     Cause = "account"      // the login succeeds, but the account cannot transfer files
	Unexpected  Cause = "unexpected"   // an unrecognized error, which is not known to be a network problem
)

// The causes that concern one file.
const (
	Busy     Cause = "busy"     // the server asks for a repeat; uses up no attempt
	Conflict Cause = "conflict" // uses up an attempt
	Damaged  Cause = "damaged"  // the server received other content; uses up an attempt
	Rejected Cause = "rejected" // its name or size is impossible; a dead letter at once
	InDoubt  Cause = "in-doubt" // it may have been delivered; a dead letter at once
)

// IsTransient reports whether a cause usually ends without an operator.
func (c Cause) IsTransient() bool { return c == Unreachable || c == ServerError || c == Busy }

// Failure is an error of a Destination or a Source. Every client of the node may read it, so it contains no secret.
type Failure struct {
	Cause  Cause
	Reason string
	Remedy string
	// MayConcernFile marks a response to Deliver that could be due to either the file or the server, such
	// as "permission denied". Cause is then the cause that applies if the server is at fault. Other files
	// continue, and the file uses up an attempt only if the server demonstrably accepts other files.
	MayConcernFile bool
	// MayBeDelivered is set if the partner may have the file, and a repeat of Deliver uploads nothing.
	// If MayConcernFile is set too and the file turns out to be at fault, the file is InDoubt.
	MayBeDelivered bool
	// CredentialsChanged is set if the server has rejected a login and may ban a client that repeats it.
	// The runner then waits a long time, or until the function returns true. See WatchFiles.
	CredentialsChanged func() bool
}

// Error returns the reason and the remedy, separated by a semicolon.
func (f *Failure) Error() string { return f.Reason + "; " + f.Remedy }

// CauseOf returns the cause of the Failure in err, or "" if there is none.
func CauseOf(err error) Cause {
	if f, ok := errors.AsType[*Failure](err); ok {
		return f.Cause
	}
	return ""
}

// WatchFiles returns a function that reports whether one of the files has been changed, touched,
// created or removed since the call. It ignores empty paths. A Destination calls WatchFiles before it
// reads its credentials, so that a change during the login is not missed.
func WatchFiles(paths ...string) (changed func() bool) {
	before := digestFiles(paths)
	return func() bool { return digestFiles(paths) != before }
}

// digestFiles hashes the modification times and the contents of files. It does not read a pipe or a
// device, because that could block or consume a secret.
func digestFiles(paths []string) [sha256.Size]byte {
	var state []byte
	for _, path := range paths {
		if st, err := os.Stat(path); err == nil && st.Mode().IsRegular() {
			content, err := os.ReadFile(path)
			state = fmt.Appendf(state, "%q %d %t %x\n", path, st.ModTime().UnixNano(), err == nil, sha256.Sum256(content))
		}
	}
	return sha256.Sum256(state)
}
