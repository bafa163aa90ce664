package httpapi

import (
	"context"
	"io"
	"net/http"
)

// NodeSpools holds the spools of one node of a network.
type NodeSpools struct {
	Name   string  `json:"name"` // the node's name, or its address if the name is unknown
	NodeID string  `json:"node_id,omitempty"`
	Error  string  `json:"error,omitempty"` // why the spools are unknown; empty on success
	Spools []Spool `json:"spools"`
	// Site is set for a client node. Spools then comes from its last report, and has no targets.
	Site *Site `json:"site,omitempty"`
}

// Overview queries all nodes of a network. Its methods return within a few seconds, even if some
// nodes do not respond.
type Overview interface {
	// Trace returns the history of the selected files. It fails only if the query names a site that this
	// node cannot query.
	Trace(ctx context.Context, q TraceQuery) (Trace, error)
	// SpoolsOfAll returns the spools of all nodes, sorted by node name.
	SpoolsOfAll(ctx context.Context) []NodeSpools
	// At returns a client for the node with the given id or name, or nil for this node. It returns
	// ErrNotFound for an unknown node, and ErrUnavailable for a node that cannot be queried. The
	// argument "change" says that the request modifies state. The other node sees such a request as
	// coming from this node, so At returns ErrClientOnly or ErrNoToken if this node must not make
	// the change on the caller's behalf. ctx is the context of the request to proxy.
	At(ctx context.Context, node string, change bool) (*Client, error)
}

// proxyByNode wraps a handler so that a request with ?node=NAME is proxied to the named node. The
// proxied request uses this node's identity, so the caller's right and the origin must be checked
// on this node.
func (a *admin) proxyByNode(serve apiFunc) apiFunc {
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
			return Problemf(ErrNotFound, "this node cannot forward requests to other nodes")
		}
		c, err := a.cfg.Overview.At(r.Context(), node, r.Method == http.MethodPost)
		if err != nil {
			return err
		}
		q.Del("node")
		stripped := *r
		u := *r.URL
		u.RawQuery, stripped.URL = q.Encode(), &u
		if c == nil {
			return serve(w, &stripped)
		}
		if r.Method == http.MethodPost {
			a.cfg.Logger.Info("request forwarded", "path", u.Path, "node", node, "peer", r.RemoteAddr)
		}
		return c.Proxy(w, &stripped, node)
	}
}

// Proxy forwards r to the client's node and copies the response to w. The argument "node" names
// that node in error messages.
func (c *Client) Proxy(w http.ResponseWriter, r *http.Request, node string) error {
	var body io.Reader
	if r.Method == http.MethodPost {
		body = r.Body
	}
	resp, err := c.do(r.Context(), clientRequest{method: r.Method, path: r.URL.RequestURI(), body: body, contentType: "application/json"})
	if err != nil {
		return Problemf(ErrUnavailable, "node %s is unreachable (%s)", node, shortCause(err))
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode >= http.StatusBadRequest {
		return responseProblem(resp)
	}
	// The node may be a site, which must not serve a web page under this node's origin.
	kind := "application/json"
	if resp.Header.Get("Content-Type") == "application/x-ndjson" {
		kind = "application/x-ndjson"
	}
	w.Header().Set("Content-Type", kind)
	w.WriteHeader(resp.StatusCode)
	_, _ = io.Copy(w, io.LimitReader(resp.Body, maxResponseBytes)) // if either side disconnects, the result is truncated, invalid JSON
	return nil
}

// SpoolsOfAll is like Spools, but also returns the spools of all nodes in Nodes. A node of version
// 0.2.0 reports only its own spools and leaves Nodes empty.
func (c *Client) SpoolsOfAll(ctx context.Context) (Spools, error) {
	return get[Spools](ctx, c, "/v1/spools?all")
}
