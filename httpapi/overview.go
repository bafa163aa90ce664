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
	_, _ = io.Copy(w, io.LimitReader(resp.Body, MaxResponseBytes)) // if either side disconnects, the result is truncated, invalid JSON
	return nil
}

// SpoolsOfAll is like Spools, but also returns the spools of all nodes in Nodes. A node of version
// 0.2.0 reports only its own spools and leaves Nodes empty.
func (c *Client) SpoolsOfAll(ctx context.Context) (Spools, error) {
	return get[Spools](ctx, c, "/v1/spools?all")
}
