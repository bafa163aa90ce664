package copydir

import (
	"context"
	"errors"
	"log/slog"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Config configures a Copier. All fields are required.
type Config struct {
	// Dir is the copied directory.
	Dir string
	// Intake determines when a file is ready. It must not be ordered.
	Intake intake.Config
	// Outbox sends the copies, and its directory holds the state.
	Outbox *outbox.Outbox
	// Copies is the observer of Outbox.
	Copies *Copies
	// Inputs answers the uploader's questions about the originals. It may be nil.
	Inputs *Inputs
	// HasJobs reports whether some target is known to treat its files as jobs. It must not block, and may be nil.
	HasJobs func() bool
	// MayLend reports whether a target is likely to take the original of a file at once. It must not block. If it is nil,
	// every file gets a private copy.
	MayLend func(target string) bool
	// IsFormerID reports whether Outbox had an id before [outbox.RenewID], which keeps the queues. It may be nil.
	IsFormerID func(id string) bool
	// IsFirstDevice asks the network whether no other machine has run under the node's name. It may be nil.
	IsFirstDevice func(context.Context) (bool, error)
	// Enqueue calls Outbox.Enqueue. It may replace an unassigned queue among the recipients with one of its collectors.
	Enqueue func(from disk.Dir, files []outbox.Staged) error
	// TakeOver asks a target which of the files it had before. No match is pending. Calls may be concurrent.
	TakeOver func(ctx context.Context, target string, files []spool.Candidate) (spool.Matches, error)
	// Verify is like TakeOver, but also compares the files that this node has delivered, and records nothing. It returns
	// [spool.ErrUnverifiable] for a shared cluster, and for an inbox that cannot compare files.
	Verify func(ctx context.Context, target string, files []spool.Candidate) (spool.Matches, error)
	// SendLast matches the markers. It may be empty.
	SendLast spool.Patterns
	// BufferBytes limits the copies that wait for one target. The last file may exceed it.
	BufferBytes int64
	// FreeSlots returns how many further files the workers of a cluster would begin at once. Such files may exceed
	// BufferBytes. It must not block, and may be nil.
	FreeSlots func(cluster string) int
	// EachFailedAtWorkers visits the sizes of the retained files that have failed at the workers of a cluster, and reports
	// whether the cluster has workers. It must not block, and is required only with FreeSlots.
	EachFailedAtWorkers func(cluster string, visit func(size int64)) (hasWorkers bool)
	// OpenSource opens Dir, and OpenOutbox opens the directory of Outbox.
	OpenSource, OpenOutbox func(path string) (disk.Dir, error)
	// MountPoint returns the mount point of a directory, or "" if it is unknown.
	MountPoint func(path string) string
	// Origin identifies the file system and the place in it that hold a directory. It returns "" if they are unknown.
	Origin func(path string) string
	// MountsBelow returns the mount points below a directory, as relative paths with slashes.
	MountsBelow func(path string) []string
	Logger      *slog.Logger
}

var errExcluded = errors.New("is excluded by the settings, or not mounted")

// excludes reports whether the finder skips a file, which may have been recorded under earlier settings.
func (c *Config) excludes(name string) bool {
	return !c.Intake.Reaches(name)
}

func (c *Config) isMarker(name string) bool { return c.SendLast.Matches(name, "") }

// scope names the settings that make a pass cover more of the tree.
func (c *Config) scope() string {
	if c.Intake.Tree {
		return "tree"
	}
	if c.Intake.Subdirectories {
		return "subdirectories"
	}
	return "top"
}
