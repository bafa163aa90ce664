package httpapi

import (
	_ "embed"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// openAPIDocument describes all admin routes and the collector's port. Tests check it against both.
// Its paths are written by hand, and most of its schemas are generated from this package's types.
//
//go:generate go test -run ^TestGenerated -update .
//go:embed openapi.yaml
var openAPIDocument []byte

func openAPI(w http.ResponseWriter, _ *http.Request) error {
	w.Header().Set("Content-Type", "application/yaml")
	_, _ = w.Write(openAPIDocument) // the client may have disconnected
	return nil
}

// apiFunc serves a request. It may return an error only if it has written nothing. The error then
// becomes a problem document.
type apiFunc func(w http.ResponseWriter, r *http.Request) error

// route is one entry of the route table.
type route struct {
	method string // GET serves HEAD too
	path   string // with its query parameters, as in "/path?a&b"
	right  Right
	serve  apiFunc
}

// routes returns the routes of the admin API. transfer.Collector documents the routes of a
// collector's port, which all need [RightDeliver].
func (a *admin) routes() []route {
	return []route{
		{"GET", "/healthz", RightNone, healthz},
		{"GET", "/readyz?noleader", RightNone, a.readyz},
		{"GET", "/metrics", RightRead, a.metrics()},
		{"GET", "/v1/openapi.yaml", RightRead, openAPI},
		{"GET", "/v1/status", RightRead, a.status},
		{"GET", "/v1/spools?all", RightRead, a.spools},
		{"GET", "/v1/activity", RightRead, a.activity},
		{"GET", "/v1/trace?name&latest&local&site&before", RightRead, a.trace},
		{"GET", "/v1/history?since&until&match&cluster&site&format", RightRead, a.history},
		{"GET", "/v1/history/page?since&until&match&cluster&after&limit", RightRead, a.historyPage},
		{"POST", "/v1/resend?node", RightOperate, a.proxyByNode(a.resend)},
		{"POST", "/v1/reload", RightOperate, a.reload},
		{"POST", "/v1/pause?node", RightOperate, a.proxyByNode(a.pause)},
		{"POST", "/v1/resume?node", RightOperate, a.proxyByNode(a.resume)},

		{"GET", "/v1/dead?spool&collector&cluster&code&name&before&after&limit&node", RightRead, a.hideOutput(a.proxyByNode(a.dead))},
		{"POST", "/v1/dead/retry?node", RightOperate, a.proxyByNode(a.retryDeadAll)},
		{"POST", "/v1/dead/remove?node", RightOperate, a.proxyByNode(a.removeDeadAll)},
		{"DELETE", "/v1/dead/{id}", RightOperate, a.removeDead},
		{"POST", "/v1/dead/{id}/retry", RightOperate, a.retryDead},

		{"GET", "/v1/queues?node", RightRead, a.proxyByNode(a.queues)},
		{"POST", "/v1/queues/move?node", RightOperate, a.proxyByNode(a.moveQueue)},
		{"POST", "/v1/queues/drop?node", RightOperate, a.proxyByNode(a.dropQueue)},
		{"POST", "/v1/queues/skip?node", RightOperate, a.proxyByNode(a.skipInQueue)},

		{"GET", "/v1/clusters?index&wait&consistent&site", RightFollow, a.clusters},
		{"POST", pathWatch + "?index&tag&wait&alive&every&site&report", RightFollow, a.withNetwork(a.watch)},
		{"GET", "/v1/clusters/{name}", RightFollow, a.cluster},
		{"PUT", "/v1/clusters/{name}", RightOperate, a.withNetwork(a.putCluster)},
		{"DELETE", "/v1/clusters/{name}", RightOperate, a.withNetwork(a.deleteCluster)},
		{"PUT", "/v1/clusters/{name}/collectors/{id}", RightCollect, a.withNetwork(a.putCollector)},
		{"DELETE", "/v1/clusters/{name}/collectors/{id}", RightCollect, a.withNetwork(a.deleteCollector)},
		{"POST", "/v1/clusters/{name}/collectors/{id}/drain?undo", RightOperate, a.withNetwork(a.drain)},

		{"POST", pathCertificate, RightFollow, a.certificate},
		{"GET", "/v1/tunnel?node&every&rtt", RightFollow, a.withGateway(parkTunnel)},
		{"GET", "/v1/tunnel/{address}?local", RightFollow, a.withGateway(connectTunnel)},
		{"GET", "/v1/tunnels?version", RightRead, a.withGateway(listTunnels)},
		{"GET", "/v1/reach/{address}", RightFollow, a.withGateway(testReach)},

		{"GET", "/v1/members", RightRead, a.withNetwork(a.members)},
		{"DELETE", "/v1/members/{node}", RightOperate, a.withNetwork(a.removeMember)},
		{"GET", "/v1/health", RightRead, a.withNetwork(health)},
		{"GET", pathSnapshot, RightRead, a.withNetwork(saveSnapshot)},
		{"PUT", pathSnapshot + "?force", RightOperate, a.withNetwork(a.loadSnapshot)},
		{"POST", "/v1/leader/transfer", RightOperate, a.withNetwork(a.transfer)},
		{"POST", "/v1/leave", RightOperate, a.withNetwork(a.leave)},
		{"POST", "/v1/internal/bootstrap-check", RightMember, a.withNetwork(probe)},

		{"GET", pathSites, RightRead, a.withSites(listSites)},
		{"DELETE", pathSites + "/{site}?force", RightOperate, a.withSites(a.removeSite)},
		{"POST", pathSites + "/{site}/leave", RightFollow, a.withSites(a.leaveSite)},
		{"POST", pathShareSites, RightMember, a.withSites(mergeSites)},

		{"GET", pathCA, RightNone, a.withTokens(caCertificates)},
		{"GET", pathTokens, RightOperate, a.withTokens(listTokens)},
		{"POST", pathTokens, RightOperate, a.withTokens(a.newToken)},
		{"DELETE", pathTokens + "/{id}", RightOperate, a.withTokens(a.revokeToken)},
		{"POST", pathLoginLinks, RightRead, a.newLoginLink},
		{"POST", pathPutToken, RightMember, a.withTokens(a.putToken)},

		{"GET", pathRegister + "?cluster&id&address&port", RightLegacy, a.withNetwork(a.register)},
		{"GET", pathRemove + "?id", RightLegacy, a.withNetwork(a.unregister)},
		{"GET", pathClusters, RightFollow, a.legacyClusters},
	}
}

const (
	pathIndex    = "/{$}" // matches only /
	pathPageFile = "/page/{file}"
)

// pages returns the routes of the web page, which are not part of the API. A login link needs the routes
// without a right.
func (a *admin) pages() []route {
	return []route{
		{"GET", pathIndex, RightRead, a.page},
		{"GET", pathPageFile, RightRead, a.page},

		{"GET", PathLogin, RightNone, a.page},
		{"GET", "/page/login.js", RightNone, a.page},
		{"GET", "/page/session.js", RightNone, a.page},
		{"GET", "/page/base.css", RightNone, a.page},
		{"GET", "/page/favicon.svg", RightNone, a.page},
		{"POST", pathSession, RightNone, a.startSession},
		{"DELETE", pathSession, RightNone, a.endSession},
	}
}

// checkQuery rejects unknown parameters of a modifying request, because a typo would change its
// effect. Read requests are not checked.
func (rt route) checkQuery(r *http.Request) error {
	if rt.method == "" || rt.method == http.MethodGet || r.URL.RawQuery == "" {
		return nil
	}
	q, err := query(r)
	if err != nil {
		return err
	}
	_, list, _ := strings.Cut(rt.path, "?")
	known := strings.Split(list, "&")
	for _, key := range slices.Sorted(maps.Keys(q)) {
		if list == "" {
			return badQuery("unknown parameter %.40q: this request takes no parameters; nothing was changed", key)
		}
		if !slices.Contains(known, key) {
			return badQuery("unknown parameter %.40q: this request takes only %s; nothing was changed", key, strings.Join(known, ", "))
		}
	}
	return nil
}

// mux returns a mux for all routes. An unsupported method on a known path gets a 405 with an Allow
// header. An unknown path gets a 404.
func (a *admin) mux() *http.ServeMux {
	mux := http.NewServeMux()
	paths := map[string]map[string]route{} // by method
	for _, r := range append(a.routes(), a.pages()...) {
		path, _, _ := strings.Cut(r.path, "?")
		if paths[path] == nil {
			paths[path] = map[string]route{}
		}
		paths[path][r.method] = r
	}
	for path, methods := range paths {
		allowed := strings.Join(slices.Sorted(maps.Keys(methods)), ", ")
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			method := r.Method
			if method == http.MethodHead {
				method = http.MethodGet
			}
			if found, ok := methods[method]; ok {
				a.serve(w, r, found)
				return
			}
			a.serve(w, r, route{right: RightRead, serve: func(w http.ResponseWriter, _ *http.Request) error {
				w.Header().Set("Allow", allowed)
				return Problemf(ErrMethod, "this path supports only %s", allowed)
			}})
		})
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		a.serve(w, r, route{right: RightRead, serve: func(http.ResponseWriter, *http.Request) error {
			return Problemf(ErrNotFound, "unknown path %q", r.URL.Path)
		}})
	})
	return mux
}

func (a *admin) page(w http.ResponseWriter, r *http.Request) error {
	if a.cfg.Page == nil {
		return Problemf(ErrNotFound, "unknown path %q", r.URL.Path)
	}
	a.cfg.Page.ServeHTTP(w, r)
	return nil
}
