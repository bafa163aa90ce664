package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// QueueName returns the name of a queue, which is that of its directory: the files
// that a collector gets as one of a cluster, or without a collector those that any
// member of the cluster may take.
func QueueName(cluster, collector string) string { return cluster + "@" + collector }

// CutQueueName takes the name of a queue apart, and reports whether it is one.
func CutQueueName(name string) (cluster, collector string, ok bool) {
	cluster, collector, ok = strings.Cut(name, "@")
	return cluster, collector, ok && fsm.CheckIdent(cluster) == nil && (collector == "" || fsm.CheckIdent(collector) == nil)
}

// Queue is what waits in one outbox for one collector, or for whichever member of a
// cluster takes it.
type Queue struct {
	Spool string `json:"spool"` // name of the outbox
	Queue string `json:"queue"` // "<cluster>@<collector>" or "<cluster>@"; see QueueName
	// Cluster and Collector are the parts of that name.
	Cluster   string     `json:"cluster"`
	Collector string     `json:"collector,omitempty"`
	Files     int        `json:"files"`
	AtLeast   bool       `json:"at_least,omitempty"` // there may be more: they are still being counted
	OldestS   float64    `json:"oldest_s"`           // age of the oldest file in seconds, 0 when none
	Status    string     `json:"status"`             // ok, waiting or stuck
	Reason    string     `json:"reason,omitempty"`   // in words; empty when Status is ok
	Remedy    string     `json:"remedy,omitempty"`   // what to do, in words; when waiting, if that lasts
	Since     *time.Time `json:"since,omitempty"`    // UTC; since when it has been waiting or stuck
}

// QueueList is the answer of GET /v1/queues.
type QueueList struct {
	Queues []Queue `json:"queues"`
	// Time is when the node began to look, by its own clock: a change with it as
	// Before touches nothing that came later. The handler sets it.
	Time time.Time `json:"time,omitzero"`
}

// QueueChange asks to move or drop what one queue holds.
type QueueChange struct {
	Spool string `json:"spool,omitempty"` // the outbox; may be empty when the node has one
	Queue string `json:"queue"`
	// To, of a move, is the queue that gets the files. Empty gives them back to the
	// rules, as new files.
	To string `json:"to,omitempty"`
	// Before leaves files alone that the outbox took at that time or later. Zero is now.
	Before time.Time `json:"before,omitzero"`
	DryRun bool      `json:"dry_run,omitempty"` // only count
}

// QueueChanged says how many files were moved or dropped, or would be.
type QueueChanged struct {
	Files int `json:"files"`
	// Left counts those that stay: being sent at this moment, or hard to move or drop;
	// ask again for them. Without To, files that others get as well stay, too, since
	// the rules would send them to everybody anew.
	Left int `json:"left,omitempty"`
	// Time is the Before of the request, or what the node took for it. After a dry
	// run, the same request with it touches nothing that was not counted. The
	// handler sets it.
	Time time.Time `json:"time,omitzero"`
}

// Queues are what waits in the outboxes of a node for each collector.
//
// Queues returns at once. MoveQueue and DropQueue get a valid request, with
// Before set, and take as long as they need; what they counted in Files is durable
// when they return. When their context ends they stop between two files. Errors:
// ErrNotFound for an outbox or a queue that is not there, ErrInvalid when Spool is
// empty and the node has several, or when the table has no cluster or collector for To.
type Queues interface {
	Queues(ctx context.Context) (QueueList, error)
	MoveQueue(ctx context.Context, c QueueChange) (QueueChanged, error)
	DropQueue(ctx context.Context, c QueueChange) (QueueChanged, error)
}

// What can be paused: all queues of an outbox, a queue by its name in every outbox of the node, or all
// that the node sends to a collector.
const (
	PauseOutbox    = "outbox"
	PauseQueue     = "queue"
	PauseCollector = "collector"
)

// Pause keeps files in their queues. New ones are still taken into these.
type Pause struct {
	Kind  string    `json:"kind"` // outbox, queue or collector
	Name  string    `json:"name"`
	By    string    `json:"by,omitempty"`  // who wants it
	Why   string    `json:"why,omitempty"` // in words
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"` // it ends by itself then; zero: when somebody resumes
}

