package restored

import (
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

const recordVersion = 1

// record is the content of restore.json.
type record struct {
	Version    int       `json:"version"`
	Generation uint64    `json:"generation"`         // the first index after the restore
	Saved      time.Time `json:"saved,omitzero"`     // the time of the backup, if there is one
	Started    time.Time `json:"started,omitzero"`   // the member's first start after the restore
	Released   time.Time `json:"released,omitzero"`  // when the hold ended for the first outbox
	HasEnded   bool      `json:"ended,omitempty"`    // the hold has ended for all outboxes
	LacksSites bool      `json:"no_sites,omitempty"` // no table has shown a site so far
	Resumed    []string  `json:"resumed,omitempty"`  // the paths of the outboxes that an operator has resumed

	Awaited map[string]awaitedInbox `json:"awaited,omitempty"` // by node id and cluster
	Gaps    map[fsm.CollectorID]gap `json:"gaps,omitempty"`
}

// NewRecord returns the content of restore.json for a member that starts a generation from a backup of the given time.
// Such a member holds its files even if its table has no sites, because the backup may predate the first site.
func NewRecord(generation uint64, saved time.Time) ([]byte, error) {
	return json.Marshal(record{Version: recordVersion, Generation: generation, Saved: saved})
}

func readRecord(path string) (record, error) {
	var r record
	raw, err := os.ReadFile(path)
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(raw, &r); err != nil {
		return r, fmt.Errorf("%s: %w", path, err)
	}
	if r.Version != recordVersion {
		return r, fmt.Errorf("%s: version %d is unknown", path, r.Version)
	}
	if r.Awaited == nil {
		r.Awaited = map[string]awaitedInbox{}
	}
	if r.Gaps == nil {
		r.Gaps = map[fsm.CollectorID]gap{}
	}
	return r, nil
}
