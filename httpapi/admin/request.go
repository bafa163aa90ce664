package admin

import (
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Request is a request to the admin API, with the means to parse it and to check the caller's rights.
type Request struct {
	*http.Request
	cfg   *Config
	right httpapi.Right  // of the route
	index *atomic.Uint64 // set by [httpapi.TellIndex]; see ChangedIndex
	// proxiedTo is the client for the node that has responded in place of this node, or nil.
	proxiedTo *httpapi.Client
}

func (s *server) newRequest(r *http.Request, rt Route) *Request {
	ctx, index := httpapi.WithIndexSlot(r.Context())
	return &Request{Request: r.WithContext(ctx), cfg: &s.cfg, right: rt.Right, index: index}
}

// ChangeLog returns the logger for a change that the request has made. It adds the caller's address.
func (r *Request) ChangeLog() *slog.Logger { return r.cfg.Logger.With("peer", r.RemoteAddr) }

// ChangedIndex returns the index of the first table that includes the request's change, or 0.
func (r *Request) ChangedIndex() uint64 { return r.index.Load() }

// Logger returns the logger of the admin API.
func (r *Request) Logger() *slog.Logger { return r.cfg.Logger }

// Renderer returns the renderer for the sentences in a successful response. The server renders errors itself.
func (r *Request) Renderer() httpapi.Renderer { return r.cfg.ViewOf("") }

// Render returns a text as it reads on this node. It is for a plain string in a response, which the client cannot
// render again.
func (r *Request) Render(text message.Text) string {
	var structures httpapi.Structures
	sentences := []string{structures.Add(text)}
	structures.Render(r.Renderer(), sentences)
	return sentences[0]
}

// Caller returns the credentials of the request.
func (r *Request) Caller() httpapi.Caller {
	if r.cfg.Identify == nil {
		return httpapi.Caller{}
	}
	return r.cfg.Identify(r.Request)
}

// Authorize returns nil if the caller has a right. For RightNode, cluster is a node id. See [httpapi.Authorize].
func (r *Request) Authorize(right httpapi.Right, cluster string) error {
	return r.cfg.Authorize.Check(r.Request, right, cluster)
}

// AuthorizeOwner rejects a change to a collector unless the caller is the client node that owns the
// collector or has RightOperate. id, node and external describe the collector; external means that no member runs it.
func (r *Request) AuthorizeOwner(id, node string, external bool) error {
	if r.Authorize(httpapi.RightOperate, "") == nil {
		return nil
	}
	if external && node != "" && r.Authorize(httpapi.RightNode, node) == nil {
		return nil
	}
	return httpapi.Problemf(httpapi.ErrForbidden, "collector %s belongs to node %q, and only that node may change it; if the node is gone, run %s",
		id, node, message.RunOnMember("collectors rm", message.Word(id)))
}

// Visible filters the table to the clusters that the caller may see. It fails if the caller's token became
// invalid during a long poll. If it returned an empty table instead, the caller would conclude that there
// are no collectors, and its files would have no destination.
func (r *Request) Visible(table httpapi.Clusters) (httpapi.Clusters, error) {
	if r.Authorize(httpapi.RightFollow, httpapi.EveryCluster) == nil {
		return table, nil
	}
	all := table.Clusters
	table.Clusters = map[string]httpapi.Cluster{}
	for name, cluster := range all {
		switch err := r.Authorize(httpapi.RightFollow, name); {
		case err == nil:
			table.Clusters[name] = cluster
		case !errors.Is(err, httpapi.ErrForbidden):
			return httpapi.Clusters{}, err
		}
	}
	return table, nil
}

// Query parses the query of a request. It rejects malformed and repeated parameters, because
// ignoring them would change the meaning of the request.
func (r *Request) Query() (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, BadQuery("cannot parse the query: %v", err)
	}
	for key, values := range q {
		if len(values) > 1 {
			return nil, BadQuery("parameter %.40q is given %d times", key, len(values))
		}
	}
	return q, nil
}

// setQuery replaces the query. It leaves the server's own request unchanged.
func (r *Request) setQuery(q url.Values) {
	u := *r.URL
	u.RawQuery = q.Encode()
	r.Request = new(*r.Request)
	r.URL = &u
}

func (r *Request) isRead() bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// Flag parses a boolean query parameter. ?force and ?force=true are true; ?force=false and an absent
// parameter are false.
func (r *Request) Flag(key string) (bool, error) {
	q, err := r.Query()
	if err != nil || !q.Has(key) {
		return false, err
	}
	v := q.Get(key)
	if v == "" {
		return true, nil
	}
	on, err := strconv.ParseBool(v)
	if err != nil {
		return false, BadQuery("%s=%.40q: want true or false", key, v)
	}
	return on, nil
}

// BadQuery returns the problem for a malformed parameter.
func BadQuery(format string, args ...any) error {
	return httpapi.Problemf(httpapi.ErrBadQuery, format, args...)
}

// CheckIdents validates the path values that name a resource to be created. A new name must be easy
// to type and safe in a URL.
func (r *Request) CheckIdents(keys ...string) error {
	for _, key := range keys {
		if err := fsm.CheckIdent(r.PathValue(key)); err != nil {
			return httpapi.Problemf(httpapi.ErrInvalid, "%s %v", key, err)
		}
	}
	return nil
}
