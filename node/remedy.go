package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// errOpening is the state of an outbox or inbox until the first attempt to open it has ended.
var errOpening = errors.New("it is still being opened")

// spoolTrouble describes an error that stops an outbox or inbox. started is when the node first
// tried to open it.
func spoolTrouble(s httpapi.Spool, err error, started time.Time) trouble {
	t := trouble{kind: string(s.Kind), name: s.Name, cause: s.Name + ": state", status: httpapi.StatusStuck}
	t.reason, t.remedy = explainSpoolError(s.Path, err)
	if errors.Is(err, errOpening) || errors.Is(err, errNotMounted) && time.Since(started) < mountTime {
		t.status, t.cause = httpapi.StatusWaiting, s.Name+": opening"
	}
	return t
}

// stallTrouble describes an outbox or inbox whose disk does not respond. dirs names its directories.
func stallTrouble(s httpapi.Spool, dirs string) trouble {
	return trouble{
		kind: string(s.Kind), name: s.Name, cause: s.Name + ": stall", status: httpapi.StatusStuck,
		reason: fmt.Sprintf("the disk does not respond: an operation on %s has been running for more than %s", dirs, stallTime),
		remedy: "check the kernel log for a failing device, a frozen file system or a lost mount; work continues when the disk responds",
	}
}

// explainSpoolError returns the cause and the remedy of an error of the outbox or inbox at path.
func explainSpoolError(path string, err error) (reason, remedy string) {
	reason = strings.ReplaceAll(err.Error(), "\n", "; ")
	if known, ok := errors.AsType[*spool.RemedyError](err); ok {
		return strings.Replace(reason, "; "+known.Remedy, "", 1), known.Remedy
	}
	switch {
	case errors.Is(err, errOpening):
		return reason, "wait; recovery takes longer with a large backlog or ledger"
	case errors.Is(err, spool.ErrLocked):
		return reason, fmt.Sprintf("stop the other process that uses %s, or configure another directory and reload", path)
	case errors.Is(err, disk.ErrLink):
		return reason, "put back the directory, or restart the node to follow the link"
	case errors.Is(err, syscall.EROFS):
		return reason, "remount the file system read-write; under systemd, also list the directory in ReadWritePaths and restart the service"
	case errors.Is(err, fs.ErrPermission):
		return reason, fmt.Sprintf("give user %s read and write access to the path in the reason; for %s, that includes everything in .relay", userName(), path)
	case errors.Is(err, syscall.EDQUOT):
		return reason, fmt.Sprintf("raise the disk quota that applies to user %s in %s, or remove files", userName(), path)
	case disk.IsFull(err):
		return reason, "make room on the disk of " + path
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return reason, "raise the limit on open files (LimitNOFILE under systemd) and restart the node"
	case errors.Is(err, fs.ErrNotExist):
		return reason, fmt.Sprintf("mount, restore or create the missing directory; %s is then used without a restart", path)
	case errors.Is(err, syscall.EIO):
		return reason, "check the kernel log and the disk of " + path
	}
	return reason, fmt.Sprintf("correct the cause in the reason; the node retries %s every few seconds", path)
}

// userName returns the name of the user that runs the node, or else the user id.
var userName = sync.OnceValue(func() string {
	id := strconv.Itoa(os.Geteuid())
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	if u, err := user.Current(); err == nil && id == "-1" { // Windows
		return u.Username
	}
	return id
})
