package admin

import (
	"context"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Handler serves a request that has passed the checks of its route. It may return an error only if it
// has written nothing. The error then becomes a problem document.
type Handler func(w http.ResponseWriter, r *Request) error

// Handlers holds the handlers of one part of a node, by [Route.Pattern].
type Handlers map[string]Handler

// FromHTTP adapts a handler that always writes its own response.
func FromHTTP(h http.Handler) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		h.ServeHTTP(w, r.Request)
		return nil
	}
}

// Config configures a server. All fields are optional.
type Config struct {
	// Hosts are the host names, without ports, that clients may use in addition to IP addresses and
	// localhost. See [New].
	Hosts []string
	// Authorize checks the rights of each request. Nil allows everything.
	Authorize httpapi.Authorize
	// Identify returns the credentials of an authorized request.
	Identify func(*http.Request) httpapi.Caller
	// Page serves the web page at / and below /page/.
	Page http.Handler
	// ResolveSession replaces the secret of a page's session in a request by the token that it stands
	// for. It returns a request even with an error.
	ResolveSession func(*http.Request, Route) (*http.Request, error)
	// Reject may replace the problem document for a failed request. It reports whether it has responded.
	Reject func(w http.ResponseWriter, r *Request, err error) bool
	// At returns a client for the node with the given id or name, or nil for this node. change says that
	// the request modifies state. The other node sees the request as coming from this node, so At must fail
	// if this node may not make the change on the caller's behalf. ctx is the request's context.
	At func(ctx context.Context, node string, change bool) (*httpapi.Client, error)
	// ViewOf returns the view of the node with the given id or name, or of this node for "".
	ViewOf func(node string) View
	// Names lets requests select collectors and queues by name. Without it, they need ids.
	Names Names
	// LoadZone looks up the time zone in a time of a request. The default is [time.LoadLocation].
	LoadZone func(name string) (*time.Location, error)
	// Logger gets a line for every request that changes something; nil discards.
	Logger *slog.Logger
}

type server struct {
	cfg       Config
	isOwnHost func(host string) bool
	origin    *http.CrossOriginProtection

	tokenWarned atomic.Int64 // time of the last warning about a rejected token, in Unix nanoseconds
}

// New returns a server for the route table with the handlers of the given parts. It panics if a handler
// has no route, or a route has two handlers. A route without a handler responds 404, or 501 with the code
// static-network if it needs a consensus network.
//
// An unencrypted request is rejected with 403 unless its Host is an IP address, localhost or one of
// cfg.Hosts. Otherwise a web page could reach a node on loopback through DNS rebinding (etcd
// CVE-2018-1099). Routes without a right accept any Host. Cross-origin browser requests that change
// state are rejected too. GET changes nothing, except for /register and /remove, which reject all
// requests from web pages. Responses are never cached.
//
// The server is safe for concurrent use. A long poll ends with its request's context, so an HTTP server
// that shuts down should cancel its base context first.
func New(cfg Config, parts ...Handlers) http.Handler {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.ViewOf == nil {
		cfg.ViewOf = func(string) View { return verbatim{} }
	}
	if cfg.LoadZone == nil {
		cfg.LoadZone = time.LoadLocation
	}
	s := &server{cfg: cfg, isOwnHost: allowHosts(cfg.Hosts), origin: http.NewCrossOriginProtection()}
	mux := s.mux(merge(append(slices.Clip(parts), s.handlers())))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
		mux.ServeHTTP(w, r)
	})
}

// handlers returns the handlers that need no part of a node.
func (s *server) handlers() Handlers {
	own := Handlers{"GET /healthz": healthz, "GET /v1/openapi.yaml": openAPI}
	for _, rt := range pages {
		if rt.IsPageFile() && s.cfg.Page != nil {
			own[rt.Pattern()] = FromHTTP(s.cfg.Page)
		}
	}
	return own
}

// healthz reports only that the process serves requests.
func healthz(w http.ResponseWriter, _ *Request) error { return WriteText(w, http.StatusOK, "ok") }

func openAPI(w http.ResponseWriter, _ *Request) error {
	w.Header().Set("Content-Type", "application/yaml")
	_, _ = io.WriteString(w, httpapi.OpenAPI) // the client may have disconnected
	return nil
}

