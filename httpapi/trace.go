package httpapi

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"time"
)

// What became of a file, and where it is.
const (
	StepTaken     = "taken"     // by an outbox, into the queues of those that it is for
	StepDelivered = "delivered" // a collector has given a receipt for it
	StepReceived  = "received"  // it was published in an inbox
	StepMoved     = "moved"     // to the queue To
	StepSetAside  = "set-aside" // nobody sends it until it is retried
	StepRetried   = "retried"
	StepRemoved   = "removed"  // by somebody
	StepVanished  = "vanished" // from its queue; nobody knows why
	StepWaiting   = "waiting"  // it is in a queue
	StepNotTaken  = "not-taken"
	StepUnread    = "unread" // it is in an inbox, and its reader has not taken it
	StepTried     = "tried"  // by `bucket-relay each`, which took it from an inbox
)

// Step is one thing that happened to a file, or with Now where it is.
type Step struct {
	// At is when it happened, by the clock of the node; with Now since when it is so, if that is known.
	At   *time.Time `json:"at,omitempty"`
	Now  bool       `json:"now,omitempty"`
	Node string     `json:"node"` // name of the node that tells it
	Step string     `json:"step"`

	Name        string `json:"name"`
	PublishedAs string `json:"published_as,omitempty"` // if that is another name
	ID          string `json:"id,omitempty"`
	Size        *int64 `json:"size,omitempty"` // in bytes
	SHA256      string `json:"sha256,omitempty"`

	Spool    string `json:"spool,omitempty"`    // the outbox, or the collector of the inbox
	Queue    string `json:"queue,omitempty"`    // whom it is for; see QueueName
	To       string `json:"to,omitempty"`       // the queue that it was moved to
	Peer     string `json:"peer,omitempty"`     // name or id of the node that it went to, or came from
	Attempts int    `json:"attempts,omitempty"` // that were made
	// PossibleDuplicate reports that a delivered or received file may be at another collector too.
	PossibleDuplicate bool `json:"possible_duplicate,omitempty"`

	Reason string     `json:"reason,omitempty"` // in words; of a delivered file, why the attempt before failed
	Remedy string     `json:"remedy,omitempty"` // what to do, in words
	Next   *time.Time `json:"next,omitempty"`   // when it is tried again
}

// TracedNode is a node that was asked for a file, or could not be asked.
type TracedNode struct {
	Name   string `json:"name"` // or address
	NodeID string `json:"node_id,omitempty"`
	// Error says why its answer lacks something, or all; empty when it has answered.
	Error string `json:"error,omitempty"`
	// Since is when the oldest event happened that it remembers, of any file; nil when it remembers none.
	Since *time.Time `json:"since,omitempty"`
	// Missed counts the events since then, of any file, that it could not write down.
	Missed int64 `json:"missed,omitempty"`
	// More says that it knows older steps, too.
	More bool `json:"more,omitempty"`
}

// Trace is the answer of GET /v1/trace.
type Trace struct {
	Steps []Step       `json:"steps"` // first what happened, in order of time, then where the file is
	Nodes []TracedNode `json:"nodes"` // sorted by name
}

// NodeSpools are the spools of one node of a network.
type NodeSpools struct {
	Name   string  `json:"name"` // or address
	NodeID string  `json:"node_id,omitempty"`
	Error  string  `json:"error,omitempty"` // why they are not known; empty when they are
	Spools []Spool `json:"spools"`
}

// Overview looks at all nodes of a network. Its methods take a few seconds at most, whoever does not answer.
type Overview interface {
	// Trace tells what became of the files that have a name, or an id, and without one what happened last to
	// any files. Local asks no other node.
	Trace(ctx context.Context, name string, local bool) Trace
	// SpoolsOfAll are sorted by the names of the nodes.
	SpoolsOfAll(ctx context.Context) []NodeSpools
	// At returns the client for a node, by its id or name, and nil for this node itself. ErrNotFound when
	// there is none, ErrUnavailable when nobody can ask it. ErrClientOnly and ErrNoToken for a change that this
	// node's name must not be lent to. ctx is that of the request to pass on.
	At(ctx context.Context, node string, change bool) (*Client, error)
}

