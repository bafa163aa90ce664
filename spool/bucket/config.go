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

// What the zero values of a Config stand for.
const (
	DefaultUnit       = 5 * time.Second
	DefaultSuffix     = ".bucket"
	DefaultMaxPending = 64 << 20
)

const (
	minUnit = time.Millisecond
	maxUnit = 24 * time.Hour
	// numberBytes is the room that a name keeps for day, slot and ~n.
	numberBytes = 32
)

// Config says what a Maker gathers and where it goes. The zero value of a field
// is its default. It does not change after Open.
type Config struct {
	// Dir is the directory that the files appear in, mostly an outbox. It must
	// exist; .bucket is made in it. Needed unless Write is set, and with Journal.
	Dir string
	// Unit is the length of a slice, 1ms to 24h. Default: 5s. The last slice of a
	// day is shorter when the day is no multiple of it.
	Unit time.Duration
	// Prefix and Suffix stand around the numbers in a file's name. A suffix of ""
	// is ".bucket". Together at most 223 bytes, and what spool.CheckName takes.
	Prefix, Suffix string
	// Encode makes a file's content from the entries of a slice, of which there is
	// at least one. It must neither change nor keep them. After an error it is
	// called again later. Default: the entries with a newline between them and
	// none at the end; entries that have newlines are the caller's business. With
	// Lines each ends with a newline, so that files can be put together.
	Encode func(entries [][]byte) ([]byte, error)
	// Write takes a slice's content instead of a file in Dir. It is called by one
	// goroutine at a time and holds up all other slices and Close while it runs.
	// After an error it is called again later with the same name and content. The
	// same name can come again with other content, see Maker.
	Write func(name string, content []byte) error
	// Journal makes entries survive a SIGKILL of the process: Put hands each to
	// the kernel before it returns, and the next Open with the same Dir and Prefix
	// takes up what was not written. Entries are not synced one by one, so a power
	// cut or a crash of the kernel loses those of slices that were not written.
	// With Write it means at least once: a kill right after Write returned makes
	// the next Open write the slice again.
	Journal bool
	// MaxPending is how many bytes may wait in memory until they are written,
	// each entry with 32 bytes more. Put returns ErrFull beyond. Default: 64 MiB.
	// Writing a slice takes the memory of its content again.
	MaxPending int64
	// OnError is told what went wrong and will be tried again, and about damage
	// that Open finds. It is called by one goroutine at a time, without locks; it
	// may call Put but must not call Close. nil: nobody is told.
	OnError func(error)

	open func(path string) (disk.Dir, error) // nil: disk.Open
}

// Validate reports all mistakes at once, each on a line. Fields that are zero
// and have a default are none.
func (c Config) Validate() error {
	var found []error
	mistake := func(format string, args ...any) { found = append(found, fmt.Errorf(format, args...)) }
	if c.Unit != 0 && (c.Unit < minUnit || c.Unit > maxUnit) {
		mistake("unit %s: want 1ms to 24h", c.Unit)
	}
	switch {
	case c.Dir != "":
	case c.Write == nil:
		mistake("no directory: say where the files go")
	case c.Journal:
		mistake("no directory: say where the journal is kept")
	}
	suffix := cmp.Or(c.Suffix, DefaultSuffix)
	if err := spool.CheckName(c.Prefix + "0"); err != nil {
		mistake("prefix %q: %w", c.Prefix, err)
	}
	if err := spool.CheckName("0" + suffix); err != nil {
		mistake("suffix %q: %w", c.Suffix, err)
	}
	if n, room := len(c.Prefix)+len(suffix), spool.MaxNameBytes-numberBytes; n > room {
		mistake("prefix and suffix have %d bytes together, more than %d", n, room)
	}
	if c.MaxPending < 0 {
		mistake("max pending %d is negative", c.MaxPending)
	}
	return errors.Join(found...)
}

func (c Config) withDefaults() Config {
	c.Unit = cmp.Or(c.Unit, DefaultUnit)
	c.Suffix = cmp.Or(c.Suffix, DefaultSuffix)
	c.MaxPending = cmp.Or(c.MaxPending, DefaultMaxPending)
	if c.Encode == nil {
		c.Encode = joined
	}
	if c.OnError == nil {
		c.OnError = func(error) {}
	}
	if c.open == nil {
		c.open = disk.Open
	}
	return c
}

func joined(entries [][]byte) ([]byte, error) { return bytes.Join(entries, []byte("\n")), nil }

// Lines is an Encode that ends every entry with a newline, also the last: the
// files are texts then, and can be put together in one.
func Lines(entries [][]byte) ([]byte, error) {
	return joined(append(slices.Clip(entries), nil))
}
