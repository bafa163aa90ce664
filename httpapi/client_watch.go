package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Watch is a long poll for the table that needs few bytes. It can carry the heartbeats of a client
// node's collectors.
type Watch struct {
	Index uint64        // index of the caller's table
	Wait  time.Duration // see [Client.Clusters]
	// Tag is Watched.Tag of the last response: a digest of the table that the caller has. If it is
	// empty, Watch sends the same request as [Client.Clusters]. Every release supports that
	// request, but it carries no heartbeats.
	Tag string
	// Alive lists at most MaxWatchHeartbeats ids of registered collectors. The node records their
	// heartbeats before it waits, and responds at once if it rejects one.
	Alive []string
	Every time.Duration // the heartbeat interval to announce for Alive
}

// Watched is the result of a [Watch].
type Watched struct {
	Table *Clusters // nil if the table still has the requested tag
	Tag   string    // identifies the table's contents; empty if the node does not support tags
}

// Watch waits for a change of the table. After a *[Problem], the caller should continue without a
// tag, because a node of version 0.3.0 or earlier, which does not support tags, may have taken over
// the address.
func (c *Client) Watch(ctx context.Context, w Watch) (Watched, error) {
	var table Clusters
	req := clientRequest{method: http.MethodGet, path: clustersPath(w.Index, w.Wait), out: &table, wait: w.Wait + w.Wait/16}
	if w.Tag != "" {
		req.method, req.path, req.mayBeEmpty, req.brief = http.MethodPost, w.path(), true, true
	}
	resp, err := c.exchange(ctx, req)
	if req.brief && errors.Is(err, ErrNoToken) { // the node may not know the short form of the token
		req.brief = false
		resp, err = c.exchange(ctx, req)
	}
	if err != nil {
		return Watched{}, err
	}
	if resp.StatusCode == http.StatusNoContent {
		return Watched{Tag: w.Tag}, nil
	}
	return Watched{Table: &table, Tag: resp.Header.Get(headerTag)}, nil
}

func (w Watch) path() string {
	path := fmt.Sprintf("%s?index=%d&tag=%s&wait=%s", pathWatch, w.Index, url.QueryEscape(w.Tag), w.Wait)
	if len(w.Alive) == 0 {
		return path
	}
	ids := make([]string, len(w.Alive))
	for i, id := range w.Alive {
		ids[i] = url.QueryEscape(id)
	}
	return fmt.Sprintf("%s&every=%s&alive=%s", path, w.Every, strings.Join(ids, ","))
}
