package admin

import (
	"maps"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Route is one entry of the route table.
type Route struct {
	// Request has the method, the path and the query parameters, as in "GET /path?a&b". GET serves HEAD too.
	Request string
	Right   httpapi.Right // checked before the handler runs; the path value "name" is the cluster concerned
	traits  trait
}

// trait is a property of a route that the server implements for its handler.
type trait uint8

const (
	consensus trait = 1 << iota // without a handler, the response says that the network is static
	proxied                     // the route is about one node, and ?node=NAME sends the request to that node
	// forPage lets a session of the web page use the route. No such route may return a token, a
	// certificate or a login link, because these would outlive the session.
	forPage
	// invites lets a session use the route only if its link was requested with the right to invite sites.
	invites
	pageFile // a session may use the route, and its cookie is enough for a static file
)

// api lists the routes of the admin API. A handler can be served only through an entry of this table
// or of pages, so no route lacks a decision about its right. transfer.Collector documents the routes of
// a collector's port, which all need RightDeliver.
var api = []Route{
	{"GET /healthz?node", httpapi.RightNone, proxied},
	{"GET /readyz?noleader&node", httpapi.RightNone, proxied},
	{"GET /metrics?node", httpapi.RightRead, proxied},
	{"GET /v1/openapi.yaml", httpapi.RightRead, 0},
	{"GET /v1/status?node", httpapi.RightRead, proxied},
	{"GET /v1/problems?all&node", httpapi.RightRead, proxied},
	{"GET /v1/spools?all&node", httpapi.RightRead, proxied},
	{"GET /v1/activity?node", httpapi.RightRead, proxied},
	{"GET /v1/trace?name&latest&local&site&before", httpapi.RightRead, forPage},
	{"GET /v1/history?since&until&match&cluster&to&outcome&site&format", httpapi.RightRead, forPage},
	{"GET /v1/history/page?since&until&match&cluster&to&outcome&after&limit&node", httpapi.RightRead, proxied},
	{"POST /v1/resend?node", httpapi.RightOperate, proxied},
	{"POST /v1/wait?node", httpapi.RightOperate, proxied},
	{"POST /v1/reload?node", httpapi.RightOperate, proxied},
	{"POST /v1/pause?node", httpapi.RightOperate, proxied | forPage},
	{"POST /v1/resume?node", httpapi.RightOperate, proxied | forPage},

	{"GET /v1/dead?spool&collector&cluster&code&name&before&after&limit&node", httpapi.RightRead, proxied | forPage},
	{"POST /v1/dead/retry?node", httpapi.RightOperate, proxied | forPage},
	{"POST /v1/dead/remove?node", httpapi.RightOperate, proxied | forPage},
	{"DELETE /v1/dead/{id}?node", httpapi.RightOperate, proxied},
	{"POST /v1/dead/{id}/retry?node", httpapi.RightOperate, proxied},
	{"GET /v1/failed?spool&collector&cluster&stage&code&name&before&after&limit&node", httpapi.RightRead, proxied | forPage},
	{"POST /v1/failed/retry?node", httpapi.RightOperate, proxied | forPage},
	{"POST /v1/failed/remove?node", httpapi.RightOperate, proxied | forPage},

	{"GET /v1/jobs?timeout&node", httpapi.RightRead, proxied | forPage},
	{"GET /v1/stages?timeout", httpapi.RightRead, 0},
	{"POST /v1/stages", httpapi.RightOperate, consensus},
	{"GET /v1/queues?queue&spool&node", httpapi.RightRead, proxied},
	{"POST /v1/queues/move?node", httpapi.RightOperate, proxied | forPage},
	{"POST /v1/queues/drop?node", httpapi.RightOperate, proxied},
	{"POST /v1/queues/withdraw?node", httpapi.RightOperate, proxied},
	{"POST /v1/queues/skip?node", httpapi.RightOperate, proxied | forPage},

	{"GET /v1/clusters?index&wait&consistent&site&network", httpapi.RightFollow, 0},
	{"POST /v1/watch?index&tag&wait&alive&every&site&report", httpapi.RightFollow, consensus},
	{"GET /v1/clusters/{name}", httpapi.RightFollow, 0},
	{"PUT /v1/clusters/{name}", httpapi.RightOperate, consensus | forPage},
	{"DELETE /v1/clusters/{name}", httpapi.RightOperate, consensus},
	{"GET /v1/clusters/{name}/collectors/{id}", httpapi.RightRead, 0},
	{"PUT /v1/clusters/{name}/collectors/{id}", httpapi.RightCollect, consensus},
	{"DELETE /v1/clusters/{name}/collectors/{id}", httpapi.RightCollect, consensus},
	{"POST /v1/clusters/{name}/collectors/{id}/drain?undo", httpapi.RightOperate, consensus | forPage},
	{"GET /v1/clusters/{name}/inheritance", httpapi.RightCollect, consensus},

	{"POST /v1/certificate", httpapi.RightFollow, 0},
	{"GET /v1/tunnel?node&every&rtt", httpapi.RightFollow, consensus},
	{"GET /v1/tunnel/{address}?local", httpapi.RightFollow, consensus},
	{"GET /v1/tunnels?version&node", httpapi.RightRead, consensus | proxied},
	{"GET /v1/tunnels/{node}?via", httpapi.RightRead, consensus},
	{"GET /v1/reach/{address}", httpapi.RightFollow, consensus},

	{"GET /v1/members", httpapi.RightRead, consensus},
	{"GET /v1/members/{node}", httpapi.RightRead, consensus},
	{"DELETE /v1/members/{node}", httpapi.RightOperate, consensus},
	{"GET /v1/health", httpapi.RightRead, consensus},
	{"GET /v1/snapshot", httpapi.RightRead, consensus},
	{"PUT /v1/snapshot?force", httpapi.RightOperate, consensus},
	{"PUT /v1/backup", httpapi.RightOperate, consensus},
	{"POST /v1/leader/transfer", httpapi.RightOperate, consensus},
	{"POST /v1/leave?force&node", httpapi.RightOperate, consensus | proxied},
	{"POST /v1/rejoin?node", httpapi.RightOperate, consensus | proxied},
	{"POST /v1/internal/generation", httpapi.RightMember, consensus},
	{"GET /v1/internal/settings", httpapi.RightMember, 0},
	{"GET /v1/internal/notified?webhook", httpapi.RightMember, 0},
	{"POST /v1/internal/bootstrap-check", httpapi.RightMember, consensus},

	{"GET /v1/sites", httpapi.RightRead, consensus},
	{"DELETE /v1/sites/{site}?force", httpapi.RightOperate, consensus | forPage},
	{"POST /v1/sites/rights", httpapi.RightOperate, consensus | forPage},
	{"POST /v1/internal/devices", httpapi.RightMember, consensus},
	{"POST /v1/internal/grants", httpapi.RightMember, consensus},
	{"POST /v1/sites/revoke", httpapi.RightOperate, consensus | forPage},
	{"POST /v1/sites/adopt", httpapi.RightOperate, consensus},
	{"POST /v1/sites/{site}/replace", httpapi.RightOperate, consensus},
	{"POST /v1/sites/{site}/drain?undo", httpapi.RightFollow, consensus},
	{"POST /v1/sites/{site}/leave", httpapi.RightFollow, consensus},
	{"GET /v1/sites/{site}/first", httpapi.RightFollow, consensus},
	{"POST /v1/internal/sites", httpapi.RightMember, consensus},

	{"GET /v1/ca", httpapi.RightNone, 0},
	{"GET /v1/keys/dependents", httpapi.RightRead, consensus},
	{"POST /v1/keys/carry", httpapi.RightOperate, consensus},
	{"POST /v1/internal/approvals", httpapi.RightMember, consensus},
	{"GET /v1/tokens", httpapi.RightOperate, 0},
	{"POST /v1/tokens", httpapi.RightOperate, 0},
	{"DELETE /v1/tokens/{id}", httpapi.RightOperate, 0},
	{"POST /v1/invitations", httpapi.RightOperate, consensus | invites},
	{"POST /v1/login-links?invite", httpapi.RightRead, 0},
	{"POST /v1/internal/tokens", httpapi.RightMember, 0},

	{"GET /register?cluster&id&address&port", httpapi.RightLegacy, consensus},
	{"GET /remove?id", httpapi.RightLegacy, consensus},
	{"GET /clusters", httpapi.RightFollow, 0},
}

// pages lists the routes of the web page, which are not part of the API. A login link needs the routes
// without a right.
var pages = []Route{
	{"GET /{$}", httpapi.RightRead, pageFile},
	{"GET /page/{file}", httpapi.RightRead, pageFile},

	{"GET " + httpapi.PathLogin, httpapi.RightNone, pageFile},
	{"GET /page/login.js", httpapi.RightNone, pageFile},
	{"GET /page/session.js", httpapi.RightNone, pageFile},
	{"GET /page/base.css", httpapi.RightNone, pageFile},
	{"GET /page/favicon.svg", httpapi.RightNone, pageFile},
	{"POST /page/session", httpapi.RightNone, 0},
	{"DELETE /page/session", httpapi.RightNone, 0},
}

// Routes returns the routes of the API, without the routes of the web page.
func Routes() []Route { return slices.Clone(api) }

// Pattern returns the method and the path, which identify the route in [Handlers].
func (rt Route) Pattern() string {
	pattern, _, _ := strings.Cut(rt.Request, "?")
	return pattern
}

// AllowsSession reports whether a session of the web page may use the route.
func (rt Route) AllowsSession() bool { return rt.has(forPage | pageFile) }

// Invites reports whether the route creates invitations, which a session may do only by an explicit right.
func (rt Route) Invites() bool { return rt.has(invites) }

// IsPageFile reports whether the route serves the web page, its static files or its display data.
func (rt Route) IsPageFile() bool { return rt.has(pageFile) }

func (rt Route) has(traits trait) bool { return rt.traits&traits != 0 }

// checkQuery rejects unknown parameters of a modifying request, because a typo would change its effect. A read request
// about one node is checked only for "node" and "all", because its response would pass for the response of other nodes.
func (rt Route) checkQuery(r *Request) error {
	if rt.Request == "" || r.URL.RawQuery == "" {
		return nil
	}
	_, list, _ := strings.Cut(rt.Request, "?")
	known := strings.Split(list, "&")
	lacks := func(key string) bool { return r.URL.Query().Has(key) && !slices.Contains(known, key) }
	isRead := strings.HasPrefix(rt.Request, "GET ")
	isLocal := r.URL.Query().Has("local") && slices.Contains(known, "local")
	if lacks("node") && (isLocal || !isRead) {
		return BadQuery("this request is not forwarded to another node; omit the parameter node, or send the request to that node")
	}
	if lacks("all") && rt.has(proxied) {
		return BadQuery("this request is about one node; omit the parameter all, and select a node with the parameter node")
	}
	if isRead {
		return nil
	}
	q, err := r.Query()
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(q)) {
		if list == "" {
			return BadQuery("unknown parameter %.40q: this request takes no parameters; nothing was changed", key)
		}
		if !slices.Contains(known, key) {
			return BadQuery("unknown parameter %.40q: this request takes only %s; nothing was changed", key, strings.Join(known, ", "))
		}
	}
	return nil
}
