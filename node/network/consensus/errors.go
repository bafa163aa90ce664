package consensus

import (
	"cmp"
	"errors"
	"strings"
	"syscall"

	"github.com/bucket-relay/bucket-relay/node/network/consensus/store"
)

// Errors of commands, linearizable reads and configuration changes.
var (
	// ErrUnavailable is returned when the leader did not get a quorum's confirmation in time. The
	// command may or may not be committed. A retry with the same ReqID is safe and does not apply
	// the command twice.
	ErrUnavailable = errors.New("a majority of the voters did not respond in time")
	// ErrQuorum is returned when a change would leave fewer healthy voters than a
	// majority. Nothing was changed.
	ErrQuorum = errors.New("the network would lose its quorum")
	// ErrOutdated is returned for a command or snapshot that needs a higher feature level than some
	// server supports (see [fsm.Command.Level]). That server would stop if it received the command
	// or snapshot. The wrapping error names the nodes to upgrade. Nothing was changed.
	ErrOutdated = errors.New("some nodes run an older version")
	// ErrUnknownServer is returned for the id of a server that is not in the configuration.
	ErrUnknownServer = errors.New("no such raft server")
	// ErrClosed is returned by every method after Close.
	ErrClosed = errors.New("raft is shut down")
)

// errConfigPending is the cause of an ErrUnavailable while raft changes its configuration.
var errConfigPending = errors.New("the set of raft servers is changing")

// Errors of the store and of snapshots.
var (
	// ErrRunning is returned when a running node has locked the store.
	ErrRunning = store.ErrRunning
	// ErrDisk is returned by [Peer.DiskErr] when a write has failed, so the disk may have lost data.
	ErrDisk = store.ErrDisk
	// ErrNoState is returned when there is no raft state to save, inspect or recover.
	ErrNoState = errors.New("no raft state")
	// ErrNotAlone is returned by Adopt when the network has other raft servers.
	ErrNotAlone = errors.New("the network has other members")
	// ErrWrongNetwork is returned when a snapshot belongs to another network.
	ErrWrongNetwork = errors.New("the snapshot belongs to another network")
	// ErrTooLarge is returned by Load for a snapshot that exceeds the size limit.
	ErrTooLarge = errors.New("snapshot too large")
)

// Fatal errors, which arrive on the channel of [Peer.Failed].
var (
	// ErrStuck means that raft rejects commands because a leadership transfer never ended
	// (hashicorp/raft#696).
	ErrStuck = errors.New("raft is stuck in a leadership transfer")
)

// NotLeaderError is returned when a leader-only method is called on another node. ID and Address
// are the leader's node id and raft address. Both are empty if no leader is known.
type NotLeaderError struct {
	ID      string
	Address string
	Name    string // the leader's name for messages, if known
}

func (e *NotLeaderError) Error() string {
	if e.ID == "" {
		return "this node is not the leader, and no leader is known"
	}
	return "this node is not the leader; the leader is " + cmp.Or(e.Name, e.ID)
}

// diskError is an error of raft together with the system's error that caused it.
type diskError struct {
	error
	errno syscall.Errno
}

// Unwrap returns both errors.
func (e diskError) Unwrap() []error { return []error{e.error, e.errno} }

// withErrno makes err match the disk error that its text names, if any. Raft's snapshot store and
// bbolt keep only the text of such errors.
func withErrno(err error) error {
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.EROFS, syscall.EACCES} {
		if strings.HasSuffix(err.Error(), errno.Error()) {
			return diskError{err, errno}
		}
	}
	return err
}

// isConfigPending reports whether raft has rejected a call because of a concurrent change of its
// configuration. Raft has no sentinels for these errors.
func isConfigPending(err error) bool {
	if err == nil {
		return false
	}
	text := err.Error()
	return strings.HasPrefix(text, "cannot restore snapshot now") || strings.HasPrefix(text, "configuration changed since")
}
