package naming

import (
	"encoding/json"
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// maxNodeNames bounds the recorded names. It exceeds the number of sites that a member lists.
const maxNodeNames = 32_768

// nodeNames keeps the name of each node that this node has known, because the history refers to a node by its id
// long after the node has left. A nil pointer keeps nothing. Safe for concurrent use; only flush waits for the disk.
type nodeNames struct {
	index   *datadir.Index[nodeName]
	unsaved chan struct{} // capacity 1: a name is new or has changed

	mu      sync.Mutex
	byID    map[string]nodeName
	isDirty bool // the file lacks a name
}

type nodeName struct {
	Name   string `json:"name"`
	SeenMS int64  `json:"seen_ms"` // when the node was last listed; the oldest names are forgotten first
}

// UnmarshalJSON also accepts a bare name.
func (n *nodeName) UnmarshalJSON(raw []byte) error {
	if json.Unmarshal(raw, &n.Name) == nil {
		return nil
	}
	type fields nodeName
	return json.Unmarshal(raw, (*fields)(n))
}

func openNodeNames(dir string, backlog *datadir.Backlog, log *slog.Logger) (*nodeNames, error) {
	index, err := openNames[nodeName](filepath.Join(dir, datadir.NodeNamesFile), "nodes", backlog, log)
	if err != nil {
		return nil, err
	}
	ns := &nodeNames{index: index, unsaved: make(chan struct{}, 1), byID: map[string]nodeName{}}
	maps.Copy(ns.byID, index.All())
	return ns, nil
}

// add records names by node id.
func (ns *nodeNames) add(names map[string]string) {
	if ns == nil {
		return
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	now := time.Now().UnixMilli()
	for id, name := range names {
		if id == "" || name == "" || name == id { // a node without a name is listed under its id
			continue
		}
		if ns.byID[id].Name != name {
			ns.isDirty = true
			await.Signal(ns.unsaved)
		}
		ns.byID[id] = nodeName{Name: name, SeenMS: now}
	}
	evict(ns.byID, maxNodeNames, func(id string, n nodeName) age { return age{isWorkerName(n.Name, id), n.SeenMS} })
}

// get returns the name of a node, or "".
func (ns *nodeNames) get(id string) string {
	if ns == nil {
		return ""
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return ns.byID[id].Name
}

// all returns the names by node id. The caller owns the map.
func (ns *nodeNames) all() map[string]string {
	if ns == nil {
		return map[string]string{}
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	names := make(map[string]string, len(ns.byID))
	for id, n := range ns.byID {
		names[id] = n.Name
	}
	return names
}

// saveLoop saves the names after each new name until stop is closed.
func (ns *nodeNames) saveLoop(stop <-chan struct{}, log *slog.Logger) {
	for {
		select {
		case <-ns.unsaved:
			ns.flush(log)
		case <-stop:
			return
		}
	}
}

// flush saves the names if they have changed, or if the last attempt has failed. Calls must not overlap.
func (ns *nodeNames) flush(log *slog.Logger) {
	if ns == nil {
		return
	}
	ns.mu.Lock()
	names := maps.Clone(ns.byID)
	isDirty := ns.isDirty
	ns.isDirty = false
	ns.mu.Unlock()
	if !isDirty {
		return
	}
	if err := ns.index.Replace(names); err != nil {
		log.Warn("cannot save the names of nodes; after a restart, messages may show their ids", "err", err)
		ns.mu.Lock()
		defer ns.mu.Unlock()
		ns.isDirty = true
	}
}
