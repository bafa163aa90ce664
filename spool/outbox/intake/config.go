package intake

import (
	"regexp"
	"time"
)

// Readiness says how a finished file is told from one that is still being written.
type Readiness string

// The ways to tell that a file is ready.
const (
	// Auto takes a file at once when it was renamed in and has no writer. Any other file must be
	// closed and unchanged for Grace, or unchanged for SettleUnseen if its writers cannot be seen.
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

// DoneSuffix ends the name of the file that says in DoneFile that another is finished.
const DoneSuffix = ".done"

// DefaultSettleUnseen is twice the time for which a Linux client of a network file system keeps
// written data in its cache by default (vm.dirty_expire_centisecs).
const DefaultSettleUnseen = time.Minute

// Config says how the files of one directory become ready.
type Config struct {
	// Ready is how a finished file is told; "" is Auto.
	Ready Readiness
	// Settle is how long a closed file must be unchanged; 0 is one second.
	Settle time.Duration
	// Grace replaces Settle in Auto; 0 is Settle.
	Grace time.Duration
	// SettleUnseen is how long a file must be unchanged when neither a lease nor a rename shows
	// that it is closed; 0 is DefaultSettleUnseen, or Settle if that is longer.
	SettleUnseen time.Duration
	// Subdirectories also finds files in directories below, but for those whose names begin with a
	// dot. A file's name is its path then.
	Subdirectories bool
	// Watch asks for events of the file system (Linux). Without them only
	// Rescan finds files.
	Watch bool
	// Scheduled takes files only after ScanOnSchedule. Other passes count them.
	Scheduled bool
	// Ignore matches entries that are neither taken nor counted; see Ignores. It may be nil.
	Ignore *regexp.Regexp
	// Moved, if any, is called when the directory got another name, where Watch works.
	// It must return at once.
	Moved func()
	// Bounds are those of memory and of the time of one Find; the zero value is DefaultBounds.
	Bounds Bounds
}

// Bounds of the memory of a Finder and of the time of one Find.
type Bounds struct {
	Looks   int // entries looked at in one Find
	Chunk   int // names read from the directory at a time
	Observe int // files observed until they are ready
	Events  int // names from events
	Notes   int // names with a reason why they were not taken
	Count   int // entries counted ahead of a pass in one Find
	Dirs    int // directories read for one Rescan; the next one goes on
	Watched int // directories below that events are asked for
}

// DefaultBounds are those for production.
var DefaultBounds = Bounds{Looks: 8192, Chunk: 1024, Observe: 4096, Events: 16384, Notes: 16384, Count: 16384, Dirs: 5000, Watched: 8000}

// Defaults returns the configuration with a value for whatever is left out.
func (c Config) Defaults() Config {
	if c.Ready == "" {
		c.Ready = Auto
	}
	if c.Settle <= 0 {
		c.Settle = time.Second
	}
	if c.Grace <= 0 {
		c.Grace = c.Settle
	}
	if c.SettleUnseen <= 0 {
		c.SettleUnseen = max(DefaultSettleUnseen, c.Settle)
	}
	if c.Bounds == (Bounds{}) {
		c.Bounds = DefaultBounds
	}
	return c
}
