package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Conflict is what happens when the name of an item is taken in the inbox.
type Conflict string

// The conflict policies.
const (
	// ConflictSuffix publishes a.json as a~2.json. The default.
	ConflictSuffix Conflict = "suffix"
	// ConflictReject refuses the item with ErrNameTaken.
	ConflictReject Conflict = "reject"
	// ConflictReplace replaces the file that has the name, but no directory, and no newer
	// file from the same outbox: then the item is refused with ErrNewer.
	ConflictReplace Conflict = "replace"
)

// Config says where an inbox is and how files are published in it.
type Config struct {
	// Dir is the inbox. It must exist; <Dir>/.relay is made below it and must
	// be on the same file system.
	Dir string
	// OnConflict is ConflictSuffix when empty.
	OnConflict Conflict
	// Subdirectories also takes files whose names are paths, by the rule of spool.CheckPath, and
	// makes their directories.
	Subdirectories bool
	// FileMode is the mode of published files, whatever the umask; 0 means 0o640.
	FileMode fs.FileMode
	// Group is the name or number of the group of published files; "" leaves
	// the one the system gives.
	Group string
	// MaxFileBytes is the largest accepted file; 0 means no limit.
	MaxFileBytes int64
	// ReserveBytes is the room left free on the file system. 0 means 1 % of
	// it, at most 256 MiB; negative means none, and that no row is written ahead.
	ReserveBytes int64
	// Published is told of files that are in the inbox for good, and owns what it is told. The next ones
	// wait until it returns. After a crash it may be told of some again. Nil is for nobody.
	Published func([]Publication)
	// Monitor observes the disk operations of the inbox. It may be nil.
	Monitor *disk.Monitor
	// Logger is nil for no logging.
	Logger *slog.Logger

	seams seams
}

// Publication is a file that was published.
type Publication struct {
	spool.Receipt
	At   time.Time // when it became visible, or was about to
	Hops string    // the ids of the nodes that it has come through; "" when that is not known
	// PossibleDuplicate reports that another collector may have published the file too.
	PossibleDuplicate bool
}

// seams are what tests put in the place of the outside world, and sizes that are too
// large for them.
type seams struct {
	openDir    func(path string) (disk.Dir, error) // nil: disk.Open
	commit     func(write func() error) error      // around every ledger transaction; nil: write()
	now        func() time.Time                    // nil: time.Now
	retryAfter time.Duration                       // between attempts to come back; 0: 1 s
	idleAfter  time.Duration                       // after its last group the inbox is idle; 0: idleAfter
	together   int                                 // files that share a sync of all at least; 0: togetherFrom
	resumeFrom int64                               // bytes from which a part of a cut upload is kept; 0: 1 MiB
	directFrom int64                               // bytes from which a file is written directly; 0: directFrom
}

// withDefaults fills in what was left out.
func (c Config) withDefaults() Config {
	if c.OnConflict == "" {
		c.OnConflict = ConflictSuffix
	}
	if c.FileMode == 0 {
		c.FileMode = 0o640
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Monitor == nil {
		c.Monitor = new(disk.Monitor)
	}
	if c.Published == nil {
		c.Published = func([]Publication) {}
	}
	if c.seams.openDir == nil {
		c.seams.openDir = disk.Open
	}
	if c.seams.commit == nil {
		c.seams.commit = func(write func() error) error { return write() }
	}
	if c.seams.now == nil {
		c.seams.now = time.Now
	}
	if c.seams.retryAfter == 0 {
		c.seams.retryAfter = time.Second
	}
	if c.seams.idleAfter == 0 {
		c.seams.idleAfter = idleAfter
	}
	if c.seams.together == 0 {
		c.seams.together = togetherFrom
	}
	if c.seams.resumeFrom == 0 {
		c.seams.resumeFrom = 1 << 20
	}
	if c.seams.directFrom == 0 {
		c.seams.directFrom = directFrom
	}
	return c
}

// validate reports the first thing that is wrong.
func (c Config) validate() error {
	if c.Dir == "" {
		return errors.New("inbox: no directory")
	}
	switch c.OnConflict {
	case ConflictSuffix, ConflictReject, ConflictReplace:
		return nil
	}
	return fmt.Errorf("inbox %s: unknown conflict policy %q", c.Dir, c.OnConflict)
}
