package each

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// order is the part of a Config that defines the ordering keys.
type order struct {
	pattern  string // Config.Key
	bySender bool
}

func (c Config) order() order { return order{c.Key, c.BySender} }

// keyRule derives the ordering keys of files. The zero value gives all files one key.
type keyRule struct {
	pattern  *regexp.Regexp // may be nil
	bySender bool
}

func (o order) compile() (k keyRule, err error) {
	k.bySender = o.bySender
	if o.pattern != "" {
		k.pattern, err = regexp.Compile(o.pattern)
	}
	return k, err
}

// parse returns the number and the ordering key of a file whose sender is known. ok is false if the
// name has no number.
func (k keyRule) parse(name, sender string) (f numberedFile, ok bool) {
	f, ok = parseNumbered(name, k.pattern)
	switch {
	case !k.bySender:
	case k.pattern == nil:
		f.key = sender
		f.sender = sender
	default:
		f.key = sender + "/" + f.key
		f.sender = sender
	}
	return f, ok
}

// read is like parse for a file that is stored as an entry of dir. It opens the file only if the key
// depends on the sender. ok is also false if that file no longer exists. A file that cannot be read is
// an error, because a wrong key would let later files overtake it.
func (k keyRule) read(dir disk.Dir, entry, name string) (f numberedFile, ok bool, err error) {
	var tag string
	if isNumbered(name) && k.bySender {
		tag, err = readTagOrPlaceholder(dir, entry)
		if errors.Is(err, fs.ErrNotExist) {
			return f, false, nil
		}
		if err != nil {
			return f, false, fmt.Errorf("read the sender of %s: %w", name, err)
		}
	}
	f, ok = k.parse(name, spool.SenderOf(tag))
	return f, ok, nil
}

func isNumbered(name string) bool {
	_, _, ok := spool.SplitNumberedName(name)
	return ok
}
