package intake

import (
	"context"
	"time"
)

// Readiness selects how a complete file is distinguished from a file that is still being written.
type Readiness string

// The readiness modes.
const (
	// Auto takes a file at once when it was renamed in and has no writer. Any other file must be
	// closed and unchanged for Grace, or unchanged for SettleUnseen if its writers cannot be seen.
	// A kept file that never settles is taken once in each Interval.
	Auto Readiness = "auto"
	// DoneFile takes a file when <name>.done is beside it.
	DoneFile Readiness = "done-file"
	// Quiet is like Auto, but every file must be unchanged for Settle, even after a rename.
	Quiet Readiness = "quiet"
	// Rename takes a file as soon as it is found. The producer only renames files in.
	Rename Readiness = "rename"
)

// ChecksWriters reports whether a file must wait for its writers. In the other modes the
// producer declares that the file is complete.
func (r Readiness) ChecksWriters() bool { return r == Auto || r == Quiet }

// DoneSuffix is the suffix of the file that declares another file complete in DoneFile mode.
const DoneSuffix = ".done"

const defaultSettle = time.Second

// DefaultSettleUnseen is twice the time for which a Linux client of a network file system keeps
// written data in its cache by default (vm.dirty_expire_centisecs).
const DefaultSettleUnseen = time.Minute

// Config determines when the files of one directory are ready.
type Config struct {
	// Ready is the readiness mode. The default is Auto.
	Ready Readiness
	// Settle is how long a closed file must be unchanged. The default is one second.
	Settle time.Duration
	// Grace replaces Settle in Auto. The default is Settle.
	Grace time.Duration
	// ShortSettle limits Settle and Grace for a file that a [Checkpoint] awaits, and Grace for a file that was renamed in
	// while it was open or unwatched. It is also the pause before a failed claim is repeated. The default is the longer of
	// Settle and Grace.
	ShortSettle time.Duration
	// SettleUnseen is how long a file must be unchanged when neither a lease nor a rename shows
	// that it is closed. The default is DefaultSettleUnseen, or Settle if that is longer.
	SettleUnseen time.Duration
	// Ordered makes Find return the files in the order in which they were completed. It excludes
	// Subdirectories and DoneFile.
	Ordered bool
	// Watch enables file system events on Linux and Windows. Without events, only Rescan finds files.
	Watch bool
	// Poller decides when the events are read. The default is as soon as the kernel signals them.
	Poller Poller
	// Scheduled takes files only after ScanOnSchedule. Other passes count them.
	Scheduled bool
	// Selection decides which entries are sent.
	Selection
	// ArchiveDir is the path of a directory with delivered files, or "". It may be a hidden entry of the directory.
	ArchiveDir string
	// Moved, if set, is called when an event shows that the directory was renamed. It must not
	// block.
	Moved func()
	// Kept is set for a directory that keeps its files after they are taken. It excludes Ordered.
	Kept Kept
	// Route is like the function "admit" of Find, but has no side effects. Only Selection.Tree needs it.
	Route func(File) File
	// Bounds limits memory use and the work of one Find. The zero value selects DefaultBounds.
	Bounds Bounds
}

// Poller calls read whenever file system events may be pending, and returns when ctx ends. read does not
// wait for events.
type Poller func(ctx context.Context, read func())

// Bounds limits the memory of a Finder and the work of one Find.
type Bounds struct {
	Checks  int // entries examined in one Find
	Chunk   int // names read from the directory at a time
	Observe int // files observed until they are ready
	Events  int // names with a pending event
	Reasons int // names with a recorded reason for not being taken
	Count   int // entries counted ahead of a pass in one Find
	Dirs    int // directories read per Rescan; the next Rescan resumes
	Watched int // subdirectories that are watched
	Sorted  int // with Ordered: names that a listing keeps, and names with a pending event
}

// DefaultBounds are the production limits.
var DefaultBounds = Bounds{
	Checks:  8192,
	Chunk:   1024,
	Observe: 4096,
	Events:  16384,
	Reasons: 16384,
	Count:   16384,
	Dirs:    5000,
	Watched: 8000,
	Sorted:  256 << 10,
}

// Defaults returns the configuration with defaults in all unset fields.
func (c Config) Defaults() Config {
	if c.Ready == "" {
		c.Ready = Auto
	}
	c.HasDoneFiles = c.Ready == DoneFile
	if c.Settle <= 0 {
		c.Settle = defaultSettle
	}
	if c.Grace <= 0 {
		c.Grace = c.Settle
	}
	if c.ShortSettle <= 0 {
		c.ShortSettle = max(c.Settle, c.Grace)
	}
	if c.SettleUnseen <= 0 {
		c.SettleUnseen = max(DefaultSettleUnseen, c.Settle)
	}
	if c.Bounds == (Bounds{}) {
		c.Bounds = DefaultBounds
	}
	return c
}

// ShortGrace returns Grace as ShortSettle limits it.
func (c *Config) ShortGrace() time.Duration { return min(c.Grace, c.ShortSettle) }
