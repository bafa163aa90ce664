package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"sync"
	"sync/atomic"
)

// Index is a small JSON file that maps directory paths or ids to entries:
//
//	{"version":1,"collectors":{"/srv/in":{…}}}
//
// An Index is safe for concurrent use. Readers do not wait for the disk.
type Index[E comparable] struct {
	file    *File
	key     string
	backlog *Backlog // nil unless a change may be saved later

	changing sync.Mutex                   // held during a write
	entries  atomic.Pointer[map[string]E] // copy-on-write
}

// OpenIndex reads an index whose entries are in the JSON field named by key. A missing file results
// in an empty index.
func OpenIndex[E comparable](file, key string) (*Index[E], error) {
	return OpenDeferredIndex[E](file, key, nil)
}

// OpenDeferredIndex is like OpenIndex, but a change also succeeds if the disk is full or hangs. The
// file then joins the backlog, and the change is not durable yet.
func OpenDeferredIndex[E comparable](file, key string, backlog *Backlog) (*Index[E], error) {
	x := &Index[E]{file: NewFile(file), key: key, backlog: backlog}
	stored := map[string]E{}
	x.entries.Store(&stored)
	raw, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return x, nil
	}
	if err != nil {
		return nil, err // it names the file
	}
	if err := decodeIndex(raw, key, &stored); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return x, nil
}

// decodeIndex checks the version of an index file, and decodes its field key into entries.
func decodeIndex[E any](raw []byte, key string, entries *map[string]E) error {
	var doc map[string]json.RawMessage
	if err := json.Unmarshal(raw, &doc); err != nil {
		return err
	}
	if string(doc["version"]) != "1" {
		return fmt.Errorf("version %q is unknown", doc["version"])
	}
	if doc[key] == nil {
		return nil
	}
	return json.Unmarshal(doc[key], entries)
}

// File returns the path of the index file.
func (x *Index[E]) File() string { return x.file.path }

// Get returns the named entry, or the zero value if there is none.
func (x *Index[E]) Get(name string) E { return x.All()[name] }

// All returns all entries. The caller must not modify the map.
func (x *Index[E]) All() map[string]E { return *x.entries.Load() }

// Put atomically adds or replaces entries. They are durable if it returns nil.
func (x *Index[E]) Put(entries map[string]E) error {
	return x.Change(func(next map[string]E) { maps.Copy(next, entries) })
}

// Change calls do with a copy of the entries and stores the result, as atomically and durably as
// Put.
func (x *Index[E]) Change(do func(entries map[string]E)) error {
	x.changing.Lock()
	defer x.changing.Unlock()
	next := map[string]E{}
	maps.Copy(next, x.All())
	do(next)
	return x.replaceLocked(next)
}

// Replace replaces all entries, as atomically and durably as Put. The caller must not modify the
// map afterwards.
func (x *Index[E]) Replace(entries map[string]E) error {
	x.changing.Lock()
	defer x.changing.Unlock()
	return x.replaceLocked(entries)
}

func (x *Index[E]) replaceLocked(entries map[string]E) error {
	previous := x.All()
	if maps.Equal(entries, previous) {
		return nil
	}
	err := x.write(entries)
	if err == nil {
		x.entries.Store(&entries)
	} else if errors.Is(err, ErrStalled) {
		_ = x.write(previous) // undoes the hung write when the disk responds
	}
	return err
}

func (x *Index[E]) write(entries map[string]E) error {
	raw, err := json.MarshalIndent(entries, "  ", "  ")
	if err != nil {
		return err
	}
	raw = fmt.Appendf(nil, "{\n  \"version\": 1,\n  %q: %s\n}\n", x.key, raw)
	if x.backlog != nil {
		return x.backlog.Write(x.file, raw)
	}
	return x.file.Write(raw)
}
