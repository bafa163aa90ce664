package disk

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

const (
	// maxShortBytes is the longest directory entry that common file systems accept.
	maxShortBytes = 255
	// maxLongBytes bounds the size of a name record that is read.
	maxLongBytes = 8 << 10

	longPrefix   = "long~"
	recordPrefix = "." + longPrefix
	hashBytes    = 32  // hexadecimal digits of the name's SHA-256
	headBytes    = 100 // leading bytes of the name that the entry keeps, for ls
)

// WithLongNames returns a view of d, and of the directories below it, in which a name
// may be longer than the file system allows. Closing the view closes d.
//
// A name of up to 255 bytes is stored unchanged and costs nothing extra. A longer name
// is stored as two entries:
//
//	long~<hash>~<first 100 bytes of the name>    the file
//	.long~<hash>                                 the name record: the full name
//
// The record is durable before the file gets its entry, and it is removed only after
// the removal of that entry is durable. A crash can therefore leave a record without a
// file, but not a file without its name. List hides records, and the next Sync removes
// the orphans that List found. If a record is missing or damaged, List returns the
// stored entry name.
//
// The source of a rename or link into the view must be such a view or a [Tree].
// Only one view of a directory may change it.
func WithLongNames(d Dir) Dir { return &longDir{Dir: d} }

type longDir struct {
	Dir

	// naming is held from the creation of a record until its file exists, and while
	// records are removed. It is taken before mu.
	naming sync.Mutex

	mu       sync.Mutex
	removals int // guarded by mu: counts calls of release
	// released holds the hashes of the records that the next Sync may remove, each with the value
	// of d.removals at its latest release. It is guarded by mu.
	released map[string]int
}

// Unwrap returns the directory below the view.
func (d *longDir) Unwrap() Dir { return d.Dir }

func (d *longDir) Open(name string) (File, error)       { return d.Dir.Open(storedName(name)) }
func (d *longDir) Append(name string) (File, error)     { return d.Dir.Append(storedName(name)) }
func (d *longDir) Stat(name string) (Stat, error)       { return d.Dir.Stat(storedName(name)) }
func (d *longDir) Readlink(name string) (string, error) { return d.Dir.Readlink(storedName(name)) }

func (d *longDir) SetLinkTime(name string, mtime time.Time) error {
	return d.Dir.SetLinkTime(storedName(name), mtime)
}

func (d *longDir) Create(name string, mode fs.FileMode) (f File, err error) {
	err = d.add(name, func(stored string) (err error) { f, err = d.Dir.Create(stored, mode); return err })
	return f, err
}

func (d *longDir) Symlink(target, name string) error {
	return d.add(name, func(stored string) error { return d.Dir.Symlink(target, stored) })
}

func (d *longDir) Rename(name string, to Dir, newName string) error {
	defer d.releaseName(name)
	return createIn(to, newName, func(to Dir, stored string) error { return d.Dir.Rename(storedName(name), to, stored) })
}

func (d *longDir) RenameNew(name string, to Dir, newName string) error {
	defer d.releaseName(name)
	return createIn(to, newName, func(to Dir, stored string) error { return d.Dir.RenameNew(storedName(name), to, stored) })
}

func (d *longDir) Link(name string, to Dir, newName string) error {
	return createIn(to, newName, func(to Dir, stored string) error { return d.Dir.Link(storedName(name), to, stored) })
}

func (d *longDir) Remove(name string) error {
	defer d.releaseName(name)
	return d.Dir.Remove(storedName(name))
}

func (d *longDir) Sub(name string, create bool) (Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return WithLongNames(sub), nil
}

func (d *longDir) List() (Lister, error) {
	l, err := d.Dir.List()
	if err != nil {
		return nil, err
	}
	return longLister{l, d}, nil
}

// Sync makes the entries durable. Then it removes the records of the files that were
// removed before the call.
func (d *longDir) Sync() error {
	d.mu.Lock()
	released := maps.Clone(d.released)
	d.mu.Unlock()
	if err := d.Dir.Sync(); err != nil || len(released) == 0 {
		return err
	}
	d.naming.Lock()
	defer d.naming.Unlock()
	for hash, removal := range released {
		d.dropRecord(hash, removal)
	}
	return nil
}

// createIn adds an entry to the directory "to" by calling create. If that directory is or wraps a
// view with long names, create gets the underlying directory and the stored form of the name.
// Otherwise it gets both arguments unchanged.
func createIn(to Dir, name string, create func(to Dir, stored string) error) error {
	for at := to; ; {
		switch d := at.(type) {
		case *longDir:
			return d.add(name, func(stored string) error { return create(d.Dir, stored) })
		case interface{ Unwrap() Dir }:
			at = d.Unwrap()
		default:
			return create(to, name)
		}
	}
}

