package diskguard

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// ErrOpening is the state of an outbox or inbox until the first attempt to open it has ended.
var ErrOpening = errors.New("the directory is still being opened")

// ErrorIssue describes an error that stops the outbox or inbox at path. started is when the node
// first tried to open it.
func ErrorIssue(s health.Subject, path string, err error, started time.Time) health.Issue {
	c := Explain(path, err)
	mayBeMountedSoon := AwaitsMount(err) && time.Since(started) < mountTime
	if errors.Is(err, ErrOpening) || mayBeMountedSoon {
		return s.Issue("opening", spool.Waiting(spool.CodeNotReady, c.ReasonText(), c.RemedyText()))
	}
	return s.Issue("state", c)
}

// AwaitsMount reports whether an error of [Mounts] says that the directory's disk or volume is missing.
func AwaitsMount(err error) bool {
	return errors.Is(err, errNotMounted) || errors.Is(err, errOtherMount)
}

// StallIssue describes an outbox or inbox whose disk does not respond. dirs names its directories.
func StallIssue(s health.Subject, dirs string) health.Issue {
	return s.Issue("stall", spool.Stuck(spool.CodeDisk,
		fmt.Sprintf("the disk does not respond: an operation on %s has been running for more than %s", dirs, StallTime),
		message.BySystem("check the kernel log for a failing device, a frozen file system or a lost mount", "check the System log in Event Viewer for a failing disk")+
			"; work continues when the disk responds"))
}

// Explain returns the stuck condition for an error of the outbox or inbox at path.
func Explain(path string, err error) spool.Condition {
	reason, remedy := message.Explain(err)
	if len(remedy) == 0 {
		remedy = message.Of(remedyFor(path, err))
	}
	return spool.Stuck(spool.CodeDisk, reason.OneLine(), remedy)
}

func remedyFor(path string, err error) string {
	switch {
	case errors.Is(err, ErrOpening):
		return "wait; recovery takes longer with a large backlog or ledger"
	case errors.Is(err, spool.ErrLocked):
		return fmt.Sprintf("stop the other process that uses %s, or configure another directory and reload", path)
	case errors.Is(err, spool.ErrInUse):
		return fmt.Sprintf("stop the program that has the file open, on this computer or another client of its share, or exclude the directory .relay in %s from virus scans and backups", path)
	case errors.Is(err, disk.ErrLink):
		return "restore the directory, or restart the node to follow the symbolic link"
	case errors.Is(err, syscall.EROFS):
		return fmt.Sprintf("under systemd, open the directory for the service with %s; if its file system is read-only, remount it read-write", message.Run("add").AsRoot().Mention())
	case errors.Is(err, fs.ErrPermission):
		return permissionRemedy(path, err)
	case errors.Is(err, syscall.EDQUOT):
		return fmt.Sprintf("raise the disk quota that applies to user %s in %s, or remove files", userdb.OwnName(), path)
	case disk.IsFull(err):
		return "free space on the disk of " + path
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return "raise the limit on open files (LimitNOFILE under systemd) and restart the node"
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Sprintf("%s; %s is then used without a restart",
			message.BySystem("mount, restore or create the missing directory", "restore or create the missing directory, or connect its drive"), path)
	case errors.Is(err, syscall.ENOSYS):
		return "use a kernel and a file system that implement this system call; in a container, also allow it in the system call filter"
	case errors.Is(err, syscall.EIO):
		return "check the kernel log and the disk of " + path
	}
	return fmt.Sprintf("check %s and its disk; the node retries every few seconds", path)
}

// permissionRemedy names the directory at path, and also the denied path if that is outside it, as an archive may.
func permissionRemedy(path string, err error) string {
	remedy := fmt.Sprintf("give user %s read and write access to %s, including everything in its .relay directory", userdb.OwnName(), path)
	if denied, ok := errors.AsType[*fs.PathError](err); ok && filepath.IsAbs(denied.Path) {
		if rel, err := filepath.Rel(path, denied.Path); err != nil || !filepath.IsLocal(rel) {
			remedy += ", and to " + denied.Path
		}
	}
	return remedy + mount.VolumeHint(path, userdb.OwnName())
}
