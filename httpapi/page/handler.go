package page

import (
	"bytes"
	"context"
	"embed"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

//go:embed static
var static embed.FS

// contentTypes maps each served file to its content type.
var contentTypes = map[string]string{
	"index.html":  "text/html; charset=utf-8",
	"page.js":     "text/javascript; charset=utf-8",
	"actions.js":  "text/javascript; charset=utf-8",
	"api.js":      "text/javascript; charset=utf-8",
	"dom.js":      "text/javascript; charset=utf-8",
	"format.js":   "text/javascript; charset=utf-8",
	"dead.js":     "text/javascript; charset=utf-8",
	"trace.js":    "text/javascript; charset=utf-8",
	"page.css":    "text/css; charset=utf-8",
	"favicon.svg": "image/svg+xml",
}

// policy is the page's Content-Security-Policy. It allows only resources from the same origin, and
// forbids inline scripts, inline styles and framing.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// cacheTime is how long a survey, the state collected from all nodes, is cached for all viewers.
const cacheTime = 2 * time.Second

// Network is the interface that the page needs from its node. Its methods must be safe for
// concurrent use. Survey may take a few seconds.
type Network interface {
	// Survey returns the state of all nodes, starting with this node.
	Survey(ctx context.Context) []NodeReport
	Clusters(ctx context.Context, index uint64, wait time.Duration) (httpapi.Clusters, error)
}

// NodeReport is the state that one node reports.
type NodeReport struct {
	Name, NodeID string
	Error        string // why the node did not respond; empty on success
	NotQueryable bool   // the node cannot be queried, which is not a fault
	Status       httpapi.Status
	Spools       []httpapi.Spool
	Queues       []httpapi.Queue
}

// New returns the handler for / and /page/. The handler does not check that the viewer may read, so
// the caller must do that. The handler uses authorize only to determine whether the page offers
// actions to the viewer.
func New(network Network, authorize httpapi.Authorize) http.Handler {
	return &handler{network: network, authorize: authorize, lock: make(chan struct{}, 1)}
}

type handler struct {
	network   Network
	authorize httpapi.Authorize

	lock chan struct{} // a lock that guards last; send to acquire it
	last survey
}

// survey is the state of all nodes and clusters at one moment, from which the page's rows are
// built.
type survey struct {
	at       time.Time
	nodes    []NodeReport
	clusters httpapi.Clusters
	queues   map[string][]QueueRow // by cluster
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/page/")
	if r.URL.Path == "/" {
		name = "index.html"
	}
	switch name {
	case "network.json":
		h.serveJSON(w, r, func(s survey) any {
			v := newView(s, offset(r, "nodes"), offset(r, "clusters"), offset(r, "dead"), offset(r, "pauses"))
			v.Operate = h.authorize.Check(r, httpapi.RightOperate, "") == nil
			return v
		})
	case "rows.json":
		h.serveJSON(w, r, func(s survey) any {
			if node := r.FormValue("node"); node != "" {
				return paginate(s.spoolRows(node), offset(r, "from"))
			}
			return paginate(s.queues[r.FormValue("cluster")], offset(r, "from"))
		})
	default:
		asset(w, r, name)
	}
}

func (h *handler) serveJSON(w http.ResponseWriter, r *http.Request, extract func(survey) any) {
	s, err := h.currentSurvey(r.Context())
	if err != nil {
		httpapi.WriteProblem(w, r, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(extract(s)) // the client may have disconnected
}

// currentSurvey returns the cached survey, or makes a new one if that is older than cacheTime.
func (h *handler) currentSurvey(ctx context.Context) (survey, error) {
	select {
	case h.lock <- struct{}{}:
		defer func() { <-h.lock }()
	case <-ctx.Done():
		return survey{}, httpapi.ErrUnavailable
	}
	if time.Since(h.last.at) < cacheTime {
		return h.last, nil
	}
	table, err := h.network.Clusters(ctx, 0, 0)
	if err != nil {
		return survey{}, err
	}
	s := survey{nodes: h.network.Survey(ctx), clusters: table, at: time.Now()}
	if ctx.Err() != nil {
		return survey{}, httpapi.ErrUnavailable // the request was canceled, so the survey may be incomplete
	}
	s.queues = s.queueRows()
	h.last = s
	return s, nil
}

// offset parses the parameter that gives the first row of a list.
func offset(r *http.Request, key string) int {
	n, _ := strconv.Atoi(r.FormValue(key))
	return max(0, n)
}

// asset serves an embedded file. Browsers fetch it at every load, so a page never mixes files of
// two versions.
func asset(w http.ResponseWriter, r *http.Request, name string) {
	raw, err := static.ReadFile("static/" + name)
	if err != nil || contentTypes[name] == "" {
		httpapi.WriteProblem(w, r, httpapi.ErrNotFound)
		return
	}
	w.Header().Set("Content-Type", contentTypes[name])
	w.Header().Set("Content-Security-Policy", policy)
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(raw))
}
