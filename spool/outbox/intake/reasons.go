package intake

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Reason explains why a file is not taken. The zero value means that there is no reason. Reasons are
// comparable. Code tests the Kind, or compares a reason with the values of this package.
type Reason struct {
	Kind Kind
	// Code identifies the cause, whatever its wording. It may be empty if Kind is Intended.
	Code Code
	// Text is for people. It continues a sentence that begins with the file.
	Text string
	// Remedy is what an operator must do. It is "" if the file proceeds without that or is meant to stay.
	// The node adds the commands for the Code.
	Remedy string
	// Rejected reports that the entry will not be taken as it is.
	Rejected bool
	// Cluster names the cluster if Kind is UnknownCluster or NoCollector.
	Cluster string
}

// Code identifies the cause of a Reason. The ids of notifications are derived from it.
type Code string

// The codes whose remedies the node completes or replaces.
const (
	CodeUnrouted       Code = "unrouted"
	CodeUnknownCluster Code = "unknown-cluster"
	CodeNameEncoding   Code = "name-encoding"
	CodeInvalidName    Code = "invalid-name"
	CodeNotRegular     Code = "not-regular"
	CodeDraining       Code = "draining"
	CodeDirectory      Code = "directory"
	CodeUnclaimable    Code = "unclaimable"
	CodeNoSpace        Code = "no-space"
	CodeDenied         Code = "denied" // the node's user may lack access
)

// Kind groups the reasons that code treats alike.
type Kind uint8

// The kinds of reasons. In an ordered directory, a file that waits for its cluster holds back the later files.
const (
	Other          Kind = iota
	Intended            // the configuration leaves the file in place
	UnknownCluster      // a rule names a cluster that the table lacks
	NoCollector         // a rule names a cluster in which no collector takes files
	failedClaim
)

// awaitsCluster reports whether a rule matches the file, so that the file will get recipients.
func (r Reason) awaitsCluster() bool { return r.Kind == UnknownCluster || r.Kind == NoCollector }

// IsUnfinished reports whether a file waits because a program may still be working on it.
func (r Reason) IsUnfinished() bool {
	switch r {
	case Settling, Unsettled, Resting, Unconfirmed, HasWriter, InUse:
		return true
	}
	return false
}

// Reasons that need no operator.
var (
	Settling         = Reason{Code: "settling", Text: "not ready: modified recently"}
	HasWriter        = Reason{Code: "has-writer", Text: "not ready: open for writing"}
	InUse            = Reason{Kind: failedClaim, Code: "in-use", Text: "is in use by another program"}
	Unconfirmed      = Reason{Code: "unconfirmed", Text: "not ready: the node cannot detect whether the file is still open, so it waits longer for changes"}
	Resting          = Reason{Code: "resting", Text: "not ready: a file on a share must stay unchanged for a while"}
	AwaitsDoneFile   = Reason{Code: "awaits-done-file", Text: "not ready: waiting for its .done file"}
	OrphanedDoneFile = Reason{Code: "orphaned-done-file", Text: "is a .done file without a matching file"}
	AwaitsRename     = Reason{Code: "awaits-rename", Text: "has a temporary name and is waiting to be renamed"}
	AwaitsDirRename  = Reason{Code: "awaits-dir-rename", Text: "is in a directory with a temporary name and is waiting for the directory to be renamed"}
	Scheduled        = Reason{Code: "scheduled", Text: "is waiting for the next scan at cron_time"}
	Behind           = Reason{Code: "behind", Text: "is waiting behind an earlier file of the ordered outbox"}
	Ignored          = Reason{Kind: Intended, Code: "pattern", Text: "is ignored because it matches `ignore`"}
	Excluded         = Reason{Kind: Intended, Code: Ignored.Code, Text: "matches `exclude`"}
	ExcludedByFile   = Reason{Kind: Intended, Code: Ignored.Code, Text: "matches a rule of `exclude_from`"}
	Filtered         = Reason{Kind: Intended, Code: Ignored.Code, Text: "name does not pass the filter"}
	WorkingFile      = Reason{Kind: Intended, Code: Temporary.Code, Text: "is a lock file or temporary file; final_names can allow its name"}
	Unmatched        = Reason{Kind: Intended, Code: Ignored.Code, Text: "matches no pattern of `match`"}
	SystemEntry      = Reason{Kind: Intended, Code: "system", Text: "belongs to a NAS, an operating system or an office program; final_names can allow its name"}
	UnsendableSystem = Reason{Kind: Intended, Code: SystemEntry.Code, Text: "belongs to an operating system, and is never sent"}
)

