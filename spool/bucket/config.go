package bucket

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Defaults for the zero values of Config.
const (
	DefaultUnit       = 5 * time.Second
	DefaultSuffix     = ".bucket"
	DefaultMaxPending = 64 << 20
)

const (
	minUnit = time.Millisecond
	maxUnit = 24 * time.Hour
	// numberBytes is the space that a file name reserves for its numbers: the day, the slot, and
	// the ~2, ~3 and so on that mark further files of a slot.
	numberBytes = 32
)

// Config configures a Maker. The zero value of a field selects its default. The configuration does
// not change after Open.
type Config struct {
	// Dir is the directory in which the files appear, usually an outbox. It must exist, and Open
	// creates .bucket in it. Dir is optional if Write is set. A Maker without Dir has no journal.
	Dir string
	// Unit is the length of a slice, from 1ms to 24h. Default: 5s. The last slice of a day is
	// shorter if a day is not a multiple of Unit.
	Unit time.Duration
	// Prefix and Suffix surround the numbers in a file name. An empty Suffix means ".bucket".
	// Together they may have at most 223 bytes, and the name must pass spool.CheckName.
	Prefix, Suffix string
	// Encode builds a file's content from the entries of a slice. There is at least one entry.
	// Encode must not modify or retain the entries. After an error it is called again later. The
	// default joins the entries with newlines, adds no final newline, and does not escape newlines
	// in entries. See also Lines.
	Encode func(entries [][]byte) ([]byte, error)
	// Write, if set, receives the content of each time slice, and the Maker publishes no file in
	// Dir. Calls are sequential, and each blocks the other slices and Close. After an error it is
	// called again later with the same name and content. A name can also recur with different
	// content; see Maker.
	Write func(name string, content []byte) error
	// Journal requires the journal, so that a missing Dir is an error. A Maker with a Dir keeps
	// the journal by default.
	Journal bool
	// NoJournal keeps the entries of unwritten slices only in memory, where a SIGKILL loses them.
	// Put then works on a full disk, and makes no system call.
	NoJournal bool
	// MaxPending limits the bytes of unwritten entries in memory, counting 32 extra bytes per
	// entry. Beyond the limit, Put returns ErrFull. Default: 64 MiB. Writing a slice needs
	// additional memory for its content.
	MaxPending int64
	// OnError, if not nil, is called with errors that will be retried and with damage that Open
	// finds. Calls are sequential and hold no locks. OnError may call Put but must not call Close.
	OnError func(error)

	open func(path string) (disk.Dir, error) // nil: disk.Open
}

// Validate reports all errors in the configuration, one per line. Zero is valid for a field that
// has a default.
func (c Config) Validate() error {
	var found []error
	problem := func(format string, args ...any) { found = append(found, fmt.Errorf(format, args...)) }
	if c.Unit != 0 && (c.Unit < minUnit || c.Unit > maxUnit) {
		problem("unit %s is out of range: must be from 1ms to 24h", c.Unit)
	}
	switch {
	case c.Dir != "":
	case c.Write == nil:
		problem("no directory: specify the directory for the files")
	case c.Journal:
		problem("no directory: specify the directory for the journal")
	}
	if c.Journal && c.NoJournal {
		problem("Journal contradicts NoJournal")
	}
	suffix := cmp.Or(c.Suffix, DefaultSuffix)
	if err := spool.CheckName(c.Prefix + "0"); err != nil {
		problem("prefix %q: %w", c.Prefix, err)
	}
	if err := spool.CheckName("0" + suffix); err != nil {
		problem("suffix %q: %w", c.Suffix, err)
	}
	if n, limit := len(c.Prefix)+len(suffix), spool.MaxNameBytes-numberBytes; n > limit {
		problem("prefix and suffix have %d bytes together; the limit is %d", n, limit)
	}
	if c.MaxPending < 0 {
		problem("max pending %d is negative", c.MaxPending)
	}
	return errors.Join(found...)
}

func (c Config) withDefaults() Config {
	c.Unit = cmp.Or(c.Unit, DefaultUnit)
	c.Suffix = cmp.Or(c.Suffix, DefaultSuffix)
	c.MaxPending = cmp.Or(c.MaxPending, DefaultMaxPending)
	c.Journal = c.Dir != "" && !c.NoJournal
	if c.Encode == nil {
		c.Encode = joinEntries
	}
	if c.OnError == nil {
		c.OnError = func(error) {}
	}
	if c.open == nil {
		c.open = disk.Open
	}
	return c
}

func joinEntries(entries [][]byte) ([]byte, error) { return bytes.Join(entries, []byte("\n")), nil }

// Lines is an Encode function that ends every entry with a newline, including the last. The
// resulting text files can be concatenated.
func Lines(entries [][]byte) ([]byte, error) {
	return joinEntries(append(slices.Clip(entries), nil))
}
