package transfer

import (
	"context"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
)

// headerReplacement is "?1" in a request with methodWho that asks for the [Replacement], which the response then has in
// the same header. Version 0.12.0 ignores it.
const headerReplacement = "Relay-Replacement"

// Replacement says whether the newer version of a job's input makes the older version needless at an inbox.
type Replacement string

// The values of Replacement. They appear in the file protocol.
const (
	ReplacesNothing Replacement = ""
	// ReplacesResults means that the inbox replaces the results of the older version.
	ReplacesResults Replacement = "results"
	// ReplacesJobs means that the inbox is a worker without an order, and that its results replace each other wherever they go.
	ReplacesJobs Replacement = "jobs"
	// ReplacesCopiedJobs is like ReplacesJobs, but only for the jobs of a copied directory.
	ReplacesCopiedJobs Replacement = "copied-jobs"
)

// stateReplacement responds to an authorized request for the Replacement. A worker may have to ask other inboxes for that.
func (c *Collector) stateReplacement(w http.ResponseWriter, r *http.Request) {
	isAsked := r.Method == methodWho && r.Header.Get(headerReplacement) == formatBool(true)
	if isAsked && c.cfg.Replacement != nil && !c.isStranger(r) {
		w.Header().Set(headerReplacement, string(c.cfg.Replacement(r.Context())))
	}
}

// Replacement asks a collector for its Replacement. The request is safe for every kind of collector.
func (c *Client) Replacement(ctx context.Context, to link.Endpoint) (Replacement, error) {
	req := c.newRequest(methodWho, to, "")
	req.Header.Set(headerReplacement, formatBool(true))
	resp, body, err := fetch(ctx, c.oneShot, req, to, firstByteTimeout)
	if err != nil || isNodeRejection(resp, body) {
		return ReplacesNothing, err
	}
	if resp.StatusCode != http.StatusMethodNotAllowed {
		return ReplacesNothing, errorFromProblem(readProblem(resp, body), false)
	}
	switch stated := Replacement(resp.Header.Get(headerReplacement)); stated {
	case ReplacesResults, ReplacesJobs, ReplacesCopiedJobs:
		return stated, nil
	}
	return ReplacesNothing, nil
}
