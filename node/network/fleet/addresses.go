package fleet

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// Addresses holds the setting site_addresses of all members. A member that has never set it has no record. It also
// holds the servers that the latest invitations for workers name. Safe for concurrent use.
type Addresses struct {
	self, path string
	log        *slog.Logger

	mu      sync.Mutex
	own     []string
	records map[string]httpapi.AddressRecord // by node id, or by invitationPrefix and token id
	changed chan struct{}                    // closed and replaced at each change
}

// addressFile is the content of addresses.json.
type addressFile struct {
	Version int                     `json:"version"`
	Members []httpapi.AddressRecord `json:"members"`
}

const addressFileVersion = 1

const (
	// invitationPrefix marks the record of an invitation. An older member stores and shares it like that of an unknown node.
	invitationPrefix = "invitation:"
	// maxInvitationRecords limits those records. The oldest one is dropped, and its invitation then causes no warning.
	maxInvitationRecords = 256
)

// OpenAddresses returns the records in the file at path. self is the member's node id, and own has its URLs.
func OpenAddresses(path, self string, own []string, log *slog.Logger) *Addresses {
	a := &Addresses{self: self, path: path, log: log, own: own, records: map[string]httpapi.AddressRecord{}, changed: make(chan struct{})}
	saved, err := readAddresses(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the saved site_addresses; waiting for the other members", "path", path, "err", err)
	}
	a.merge(saved)
	return a
}

// readAddresses returns the records in the file at path.
func readAddresses(path string) ([]httpapi.AddressRecord, error) {
	var saved addressFile
	if err := datadir.ReadJSON(path, addressFileVersion, &saved); err != nil {
		return nil, err
	}
	return saved.Members, nil
}

// writeAddresses replaces the records in a file.
func writeAddresses(file *datadir.File, records []httpapi.AddressRecord) error {
	raw, err := json.Marshal(addressFile{Version: addressFileVersion, Members: records})
	if err != nil {
		return err
	}
	return file.Write(raw)
}

// SetOwn replaces this member's URLs.
func (a *Addresses) SetOwn(urls []string) {
	a.mu.Lock()
	a.own = urls
	a.mu.Unlock()
	a.merge(nil)
}

// Of returns the URLs that a member has configured, or nil. The caller must not modify them.
func (a *Addresses) Of(node string) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.records[node].URLs
}

// SetInvited records the servers of an invitation for workers.
func (a *Addresses) SetInvited(token string, urls []string) {
	a.merge([]httpapi.AddressRecord{{NodeID: invitationPrefix + token, URLs: urls, At: time.Now().UTC()}})
}

// Invited returns the servers of an invitation for workers, or nil if they are unknown. The caller must not modify them.
func (a *Addresses) Invited(token string) []string { return a.Of(invitationPrefix + token) }

// merge keeps the later record of each member. It supersedes a wrong record of this member, so a clock that was set back
// or a lost file does not matter.
func (a *Addresses) merge(records []httpapi.AddressRecord) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var merged []string
	for _, r := range records {
		if r.At.After(a.records[r.NodeID].At) {
			a.records[r.NodeID] = r
			merged = append(merged, r.NodeID)
		}
	}
	a.dropOldInvitationsLocked()
	changed := slices.ContainsFunc(merged, func(id string) bool { return !a.records[id].At.IsZero() })
	if old := a.records[a.self]; !slices.Equal(old.URLs, a.own) {
		a.records[a.self] = httpapi.AddressRecord{NodeID: a.self, URLs: a.own, At: laterThan(time.Now().UTC(), old.At)}
		changed = true
	}
	if changed {
		close(a.changed)
		a.changed = make(chan struct{})
	}
}

func (a *Addresses) dropOldInvitationsLocked() {
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(a.records)), func(id string) bool { return !strings.HasPrefix(id, invitationPrefix) })
	slices.SortStableFunc(ids, func(x, y string) int { return a.records[x].At.Compare(a.records[y].At) })
	for _, id := range ids[:max(0, len(ids)-maxInvitationRecords)] {
		delete(a.records, id)
	}
}

// all returns the records, and a channel that is closed at their next change.
func (a *Addresses) all() ([]httpapi.AddressRecord, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(maps.Values(a.records), func(x, y httpapi.AddressRecord) int {
		return cmp.Compare(x.NodeID, y.NodeID)
	}), a.changed
}

// copyLoop passes all records to write, and again after each change or failure, until ctx ends.
func (a *Addresses) copyLoop(ctx context.Context, write func([]httpapi.AddressRecord) error) {
	var backoff retry.Backoff
	for ctx.Err() == nil {
		records, changed := a.all()
		if len(records) > 0 && write(records) != nil {
			await.Sleep(ctx, backoff.Next(retry.Control))
			continue
		}
		backoff.Reset()
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

// saveLoop keeps the file current until ctx ends.
func (a *Addresses) saveLoop(ctx context.Context) {
	file := datadir.NewFile(a.path)
	failing := false
	a.copyLoop(ctx, func(records []httpapi.AddressRecord) error {
		err := writeAddresses(file, records)
		if err != nil && !failing {
			a.log.Warn("cannot save site_addresses; after a restart, this node would get them from the other members", "path", a.path, "err", err)
		}
		failing = err != nil
		return err
	})
}