// String says all but what is paused.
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

// PauseChange asks for a pause, or for its end: then only Kind and Name count.
type PauseChange struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	For  string `json:"for,omitempty"` // a time span such as 2h; empty: until somebody resumes
	By   string `json:"by,omitempty"`
	Why  string `json:"why,omitempty"`
}

// Pauses begin and end pauses, durably. Pause takes the place of an earlier one of the same thing.
// ErrNotFound when there is nothing of that name, or Resume finds no pause.
type Pauses interface {
	Pause(ctx context.Context, p Pause) error
	Resume(ctx context.Context, kind, name string) error
}

// maxPauseText bounds who wants a pause, and why, in bytes.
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
			return refusal(ErrInvalid, "for %.40q: want a time span such as 2h", c.For)
		}
		p.Until = time.Now().UTC().Add(d).Truncate(time.Millisecond)
	}
	if err := a.cfg.Node.Pause(r.Context(), p); err != nil {
		return err
	}
	a.cfg.Logger.Info("paused by request", "kind", p.Kind, "name", p.Name, "by", p.By, "why", p.Why, "until", p.Until, "peer", r.RemoteAddr)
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
	if !slices.Contains([]string{PauseOutbox, PauseQueue, PauseCollector}, c.Kind) || c.Name == "" {
		return c, refusal(ErrInvalid, "kind %.40q, name %.100q: want an outbox, a queue or a collector, and its name", c.Kind, c.Name)
	}
	if max(len(c.By), len(c.Why)) > maxPauseText {
		return c, refusal(ErrInvalid, "by and why take %d bytes each", maxPauseText)
	}
	return c, nil
}

// check refuses a change that makes no sense at any node.
func (c QueueChange) check() error {
	const want = "want <cluster>@<collector>, or <cluster>@ for what any member takes"
	if c.Queue == "" {
		return refusal(ErrInvalid, "queue is missing: %s", want)
	}
	if _, _, ok := CutQueueName(c.Queue); !ok {
		return refusal(ErrInvalid, "queue %.100q: %s", c.Queue, want)
	}
	if _, _, ok := CutQueueName(c.To); !ok && c.To != "" {
		return refusal(ErrInvalid, "to %.100q: %s; or nothing for the rules to decide", c.To, want)
	}
	if c.To == c.Queue {
		return refusal(ErrInvalid, "%s is the queue that the files are in", c.To)
	}
	return nil
}

func (a *admin) queues(w http.ResponseWriter, r *http.Request) error {
	now := time.Now().UTC()
	list, err := a.cfg.Node.Queues(r.Context())
	if err != nil {
		return err
	}
	if list.Queues == nil {
		list.Queues = []Queue{}
	}
	list.Time = now
	return writeJSON(w, list)
}

func (a *admin) moveQueue(w http.ResponseWriter, r *http.Request) error {
	return a.changeQueue(w, r, "files of a queue moved", a.cfg.Node.MoveQueue)
}

func (a *admin) dropQueue(w http.ResponseWriter, r *http.Request) error {
	return a.changeQueue(w, r, "files of a queue dropped", func(ctx context.Context, c QueueChange) (QueueChanged, error) {
		if c.To != "" {
			return QueueChanged{}, refusal(ErrInvalid, "to is for moving; files that are dropped go nowhere")
		}
		return a.cfg.Node.DropQueue(ctx, c)
	})
}

func (a *admin) changeQueue(w http.ResponseWriter, r *http.Request, what string, change func(context.Context, QueueChange) (QueueChanged, error)) error {
	var c QueueChange
	if err := readBody(r, &c); err != nil {
		return err
	}
	if err := c.check(); err != nil {
		return err
	}
	if now := time.Now().UTC(); c.Before.IsZero() || c.Before.After(now) {
		c.Before = now
	}
	done, err := change(r.Context(), c)
	if err != nil {
		return err
	}
	if !c.DryRun {
		a.cfg.Logger.Info("queue changed by request", "change", what, "outbox", c.Spool, "queue", c.Queue, "to", c.To,
			"files", done.Files, "left", done.Left, "peer", r.RemoteAddr)
	}
	done.Time = c.Before
	return writeJSON(w, done)
}