// Reasons that need an operator. An outbox adds Orphaned and Foreign for entries in its .relay directory.
var (
	NoRule        = Unrouted("no rule matches the file")
	NotRenamed    = rejected("not-renamed", "still has a temporary name", "rename the files, or allow their names with final_names")
	DirNotRenamed = rejected("dir-not-renamed", "is still in a directory with a temporary name", "rename the directory, or allow its name with final_names")
	UnreadableDir = rejected(CodeDenied, "is a directory that cannot be read", "give the node's user read access to the directories")
	Reclaimed     = rejected("reclaimed", "was modified or open for writing each time the node tried to queue it",
		"stop the program that keeps opening or modifying the files; if there is none, the file system changes "+
			"a file's inode number or time on rename, so move the outbox to another file system or set `ready` to rename or done-file")
	Orphaned = rejected("orphaned", "is in no queue, probably because the outbox was copied without its symbolic links",
		"stop the node, copy the outbox again from its source with `rsync -aH`, and start the node")
	Foreign = rejected("foreign", "is in the .relay directory but was not created by the node",
		"move the files out of .relay and restart the node; to send a file, put it in the outbox itself")
)

// RemedyOpenFiles is the remedy when the process has run out of file descriptors.
const RemedyOpenFiles = "raise the open file limit (LimitNOFILE or ulimit -n) and restart the node"

const remedyInvalidEntry = "move these entries away, or replace them with regular files that have valid names"

// Unrouted returns the reason of a file to which the rules give no cluster.
func Unrouted(text string) Reason {
	return Reason{Code: CodeUnrouted, Text: text, Remedy: "add a rule that matches the files, or add an inbox for their cluster"}
}

// Unreadable returns the reason of a file that cannot be read.
func Unreadable(err error) Reason {
	if errors.Is(err, spool.ErrInUse) {
		return InUse
	}
	if disk.IsOwn(err) {
		return OwnEntry
	}
	text := "cannot be read: " + disk.RootCauseText(err)
	if errors.Is(err, syscall.EMFILE) {
		return rejected("open-files", text, RemedyOpenFiles)
	}
	return rejected(CodeDenied, text, "give the node's user read access to the files")
}

// Unclaimable returns the reason of a file whose claim has failed.
func Unclaimable(err error) Reason {
	if errors.Is(err, spool.ErrInUse) {
		return InUse
	}
	return Reason{
		Kind:     failedClaim,
		Code:     CodeUnclaimable,
		Text:     "cannot be claimed: " + disk.RootCauseText(err),
		Remedy:   diskRemedy(err, "give the node's user permission to move the files, and check the disk for errors and free space"),
		Rejected: disk.IsNotPermitted(err) || disk.IsCrossDevice(err),
	}
}

func rejected(code Code, text, remedy string) Reason {
	return Reason{Code: code, Text: text, Remedy: remedy, Rejected: true}
}

func diskRemedy(err error, usual string) string {
	if errors.Is(err, syscall.EMFILE) {
		return RemedyOpenFiles
	}
	return usual
}

// invalidName returns the reason of an entry whose name has failed a check of package spool.
func invalidName(err error) Reason {
	if errors.Is(err, spool.ErrNameEncoding) {
		return rejected(CodeNameEncoding, err.Error(), "convert the names to UTF-8, and set the writer's character set to UTF-8")
	}
	return rejected(CodeInvalidName, err.Error(), remedyInvalidEntry)
}

// checkType returns the reason of an entry that is not a regular file.
func checkType(mode fs.FileMode) Reason {
	switch {
	case mode.IsRegular():
		return Reason{}
	case mode.IsDir():
		return rejected(CodeDirectory, disk.DescribeType(mode), "enable `subdirectories` to send the files in these directories, match the directories with `exclude`, or move them elsewhere")
	}
	return rejected(CodeNotRegular, disk.DescribeType(mode), remedyInvalidEntry)
}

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
	if name == "" || isOwnState(name) || name+"/" == bucketDir {
		return
	}
	why := EmptyDir
	if f.cfg.Hides(name) {
		why = f.cfg.hiddenReason()
	}
	f.records.countLeftOut(name, why)
	f.checkpoints.markListed(name)
	f.guesses.check(name, why)
}

// TooDeep is the reason of a directory whose files would have more than spool.MaxDepth directories in their paths.
var TooDeep = rejected("too-deep", fmt.Sprintf("is a directory more than %d levels deep", spool.MaxDepth),
	"move the directories to a higher level, pack them into an archive, or match them with `exclude`")

// Unentered returns the reason of a directory that a [disk.Walk] has returned instead of its entries.
func Unentered(dir string) Reason {
	if spool.Depth(dir+"/") > spool.MaxDepth {
		return TooDeep
	}
	return UnreadableDir
}

// ReadAllRemedy names the lasting cure for files that the node may not read. fallback applies where that cure does not.
func ReadAllRemedy(fallback message.Text) message.Text {
	if safepath.ReadsAll() {
		return message.Format("--read-all does not overrule a file server or a security module, so %s", fallback)
	}
	return message.Format("to let the service read files whatever their owner and mode, run %s; on a share or without systemd, %s",
		message.Run("add").With("--read-all").AsRoot(), fallback)
}

// AccessRemedy says how a user gets access to the waiting and queued files of an outbox, except on Windows.
func AccessRemedy(user, dir string) message.Text {
	grant := message.Format("give the node's user read access to the files, for example with %s%s", message.Grant(user, dir), mount.UserHint(user))
	return ReadAllRemedy(grant)
}
