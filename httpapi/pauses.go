package httpapi

import (
	"context"
	"net/http"
	"time"
)

// The kinds of pause. A pause covers all queues of an outbox, the queue of one name in every outbox
// of the node, or everything that the node sends to a collector.
const (
	PauseOutbox    = "outbox"
	PauseQueue     = "queue"
	PauseCollector = "collector"
)

// Pause holds files in their queues. New files are still added to paused queues.
type Pause struct {
	Kind  string    `json:"kind" schema:"PauseKind"`
	Name  string    `json:"name"`
	By    string    `json:"by,omitempty"`  // who requested the pause
	Why   string    `json:"why,omitempty"` // free text
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"` // when the pause expires; omitted if it lasts until resumed
	// Unrouted is set if an adoption has paused the outbox. Its files then stay where they are, and enter no queue.
	Unrouted bool `json:"unrouted,omitempty"`
	// CollectorName names a paused collector, or the collector of a paused queue. Only the node's status has it.
	CollectorName string `json:"collector_name,omitempty"`
}

// String describes the pause without its kind and name.
func (p Pause) String() string {
	text := "paused"
	if p.By != "" {
		text += " by " + p.By
	}
	if !p.Until.IsZero() {
		form := "2006-01-02 15:04 UTC"
		if p.Until.Sub(p.Since) < time.Hour {
			form = "2006-01-02 15:04:05 UTC"
		}
		text += " until " + p.Until.UTC().Format(form)
	}
	if p.Why != "" {
		text += ": " + p.Why
	}
	return text
}

// PauseChange is a request to pause or resume. Resuming uses only Kind and Name.
type PauseChange struct {
	Kind string `json:"kind" schema:"PauseKind"`
	Name string `json:"name"`
	For  string `json:"for,omitempty" example:"2h"` // a duration; without it, the pause lasts until resumed
	By   string `json:"by,omitempty"`               // who requests the pause; the default is the caller's address
	Why  string `json:"why,omitempty"`              // free text
}

// Pause holds files in their queues and returns the pause, including its end time. It returns
// ErrNotFound if nothing has that name.
func (c *Client) Pause(ctx context.Context, change PauseChange) (Pause, error) {
	var out Pause
	return out, c.call(ctx, http.MethodPost, pathAt("/v1/pause", c.node), change, &out, 0)
}

// Resume ends a pause. It returns ErrNotFound if there is no such pause.
func (c *Client) Resume(ctx context.Context, kind, name string) error {
	return c.change(ctx, http.MethodPost, pathAt("/v1/resume", c.node), PauseChange{Kind: kind, Name: name})
}
