package intake

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Reasons why a file is not taken, as they appear in Stats. Unclaimed and Unreadable are prefixes,
// followed by the text of the disk error.
const (
	Settling     = "not ready: modified recently"
	HasWriter    = "not ready: open for writing"
	Unconfirmed  = "not ready: the node cannot detect whether the file is still open, so it waits longer for changes"
	NotDone      = "not ready: waiting for its .done file"
	NoFile       = "is a .done file without a matching file"
	Unwanted     = "no rule matches the file"
	Unclaimed    = "cannot be claimed: "
	Unreadable   = "cannot be read: "
	UnreadDir    = "is a directory that is unreadable or nested too deeply"
	AwaitsRename = "has a temporary name and is waiting to be renamed"
	NotRenamed   = "still has a temporary name"

	AwaitsDirRename = "is in a directory with a temporary name and is waiting for the directory to be renamed"
	Ignored         = "is ignored because it matches `ignore` or is in lost+found"
	Scheduled       = "is waiting for the next scan at cron_time"
	Reclaimed       = "was modified or open for writing each time the node tried to queue it"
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

// MoreOpenFiles is the remedy when the process has run out of file descriptors.
const MoreOpenFiles = "raise the open file limit (LimitNOFILE or ulimit -n) and restart the node"

// Remedy returns the action that an operator must take for a reason from Stats. It returns "" if
// the files will proceed without intervention.
func Remedy(reason string, rejected bool) string {
	switch {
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
	case reason == UnreadDir:
		return fmt.Sprintf("give the node's user read access to the directories, and nest them at most %d levels deep", spool.MaxDepth)
	case strings.HasSuffix(reason, syscall.EMFILE.Error()):
		return MoreOpenFiles
	case strings.HasPrefix(reason, Unreadable):
		return "give the node's user read access to the files"
	case strings.HasPrefix(reason, Unclaimed):
		return "give the node's user permission to move the files, and check the disk for errors and free space"
	case reason == spool.ErrNameEncoding.Error():
		return "convert the names to UTF-8, for example with `convmv -r -f latin1 -t utf8 --notest`, and set the writer's character set to UTF-8"
	case rejected && reason == disk.TypeWords(fs.ModeDir):
		return "enable `subdirectories` to send the files in these directories, match the directories with `ignore`, or move them elsewhere"
	case rejected:
		return "move these entries away, or replace them with regular files that have valid names"
	}
	switch reason {
	case Settling, HasWriter, Unconfirmed, NotDone, NoFile, AwaitsRename, AwaitsDirRename, Ignored, Scheduled:
		return ""
	}
	return "add a rule that matches the files, or start a collector for their cluster; `bucket-relay route` explains the rules"
}

const (
	// maxLooks limits the checks of an unready file without an event. After that, only the next
	// event or pass checks the file again.
	maxLooks = 8
	// longestLook is the longest pause between two such checks.
	longestLook = time.Second
	// maxPutBacks is the number of consecutive put-backs after which a file is stuck.
	maxPutBacks = 3
	// reclaimPause is the pause before such a file is claimed again, as a multiple of Grace.
	reclaimPause = 10
	// renamePatience is how long a file may wait unchanged to be renamed before it is stuck.
	renamePatience = 10 * time.Minute
	// dirRenamePatience is renamePatience for a directory. A batch job may fill one for hours.
	dirRenamePatience = 24 * time.Hour
	// shortestLook is the first pause between two checks of a file. A file is observed for at
	// least this long, whatever its ctime says, so that a pending close event can arrive.
	shortestLook = 50 * time.Millisecond
)

// silentName reports whether a name is skipped without being reported. That applies if any
// component of its path begins with a dot.
func silentName(name string) bool {
	return name == "" || name[0] == '.' || strings.Contains(name, "/.")
}

// observedSet holds at most max files, by name. When it is full, the pass waits and names
// from events are left to the next pass.
type observedSet struct {
	max   int
	files map[string]*File
}

func (s *observedSet) full() bool { return len(s.files) >= s.max }

// put adds a file unless it is already present. It returns false if the set is full.
func (s *observedSet) put(file *File) bool {
	if s.files[file.Name] != file && s.full() {
		return false
	}
	s.files[file.Name] = file
	return true
}

func (s *observedSet) drop(name string) { delete(s.files, name) }

// due returns the files whose check is due, earliest first.
func (s *observedSet) due(now time.Time) []*File {
	var due []*File
	for _, ob := range s.files {
		if !ob.due.After(now) {
			due = append(due, ob)
		}
	}
	slices.SortFunc(due, func(a, b *File) int { return a.due.Compare(b.due) })
	return due
}

// next returns the time of the earliest check, or zero if the set is empty.
func (s *observedSet) next() (at time.Time) {
	for _, ob := range s.files {
		if at.IsZero() || ob.due.Before(at) {
			at = ob.due
		}
	}
	return at
}

// distrust clears movedIn after events were lost, because a file may have been modified since it
// was renamed in.
func (s *observedSet) distrust() {
	for _, ob := range s.files {
		ob.movedIn = false
	}
}

func unreadable(err error) reason { return reason{Unreadable + disk.ErrWords(err), true} }

// isReady applies the readiness rule. An empty reason means that the file is ready. Otherwise the
// file is checked again after the returned time or, if that is 0, with the next event or pass.
func (f *Finder) isReady(file *File, st disk.Stat) (why reason, after time.Duration) {
	now := time.Now()
	if !file.Stat.Same(st) {
		file.Stat = st
		file.restart(now)
	}
	switch f.cfg.Ready {
	case Rename:
		return f.readable(file.Name), 0
	case DoneFile:
		if why := f.hasDoneFile(file.Name); why.words != "" {
			return why, 0
		}
		return f.readable(file.Name), 0
	case Quiet:
		return f.isSettled(file, f.cfg.Settle, now)
	}
	if file.movedIn && f.opens.state(file.Name) != writing {
		return reason{}, 0 // the claim asks for a lease after its rename
	}
	return f.isSettled(file, f.cfg.Grace, now)
}

// readable verifies before the claim that the file can be opened.
func (f *Finder) readable(name string) reason {
	file, err := f.dir.Open(name)
	if err == nil {
		err = file.Close()
	}
	if err != nil {
		return unreadable(err)
	}
	return reason{}
}

// hasDoneFile applies the readiness rule of DoneFile mode.
func (f *Finder) hasDoneFile(name string) reason {
	st, err := f.dir.Stat(name + DoneSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return reason{words: NotDone}
	}
	if err != nil {
		return unreadable(err)
	}
	if words := disk.TypeWords(st.Mode); words != "" {
		return reason{"its .done file " + words, true}
	}
	return reason{}
}

// later returns the delay until the next check, which doubles each time. After maxLooks checks it
// returns 0, which leaves the file to the next event or pass.
func (f *Finder) later(file *File, why reason) (reason, time.Duration) {
	if file.looks >= maxLooks {
		return why, 0
	}
	return reason{words: why.words}, min(f.shortPause()<<file.looks, longestLook)
}

// IsWritten reports whether some process has a file open for writing.
func IsWritten(d disk.Dir, name string) (bool, error) {
	file, err := d.Open(name)
	if err != nil {
		return false, err
	}
	busy, err := file.Writer()
	return busy, errors.Join(err, file.Close())
}

// NoteFallback reports in Stats that a feature is unavailable and what the outbox does instead.
// It logs a warning when the report changes.
func (f *Finder) NoteFallback(what, words string) {
	if f.notes.fallback(what, words) {
		f.log.Warn("outbox uses a fallback because a feature is unavailable", "dir", f.dir.Path(), "reason", words, "remedy", fallbackRemedy(what))
	}
}

// fallbackRemedy returns the remedy for a feature that was passed to NoteFallback.
func fallbackRemedy(what string) string {
	switch what {
	case "lease":
		return "to avoid the wait, rename complete files into the outbox and set `ready: rename`; on a local Linux file system, CAP_LEASE also avoids it"
	case "links":
		return "to avoid the copies, move the outbox to a file system that supports links"
	}
	return "on Linux, check the limits in fs.inotify and remove unused directories; otherwise set `cron_time` to scan often enough"
}