// add writes the record of a name, if it needs one, and calls create with the stored name.
func (d *longDir) add(name string, create func(stored string) error) error {
	if len(name) <= maxShortBytes {
		return create(name)
	}
	d.naming.Lock()
	defer d.naming.Unlock()
	hash := hashName(name)
	d.mu.Lock()
	delete(d.released, hash)
	d.mu.Unlock()
	if err := ReplaceFile(d.Dir, recordPrefix+hash, []byte(name), 0o640); err != nil {
		d.release(hash)
		return err
	}
	if err := create(storedName(name)); err != nil {
		d.release(hash)
		return err
	}
	return nil
}

func (d *longDir) releaseName(name string) {
	if len(name) > maxShortBytes {
		d.release(hashName(name))
	}
}

// release schedules a record for removal by the next Sync, which keeps it if its file exists.
func (d *longDir) release(hash string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.released == nil {
		d.released = map[string]int{}
	}
	d.removals++
	d.released[hash] = d.removals
}

// dropRecord removes a record whose file is gone, unless the name has been used or released again.
// removal is the value that d.released held for the hash when Sync began. The caller holds
// d.naming. Errors are ignored: a leftover record is harmless, and a later List finds it again.
func (d *longDir) dropRecord(hash string, removal int) {
	orphan := d.isOrphan(hash)
	d.mu.Lock()
	current := d.released[hash] == removal
	if current {
		delete(d.released, hash)
	}
	d.mu.Unlock()
	if current && orphan {
		_ = RemoveIfExists(d.Dir, recordPrefix+hash)
		_ = RemoveIfExists(d.Dir, NewPrefix+recordPrefix+hash)
	}
}

// isOrphan reports whether a record is known to have no file.
func (d *longDir) isOrphan(hash string) bool {
	name, err := d.readRecord(hash)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	_, err = d.Stat(name)
	return errors.Is(err, fs.ErrNotExist)
}

var errNameRecord = errors.New("name record does not match its hash")

func (d *longDir) readRecord(hash string) (string, error) {
	text, err := ReadSmall(d.Dir, recordPrefix+hash, maxLongBytes)
	name := string(text)
	if err != nil {
		return name, err
	}
	if hashName(name) != hash {
		return name, errNameRecord
	}
	return name, nil
}

// longLister returns full names and hides name records.
type longLister struct {
	Lister
	dir *longDir
}

func (l longLister) Next(n int) ([]Entry, error) {
	for {
		stored, err := l.Lister.Next(n)
		entries := stored[:0]
		for _, e := range stored {
			name, visible, err := l.dir.listedName(e.Name)
			if err != nil {
				return nil, err
			}
			if visible {
				entries = append(entries, Entry{Name: name, Type: e.Type})
			}
		}
		if len(entries) > 0 || err != nil {
			return entries, err
		}
	}
}

// listedName returns the name under which List reports an entry, and whether List reports it.
func (d *longDir) listedName(stored string) (name string, visible bool, err error) {
	if hash, ok := strings.CutPrefix(strings.TrimPrefix(stored, NewPrefix), recordPrefix); ok && len(hash) == hashBytes {
		if d.isOrphan(hash) {
			d.release(hash)
		}
		return "", false, nil
	}
	rest, ok := strings.CutPrefix(stored, longPrefix)
	if !ok || len(rest) < hashBytes {
		return stored, true, nil
	}
	name, err = d.readRecord(rest[:hashBytes])
	switch {
	case err == nil && storedName(name) == stored:
		return name, true, nil
	case err == nil, errors.Is(err, errNameRecord):
		return stored, true, nil
	case errors.Is(err, fs.ErrNotExist):
		_, err = d.Dir.Stat(stored) // the file may have been removed since it was listed
		return stored, !errors.Is(err, fs.ErrNotExist), nil
	}
	return "", false, err
}

// storedName returns the directory entry that holds the file of a name.
func storedName(name string) string {
	if len(name) <= maxShortBytes {
		return name
	}
	end := headBytes
	for end > 0 && !utf8.RuneStart(name[end]) {
		end--
	}
	return longPrefix + hashName(name) + "~" + name[:end]
}

func hashName(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:hashBytes/2])
}

// StoredName returns the directory entry under which a view from [WithLongNames] stores a name.
func StoredName(name string) string { return storedName(name) }

// IsUnresolvedLongName reports whether a listed name may be a stored entry whose name record could not be read.
func IsUnresolvedLongName(name string) bool { return strings.HasPrefix(name, longPrefix) }
