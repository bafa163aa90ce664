package network

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/node/datadir"
)

// maxNodeNames bounds a nameBook. It exceeds the number of sites that a member lists.
const maxNodeNames = 32_768

// nameBook keeps the name of each node that this node has known, because the history refers to a node by its id
// long after the node has left. A nil book keeps nothing. Safe for concurrent use; only flush waits for the disk.
type nameBook struct {
	index   *datadir.Index[nodeName]
	unsaved chan struct{} // capacity 1: a name is new or has changed

	mu      sync.Mutex
	byID    map[string]nodeName
	isDirty bool // the file lacks a name
}

type nodeName struct {
	Name   string `json:"name"`
	SeenMS int64  `json:"seen_ms"` // when the node was last listed; a full book forgets the oldest names
}

// UnmarshalJSON also accepts a bare name.
func (n *nodeName) UnmarshalJSON(raw []byte) error {
	if json.Unmarshal(raw, &n.Name) == nil {
		return nil
	}
	type fields nodeName
	return json.Unmarshal(raw, (*fields)(n))
}

func openNameBook(dir string, backlog *datadir.Backlog, log *slog.Logger) (*nameBook, error) {
	index, err := openNames[nodeName](filepath.Join(dir, datadir.NodeNamesFile), "nodes", backlog, log)
	if err != nil {
		return nil, err
	}
	b := &nameBook{index: index, unsaved: make(chan struct{}, 1), byID: map[string]nodeName{}}
	maps.Copy(b.byID, index.All())
	return b, nil
}

// add records names by node id.
func (b *nameBook) add(names map[string]string) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now().UnixMilli()
	for id, name := range names {
		if id == "" || name == "" || name == id { // a node without a name is listed under its id
			continue
		}
		if b.byID[id].Name != name {
			b.isDirty = true
			select {
			case b.unsaved <- struct{}{}:
			default:
			}
		}
		b.byID[id] = nodeName{Name: name, SeenMS: now}
	}
	if excess := len(b.byID) - maxNodeNames; excess > 0 {
		oldestFirst := slices.SortedFunc(maps.Keys(b.byID), func(x, y string) int { return cmp.Compare(b.byID[x].SeenMS, b.byID[y].SeenMS) })
		for _, id := range oldestFirst[:excess] {
			delete(b.byID, id)
		}
	}
}

// get returns the name of a node, or "".
func (b *nameBook) get(id string) string {
	if b == nil {
		return ""
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.byID[id].Name
}

// all returns the names by node id. The caller owns the map.
func (b *nameBook) all() map[string]string {
	if b == nil {
		return map[string]string{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	names := make(map[string]string, len(b.byID))
	for id, n := range b.byID {
		names[id] = n.Name
	}
	return names
}

// saveLoop saves the book after each new name until stop is closed.
func (b *nameBook) saveLoop(stop <-chan struct{}, log *slog.Logger) {
	for {
		select {
		case <-b.unsaved:
			b.flush(log)
		case <-stop:
			return
		}
	}
}

// flush saves the book if it has changed, or if the last attempt has failed. Calls must not overlap.
func (b *nameBook) flush(log *slog.Logger) {
	if b == nil {
		return
	}
	b.mu.Lock()
	names, isDirty := maps.Clone(b.byID), b.isDirty
	b.isDirty = false
	b.mu.Unlock()
	if !isDirty {
		return
	}
	if err := b.index.Replace(names); err != nil {
		log.Warn("cannot save the names of nodes; after a restart, messages may show their ids", "err", err)
		b.mu.Lock()
		defer b.mu.Unlock()
		b.isDirty = true
	}
}
