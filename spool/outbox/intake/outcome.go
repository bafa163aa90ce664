package intake

import "io/fs"

// Outcome is the column of the account in which an entry with some [Reason] counts.
type Outcome uint8

// The outcomes of an entry that has not been taken.
const (
	ToGo    Outcome = iota // it will be taken
	Failed                 // it needs an operator
	LeftOut                // it is not meant to be sent
)

// Outcome classifies the entries that have the reason.
func (r Reason) Outcome() Outcome {
	switch {
	case r.Rejected, r.Code == CodeUnrouted, r.Code == CodeNoSpace:
		return Failed
	case r.AsLeftOut().Kind == Intended:
		return LeftOut
	}
	return ToGo
}

// AsLeftOut returns the reason under which the account lists an entry. An outbox waits for a temporary file to be
// renamed, but never sends it under its present name.
func (r Reason) AsLeftOut() Reason {
	switch r {
	case AwaitsRename, AwaitsDirRename:
		return Temporary
	case OrphanedDoneFile:
		return DoneFlag
	}
	return r
}

// Reasons for which an entry is left out. Their codes appear in the API.
var (
	Hidden    = Reason{Kind: Intended, Code: "hidden", Text: "is hidden: its name begins with a dot"}
	EmptyDir  = Reason{Kind: Intended, Code: "empty-directory", Text: "is an empty directory"}
	Link      = Reason{Kind: Intended, Code: "link", Text: "is a symbolic link"}
	Special   = Reason{Kind: Intended, Code: "special", Text: "is a socket, a FIFO or a device"}
	Temporary = Reason{Kind: Intended, Code: "temporary", Text: "has a temporary name in its path; final_names can allow the name"}
	OwnEntry  = Reason{Kind: Intended, Code: "own", Text: "belongs to the node's own configuration, secrets or state"}
	DoneFlag  = Reason{Kind: Intended, Code: "done-file", Text: "is a .done file"}
)

// keptReason returns the reason that an entry has in a directory that keeps its files. Links and temporary files are
// normal there, and the operator need not move them away.
func keptReason(why Reason) Reason {
	switch why {
	case checkType(fs.ModeSymlink):
		return Link
	case checkType(fs.ModeSocket), checkType(fs.ModeNamedPipe), checkType(fs.ModeDevice):
		return Special
	}
	return why.AsLeftOut()
}

// leaveOut counts an entry of the current pass if its path excludes it, and reports whether it does.
func (f *Finder) leaveOut(name string, isDir bool) bool {
	if f.cfg.Hides(name) {
		f.countOmitted(name)
		return true
	}
	why := f.cfg.exclusionReason(name, isDir)
	if why.Text != "" {
		f.records.countLeftOut(name, why)
	}
	return why.Text != ""
}

// countOmitted counts a hidden entry or an empty directory.
func (f *Finder) countOmitted(name string) {
	switch {
	case name == "", isOwnState(name), name+"/" == bucketDir:
	case f.cfg.Hides(name):
		f.records.countLeftOut(name, f.cfg.hiddenReason())
	default:
		f.records.countLeftOut(name, EmptyDir)
	}
}
