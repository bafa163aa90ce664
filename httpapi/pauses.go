package httpapi

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"slices"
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

// Pauses starts and ends pauses durably. Pause replaces an earlier pause of the same kind and name.
// The methods return ErrNotFound if nothing has that name, or if Resume finds no pause.
type Pauses interface {
	Pause(ctx context.Context, p Pause) error
	Resume(ctx context.Context, kind, name string) error
}

// maxPauseText limits By and Why, in bytes each.
const maxPauseText = 500

func (a *admin) pause(w http.ResponseWriter, r *http.Request) error {
	c, err := readPause(r)
	if err != nil {
		return err
	}
	p := Pause{Kind: c.Kind, Name: c.Name, By: cmp.Or(c.By, r.RemoteAddr), Why: c.Why, Since: time.Now().UTC().Truncate(time.Second)}
	if c.For != "" {
		d, err := time.ParseDuration(c.For)
		if err != nil || d <= 0 {
			return Problemf(ErrInvalid, "for %.40q: want a positive duration such as 2h", c.For)
		}
		p.Until = time.Now().UTC().Add(d).Truncate(time.Millisecond)
	}
	if err := a.cfg.Node.Pause(r.Context(), p); err != nil {
		return err
	}
	var until slog.Attr // handlers omit an empty attribute
	if !p.Until.IsZero() {
		until = slog.Time("until", p.Until)
	}
	a.cfg.Logger.LogAttrs(r.Context(), slog.LevelInfo, "paused by request", slog.String("kind", p.Kind), slog.String("name", p.Name),
		slog.String("by", p.By), slog.String("why", p.Why), until, slog.String("peer", r.RemoteAddr))
	return writeJSON(w, p)
}

func (a *admin) resume(w http.ResponseWriter, r *http.Request) error {
	c, err := readPause(r)
	if err != nil {
		return err
	}
	if err := a.cfg.Node.Resume(r.Context(), c.Kind, c.Name); err != nil {
		return err
	}
	a.cfg.Logger.Info("resumed by request", "kind", c.Kind, "name", c.Name, "peer", r.RemoteAddr)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func readPause(r *http.Request) (c PauseChange, err error) {
	if err := readBody(r, &c); err != nil {
		return c, err
	}
	if !slices.Contains([]string{PauseOutbox, PauseQueue, PauseCollector}, c.Kind) {
		return c, Problemf(ErrInvalid, "the kind must be outbox, queue or collector, not %.40q", c.Kind)
	}
	if c.Name == "" {
		return c, Problemf(ErrInvalid, "the name of the %s is empty", c.Kind)
	}
	if max(len(c.By), len(c.Why)) > maxPauseText {
		return c, Problemf(ErrInvalid, "the fields by and why are limited to %d bytes each", maxPauseText)
	}
	return c, nil
}

// Pause holds files in their queues and returns the pause, including its end time. It returns
// ErrNotFound if nothing has that name.
func (c *Client) Pause(ctx context.Context, change PauseChange) (Pause, error) {
	var out Pause
	return out, c.call(ctx, http.MethodPost, "/v1/pause", change, &out, 0)
}

// Resume ends a pause. It returns ErrNotFound if there is no such pause.
func (c *Client) Resume(ctx context.Context, kind, name string) error {
	return c.change(ctx, http.MethodPost, "/v1/resume", PauseChange{Kind: kind, Name: name})
}
