package intake

import (
	"fmt"
	"io/fs"
	"strings"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Reasons why a file is not taken, as they appear in Stats. Unclaimed and Unreadable are prefixes,
// followed by the text of the disk error.
const (
	Settling         = "not ready: modified recently"
	HasWriter        = "not ready: open for writing"
	Unconfirmed      = "not ready: the node cannot detect whether the file is still open, so it waits longer for changes"
	AwaitsDoneFile   = "not ready: waiting for its .done file"
	OrphanedDoneFile = "is a .done file without a matching file"
	NoRule           = "no rule matches the file"
	ClaimFailed      = "cannot be claimed: "
	Unreadable       = "cannot be read: "
	UnreadableDir    = "is a directory that is unreadable or nested too deeply"
	AwaitsRename     = "has a temporary name and is waiting to be renamed"
	NotRenamed       = "still has a temporary name"

	AwaitsDirRename = "is in a directory with a temporary name and is waiting for the directory to be renamed"
	Ignored         = "is ignored because it matches `ignore` or is in lost+found"
	Scheduled       = "is waiting for the next scan at cron_time"
	Reclaimed       = "was modified or open for writing each time the node tried to queue it"
	Behind          = "is waiting behind an earlier file of the ordered outbox"
	DirNotRenamed   = "is still in a directory with a temporary name"
)

// Reasons that an outbox adds to Stats for entries in its .relay directory.
const (
	Orphaned = "is in no queue, probably because the outbox was copied without its symbolic links"
	Foreign  = "is in the .relay directory but was not created by the node"
)

// HasLinks was the reason of a file with several hard links.
//
// Deprecated: Such files are taken like any other.
const HasLinks = "has more than one hard link"

// RemedyOpenFiles is the remedy when the process has run out of file descriptors.
const RemedyOpenFiles = "raise the open file limit (LimitNOFILE or ulimit -n) and restart the node"

// Remedy returns the action that an operator must take for a reason from Stats. It returns "" if
// the files will proceed without intervention.
func Remedy(reason string, rejected bool) string {
	switch {
	case strings.HasPrefix(reason, Behind):
		return ""
	case reason == NotRenamed:
		return "rename the files, or allow their names with final_names"
	case reason == DirNotRenamed:
		return "rename the directory, or allow its name with final_names"
	case reason == Reclaimed:
		return "stop the program that keeps opening or modifying the files; if there is none, the file system changes " +
			"a file's inode number or time on rename, so move the outbox to another file system or set `ready` to rename or done-file"
	case reason == Orphaned:
		return "stop the node, copy the outbox again from its source with `rsync -aH`, and start the node"
	case reason == Foreign:
		return "move the files out of .relay and restart the node; to send a file, put it in the outbox itself"
	case reason == UnreadableDir:
		return fmt.Sprintf("give the node's user read access to the directories, and nest them at most %d levels deep", spool.MaxDepth)
	case strings.HasSuffix(reason, syscall.EMFILE.Error()):
		return RemedyOpenFiles
	case strings.HasPrefix(reason, Unreadable):
		return "give the node's user read access to the files, for example with `sudo bucket-relay grant USER DIRECTORY`"
	case strings.HasPrefix(reason, ClaimFailed):
		return "give the node's user permission to move the files, and check the disk for errors and free space"
	case reason == spool.ErrNameEncoding.Error():
		return "convert the names to UTF-8, for example with `convmv -r -f latin1 -t utf8 --notest`, and set the writer's character set to UTF-8"
	case rejected && reason == disk.DescribeType(fs.ModeDir):
		return "enable `subdirectories` to send the files in these directories, match the directories with `ignore`, or move them elsewhere"
	case rejected:
		return "move these entries away, or replace them with regular files that have valid names"
	}
	switch reason {
	case Settling, HasWriter, Unconfirmed, AwaitsDoneFile, OrphanedDoneFile, AwaitsRename, AwaitsDirRename, Ignored, Scheduled:
		return ""
	}
	return "add a rule that matches the files, or start a collector for their cluster; `bucket-relay route` explains the rules"
}
