package httpapi

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"
)

// nameTimeout limits the request for a node's name on a LAN, so that a busy node delays a change only briefly.
const nameTimeout = 2 * time.Second

// readingPosts has the paths whose POST changes nothing that outlasts a session.
var readingPosts = []string{"/v1/wait", "/v1/watch", "/v1/certificate", "/v1/login-links"}

// OnFirstChange makes the client call reached once, when the node first responds to a request for a change. A dry run
// and a rejection count. The client asks for the node's name before that request, because the change may stop the node;
// ctx limits that query. The name is empty if the query fails. Call OnFirstChange before the first request.
func (c *Client) OnFirstChange(ctx context.Context, reached func(name string)) {
	c.http.Transport = &changeWatcher{
		Transport: c.http.Transport.(*http.Transport),
		reached:   reached,
		name: sync.OnceValue(func() string {
			ctx, cancel := c.WithLANTimeout(ctx, nameTimeout)
			defer cancel()
			status, _ := c.Status(ctx) // the change reports its own failure
			return status.Name
		}),
	}
}

// changeWatcher is the transport of a client after [Client.OnFirstChange].
type changeWatcher struct {
	*http.Transport
	name    func() string
	reached func(name string)
	once    sync.Once
}

// RoundTrip implements http.RoundTripper.
func (w *changeWatcher) RoundTrip(req *http.Request) (*http.Response, error) {
	isRead := req.Method == http.MethodGet || req.Method == http.MethodHead || slices.Contains(readingPosts, req.URL.Path)
	if isRead {
		return w.Transport.RoundTrip(req)
	}
	name := w.name()
	resp, err := w.Transport.RoundTrip(req)
	if err == nil {
		w.once.Do(func() { w.reached(name) })
	}
	return resp, err
}
