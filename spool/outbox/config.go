package outbox

import (
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Config describes one outbox.
type Config struct {
	// Dir is the directory in which the service puts files. It must exist.
	Dir string
	// Config determines when a file is ready.
	intake.Config
	// Archive is the directory that delivered files are moved to. If it is "", they are removed. It
	// must exist. If it is on another file system, files are copied.
	Archive string
	// MaxAge is the age at which the caller dead-letters files, or 0 for no limit. The outbox uses
	// it to decide whether the time in an id is plausible, and how often AgeLoop runs.
	MaxAge time.Duration
	// VersionBytes limits the space for previous versions; see [Outbox.Versions]. 0 keeps none.
	VersionBytes int64
	// RouteOld chooses the queues for the files of format version 1, which Open converts. A file without a queue stays in
	// place, and Stats counts it with its reason; see [Outbox.CanConvert]. If RouteOld is nil, all such files stay.
	RouteOld OldRoute
	// BootID is the result of [disk.BootID]. If the outbox was open when an earlier boot ended, [File.Verify] rejects the
	// files that may have lost content. "" disables the search for them.
	BootID string
	// IsCopied says that the files of [Outbox.Enqueue] with one name are versions of one file; see [Item.IsOutdated].
	IsCopied bool
	// Observer may be nil. Otherwise Open reads all queues, to report the files of earlier runs to it.
	Observer Observer
	// BeforeDiscard, if not nil, precedes the removal of a linked [Result] that is dropped or has Item.IsDiscarded. Its
	// runner would otherwise take it for delivered. After an error, the file stays.
	BeforeDiscard func(Result) error
	// Logger receives log records. If it is nil, they are discarded.
	Logger *slog.Logger

	// OpenDir opens a directory. The default is disk.Open. Tests use it to inject disk faults.
	OpenDir func(path string) (disk.Dir, error)
	// Limits bounds the memory of the queues. The zero value selects the production limits.
	Limits Limits
}

// Limits bounds the memory that the queues use.
type Limits struct {
	Names int // names of waiting files if there is only one queue; see queueSet.limitPerQueue
	Items int // how many of those names keep their file metadata
	Chunk int // names read from a directory at a time
	Read  int // names after which a scan lets Dequeue return the files found so far
}

var defaultLimits = Limits{Names: 32768, Items: 4096, Chunk: 1024, Read: 256 << 10}

func (c Config) withDefaults() Config {
	c.Config = c.Defaults()
	c.ArchiveDir = c.Archive
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Observer == nil {
		c.Observer = noObserver{}
	}
	if c.OpenDir == nil {
		c.OpenDir = disk.Open
	}
	if c.Limits == (Limits{}) {
		c.Limits = defaultLimits
	}
	return c
}
