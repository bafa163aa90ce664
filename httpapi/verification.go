package httpapi

import (
	"errors"
	"slices"
)

// VerificationStage says how far a [Verification] is.
type VerificationStage string

// The stages of a verification.
const (
	VerificationComparing VerificationStage = "comparing"
	VerificationSending   VerificationStage = "sending" // it waits for the files that are on their way, and then compares them
	VerificationDone      VerificationStage = "done"
)

// Verification is the comparison of a copied directory with its inboxes. It omits the entries that are left out, except
// for the kinds discarded and needs-tree.
type Verification struct {
	Stage         VerificationStage `json:"stage"`          // comparing, sending or done
	ComparedFiles int               `json:"compared_files"` // a file counts again when it is compared again
	ComparedBytes int64             `json:"compared_bytes"`
	// Uncompared counts, in the stage done, the files that have appeared or changed behind the comparison. They may be
	// delivered, and do not fail the wait.
	Uncompared int `json:"uncompared,omitempty"`
	// Inboxes has the results, which are final in the stage done. It is empty if no file was compared, or if the directory
	// cannot be read.
	Inboxes []VerifiedInbox `json:"inboxes,omitempty"`
}

// VerifiedInbox is the result of a verification for one inbox.
type VerifiedInbox struct {
	Queue     string `json:"queue"`          // CLUSTER@ID; the id is empty for a cluster whose inboxes share the files
	Name      string `json:"name,omitempty"` // of the collector, such as "files on b"
	Node      string `json:"node,omitempty"`
	Files     int    `json:"files"` // that the inbox should have, including the empty directories of a tree
	Identical int    `json:"identical"`
	Resent    int    `json:"resent,omitempty"` // by a repair
	// Repairs has the first 20 of the resent files, sorted by path, each with the difference that the repair found.
	Repairs []Difference `json:"repairs,omitempty"`
	// Pending counts the files that are not compared yet, because they are on their way.
	Pending int `json:"pending,omitempty"`
	// Different counts the other files by the kind of their difference.
	Different map[string]int `json:"different,omitempty"`
	// Differences has the first 20 of these files, sorted by path.
	Differences []Difference `json:"differences,omitempty"`
	// Replaces reports whether the inbox replaces files. Otherwise a repair cannot correct a file that differs.
	Replaces bool `json:"replaces,omitempty"`
	// BySender reports that each sender has its own directory. Otherwise a missing file may be another sender's.
	BySender bool `json:"by_sender,omitempty"`
	// Error is why the inbox has not compared all files.
	Error string `json:"error,omitempty"`
}

// IsIdentical reports whether the inbox has all its files.
func (in VerifiedInbox) IsIdentical() bool { return in.Error == "" && in.Identical == in.Files }

// Difference is a file that an inbox does not have as it is in the copied directory.
type Difference struct {
	// Kind is missing, differs, renamed, refused, changing, unreadable or damaged. Later versions may add kinds. A changing
	// file has a version that is newer than the wait, and does not fail it.
	Kind string `json:"kind"`
	Path string `json:"path"`
}

// checkVerified returns the error of a wait that has asked for a verification. An older node rejects the request's new
// fields. The state is checked too, so that the result of a plain wait never passes for a verification.
func checkVerified(state Waited, err error) error {
	isVerified := func(d WaitedDirectory) bool { return d.Verification != nil }
	isPlainSuccess := err == nil && state.Outcome() == WaitDelivered && !slices.ContainsFunc(state.Directories, isVerified)
	if isPlainSuccess || errors.Is(err, ErrBadBody) {
		return Problemf(ErrNotFound, "the node cannot verify files; that needs version 0.9.0 or later")
	}
	return err
}
