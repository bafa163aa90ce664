package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	fileVersion = 1
	// saveInterval is how long contacts and reports may stay unsaved. The other members have them too.
	saveInterval = 5 * time.Minute
	// savePause is the shortest time between two saves, for new and removed sites.
	savePause = 2 * time.Second
)

// file is the content of sites.json.
type file struct {
	Version   int                  `json:"version"`
	NetworkID string               `json:"network_id"`
	Sites     []httpapi.SiteRecord `json:"sites"`
	Bindings  map[string]binding   `json:"bindings"` // by node id
	// Awaited has the node ids of the sites that an earlier restart of this member has cut off.
	Awaited []string `json:"awaited,omitempty"`
}

// Load merges the records in the file at path. It ignores a missing file, and a file that was written in
// another network. After an error the book is unchanged.
func (b *Book) Load(path, networkID string) error {
	var saved file
	err := datadir.ReadJSON(path, fileVersion, &saved)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if saved.NetworkID != networkID {
		return nil
	}
	for i, r := range saved.Sites {
		saved.Sites[i].AgeMS = time.Since(r.Contact).Milliseconds()
		for j := range r.Runs {
			r.Runs[j].Connected = false // a site that has restarted since must not wait
		}
	}
	b.Merge(saved.Sites)
	b.restoreBindings(saved.Bindings)
	b.restoreAwaited(saved.Awaited)
	return nil
}

// MarkRestored returns the content of sites.json for a member that is restored at the given time. The contacts in a
// backup say nothing about the present, so each site counts as silent until its next contact. Content that [Book.Load]
// would reject is returned unchanged.
func MarkRestored(content []byte, at time.Time) ([]byte, error) {
	var saved file
	if isValid := json.Unmarshal(content, &saved) == nil && saved.Version == fileVersion; !isValid {
		return content, nil
	}
	for i, r := range saved.Sites {
		if !r.Removed {
			saved.Sites[i].Restored = at.UTC().Truncate(time.Second)
		}
	}
	return json.Marshal(saved)
}

// notReturned returns the condition of a site that has had no contact since a restore.
func (e entry) notReturned(s httpapi.Site) spool.Condition {
	remedy := message.Of("wait for the site's next attempt to connect")
	if e.Silent { // it has had the time for that
		remedy = message.Format("check that this member has the address that the site knows, and then the site's power and its link; if the site is retired, run %s",
			removeCommand(s.Name))
	}
	c := spool.Waiting(spool.CodeSilent, "silent: no contact since the restore at "+e.Restored.Format(time.RFC3339), remedy)
	c.Since = e.Restored
	return c
}

// Save writes all records to the file at path. A nil error means that they are durable.
func (b *Book) Save(path, networkID string) error {
	b.saving.Lock()
	defer b.saving.Unlock()
	records, _, _ := b.since(0)
	raw, err := json.Marshal(file{
		Version:   fileVersion,
		NetworkID: networkID,
		Sites:     records,
		Bindings:  b.bindings(),
		Awaited:   b.stillAwaited(),
	})
	if err != nil {
		return err
	}
	return datadir.WriteFile(path, raw)
}

// SaveLoop saves the book after changes, and once more when ctx ends. It writes no file while the book is
// empty. A failure does not affect the running node, so SaveLoop logs it once and retries. It calls onSave
// before each attempt.
func (b *Book) SaveLoop(ctx context.Context, path string, networkID func() string, onSave func()) {
	tick := time.NewTicker(saveInterval)
	defer tick.Stop()
	for failing, stopped := false, false; !stopped; await.Sleep(ctx, savePause) {
		select {
		case <-ctx.Done():
			stopped = true
		case <-b.urgent:
		case <-tick.C:
		}
		if b.IsEmpty() {
			continue
		}
		onSave()
		err := b.Save(path, networkID())
		if err != nil && !failing {
			b.log.Warn("cannot save the list of sites; after a restart, this node would get it from the other members", "path", path, "err", err)
		}
		failing = err != nil
	}
}

// IsEmpty reports whether the book has never had a record.
func (b *Book) IsEmpty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.serial == 0
}
