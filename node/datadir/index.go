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

// Index is a small file that has entries by the paths of directories, or by ids:
//
//	{"version":1,"collectors":{"/srv/in":{…}}}
//
// Safe for concurrent use.
type Index[E comparable] struct {
	file, key string

	mu      sync.Mutex
	entries map[string]E // replaced, never changed
}

// OpenIndex reads the index in a file, whose entries stand under key, or begins one.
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

// Get returns an entry, the zero value when there is none.
func (x *Index[E]) Get(name string) E { return x.All()[name] }

// All returns all entries. Nobody may change the map.
func (x *Index[E]) All() map[string]E {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.entries
}

// Put adds entries, or replaces those of the same names: all of them or none. They are
// durable when it returns nil.
func (x *Index[E]) Put(entries map[string]E) error {
	return x.Change(func(next map[string]E) { maps.Copy(next, entries) })
}

// Change puts what do makes of the entries in their place, with the same promise.
func (x *Index[E]) Change(do func(entries map[string]E)) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	next := map[string]E{}
	maps.Copy(next, x.entries)
	do(next)
	return x.replaceLocked(next)
}

// Replace puts other entries in the place of all that there are, with the same promise. Nobody
// may change the map afterwards.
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
