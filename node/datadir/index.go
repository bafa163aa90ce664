package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"sync"
)

// Index is a small JSON file that maps directory paths or ids to entries:
//
//	{"version":1,"collectors":{"/srv/in":{…}}}
//
// An Index is safe for concurrent use.
type Index[E comparable] struct {
	file, key string

	mu      sync.Mutex
	entries map[string]E // copy-on-write
}

// OpenIndex reads an index whose entries are in the JSON field named by key. A missing file results
// in an empty index.
func OpenIndex[E comparable](file, key string) (*Index[E], error) {
	x := &Index[E]{file: file, key: key, entries: map[string]E{}}
	raw, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return x, nil
	}
	var doc map[string]json.RawMessage
	if err == nil {
		err = json.Unmarshal(raw, &doc)
	}
	if err == nil && string(doc["version"]) != "1" {
		err = fmt.Errorf("version %q is unknown", doc["version"])
	}
	if entries := doc[key]; err == nil && entries != nil {
		err = json.Unmarshal(entries, &x.entries)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return x, nil
}

// File returns the path of the index file.
func (x *Index[E]) File() string { return x.file }

// Get returns the named entry, or the zero value if there is none.
func (x *Index[E]) Get(name string) E { return x.All()[name] }

// All returns all entries. The caller must not modify the map.
func (x *Index[E]) All() map[string]E {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.entries
}

// Put atomically adds or replaces entries. They are durable if it returns nil.
func (x *Index[E]) Put(entries map[string]E) error {
	return x.Change(func(next map[string]E) { maps.Copy(next, entries) })
}

// Change calls do with a copy of the entries and stores the result, as atomically and durably as
// Put.
func (x *Index[E]) Change(do func(entries map[string]E)) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	next := map[string]E{}
	maps.Copy(next, x.entries)
	do(next)
	return x.replaceLocked(next)
}

// Replace replaces all entries, as atomically and durably as Put. The caller must not modify the
// map afterwards.
func (x *Index[E]) Replace(entries map[string]E) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.replaceLocked(entries)
}

func (x *Index[E]) replaceLocked(entries map[string]E) error {
	if maps.Equal(entries, x.entries) {
		return nil
	}
	raw, err := json.MarshalIndent(entries, "  ", "  ")
	if err != nil {
		return err
	}
	if err := WriteFile(x.file, fmt.Appendf(nil, "{\n  \"version\": 1,\n  %q: %s\n}\n", x.key, raw)); err != nil {
		return err
	}
	x.entries = entries
	return nil
}