func merge(parts []Handlers) Handlers {
	all := Handlers{}
	routes := slices.Concat(api, pages)
	for _, part := range parts {
		for pattern, h := range part {
			if !slices.ContainsFunc(routes, func(rt Route) bool { return rt.Pattern() == pattern }) {
				panic("admin: " + pattern + " is not in the route table; add it with its right to httpapi/admin/routes.go")
			}
			if all[pattern] != nil {
				panic("admin: " + pattern + " has two handlers")
			}
			all[pattern] = h
		}
	}
	return all
}

// mux returns a mux for all routes. An unsupported method on a known path gets a 405 with an Allow
// header. An unknown path gets a 404.
func (s *server) mux(handlers Handlers) *http.ServeMux {
	paths := map[string]map[string]http.Handler{} // by method
	for _, rt := range slices.Concat(api, pages) {
		method, path, _ := strings.Cut(rt.Pattern(), " ")
		if paths[path] == nil {
			paths[path] = map[string]http.Handler{}
		}
		paths[path][method] = s.guard(rt, withTraits(rt, handlers[rt.Pattern()]))
	}
	mux := http.NewServeMux()
	for path, methods := range paths {
		mux.Handle(path, s.byMethod(methods))
	}
	mux.Handle("/", s.guard(Route{Right: httpapi.RightRead}, unknownPath))
	return mux
}

func (s *server) byMethod(methods map[string]http.Handler) http.Handler {
	allowed := strings.Join(slices.Sorted(maps.Keys(methods)), ", ")
	unsupported := s.guard(Route{Right: httpapi.RightRead}, func(w http.ResponseWriter, _ *Request) error {
		w.Header().Set("Allow", allowed)
		return httpapi.Problemf(httpapi.ErrMethod, "this path supports only %s", allowed)
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		method := r.Method
		if method == http.MethodHead {
			method = http.MethodGet
		}
		h, found := methods[method]
		if !found {
			h = unsupported
		}
		h.ServeHTTP(w, r)
	})
}

// withTraits returns the complete handler of a route. h is nil if no part serves the route.
func withTraits(rt Route, h Handler) Handler {
	switch {
	case h == nil && rt.has(consensus):
		h = staticNetwork
	case h == nil:
		h = unknownPath
	}
	if rt.has(proxied) {
		h = proxyByNode(h)
	}
	if wrap := presentations[rt.Pattern()]; wrap != nil {
		h = wrap(h)
	}
	if rt.Pattern() == "GET /v1/queues" {
		h = selectQueue(h)
	}
	if steps := translations[rt.Pattern()]; steps != nil {
		h = translate(h, steps)
	}
	return h
}

func unknownPath(_ http.ResponseWriter, r *Request) error {
	return httpapi.Problemf(httpapi.ErrNotFound, "unknown path %q", r.URL.Path)
}

// staticNetwork rejects a request that needs a consensus network.
func staticNetwork(http.ResponseWriter, *Request) error {
	return httpapi.Problemf(httpapi.ErrStaticNetwork,
		"this node is in a static network, which has no members and reads its clusters from a file; "+
			"to change the clusters, edit the file named by network.static and send the node a SIGHUP")
}

// On returns a handler that calls serve on a part that not every node has, such as a running member. find returns
// the part, or the error for the response.
func On[Part any](find func() (Part, error), serve func(Part, http.ResponseWriter, *Request) error) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		part, err := find()
		if err != nil {
			return err
		}
		return serve(part, w, r)
	}
}

// OnParsed is like [On] for a request with input. It calls parse before find, so a malformed request gets the same
// response from a node with the part and from a node without it.
func OnParsed[Part, Input any](find func() (Part, error), parse func(*Request) (Input, error),
	serve func(Part, http.ResponseWriter, *Request, Input) error) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		input, err := parse(r)
		if err != nil {
			return err
		}
		part, err := find()
		if err != nil {
			return err
		}
		return serve(part, w, r, input)
	}
}

// Body is a parser for [OnParsed] that calls [Request.Decode].
func Body[Input any](r *Request) (Input, error) {
	var input Input
	err := r.Decode(&input)
	return input, err
}

// Flag returns a parser for [OnParsed] that calls [Request.Flag].
func Flag(key string) func(*Request) (bool, error) {
	return func(r *Request) (bool, error) { return r.Flag(key) }
}