func (a *admin) page(w http.ResponseWriter, r *http.Request) error {
	if a.cfg.Page == nil {
		return refusal(ErrNotFound, "there is nothing at %q", r.URL.Path)
	}
	a.cfg.Page.ServeHTTP(w, r)
	return nil
}

// atNode has another node answer a request with the parameter node. It is asked in the name of this one, so
// whoever sent the request must have the right for it here, and a page of another site is refused here.
func (a *admin) atNode(serve apiFunc) apiFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		q, err := query(r)
		if err != nil {
			return err
		}
		if !q.Has("node") {
			return serve(w, r)
		}
		node := q.Get("node")
		if a.cfg.Overview == nil {
			return refusal(ErrNotFound, "this node knows no other")
		}
		c, err := a.cfg.Overview.At(r.Context(), node, r.Method == http.MethodPost)
		if err != nil {
			return err
		}
		q.Del("node")
		here := *r
		u := *r.URL
		u.RawQuery, here.URL = q.Encode(), &u
		if c == nil {
			return serve(w, &here)
		}
		if r.Method == http.MethodPost {
			a.cfg.Logger.Info("request passed on", "path", u.Path, "node", node, "peer", r.RemoteAddr)
		}
		return c.passOn(w, &here)
	}
}

// passOn has the node answer somebody else's request.
func (c *Client) passOn(w http.ResponseWriter, r *http.Request) error {
	var body io.Reader
	if r.Method == http.MethodPost {
		body = r.Body
	}
	resp, err := c.do(r.Context(), r.Method, r.URL.RequestURI(), body, "application/json")
	if err != nil {
		return refusal(ErrUnavailable, "the node that this is for does not answer")
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode >= http.StatusBadRequest {
		return answerProblem(resp)
	}
	if kind := resp.Header.Get("Content-Type"); kind != "" {
		w.Header().Set("Content-Type", kind)
	}
	w.WriteHeader(resp.StatusCode)
	_, _ = io.Copy(w, resp.Body) // either of them may be gone: the document is then cut, and no JSON
	return nil
}

// maxTracedName is more than any name or id has, in bytes.
const maxTracedName = 4096

func (a *admin) trace(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r)
	if err != nil {
		return err
	}
	local, err := flagQuery(q, "local")
	latest, latestErr := flagQuery(q, "latest")
	switch name := q.Get("name"); {
	case err != nil || latestErr != nil:
		return cmp.Or(err, latestErr)
	case latest && name != "":
		return badQuery("name: latest is about any files")
	case a.cfg.Overview == nil:
		return refusal(ErrNotFound, "there is nothing at %q", r.URL.Path)
	case name == "" && !latest || len(name) > maxTracedName:
		return badQuery("name: want the name of a file, or its id")
	default:
		found := a.cfg.Overview.Trace(r.Context(), name, local)
		if found.Steps == nil {
			found.Steps = []Step{}
		}
		if found.Nodes == nil {
			found.Nodes = []TracedNode{}
		}
		return writeJSON(w, found)
	}
}

// Trace asks the node what became of the files that have a name or an id, or what happened last; it asks all others unless
// local is set. ErrNotFound from a node of an older version.
func (c *Client) Trace(ctx context.Context, name string, local bool) (Trace, error) {
	q := url.Values{"name": {name}}
	if name == "" {
		q = url.Values{"latest": {"true"}}
	}
	if local {
		q.Set("local", "true")
	}
	return get[Trace](ctx, c, "/v1/trace?"+q.Encode())
}

// SpoolsOfAll is Spools with those of all nodes of the network in Nodes. A node of an older version
// tells of its own alone, and has no Nodes.
func (c *Client) SpoolsOfAll(ctx context.Context) (Spools, error) {
	return get[Spools](ctx, c, "/v1/spools?all")
}
