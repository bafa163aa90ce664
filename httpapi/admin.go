package httpapi

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Node is the interface that the admin API needs from a node, apart from [Network].
type Node interface {
	Reporter
	Queues
	DeadLetters
	Pauses
	// ReloadFile rereads the node's configuration and applies it. It returns within half a minute,
	// with ErrUnavailable if the reload is still in progress.
	ReloadFile(ctx context.Context) (Reloaded, error)
}

// Reporter reports the current state of a node. Its methods must be safe for concurrent use and,
// except for Clusters, must not wait for a disk or a peer.
type Reporter interface {
	Status() Status
	Spools() Spools
	// Blocked explains why the node cannot receive or send files, regardless of whether there is a
	// leader. It returns "" if the node can do both.
	Blocked() string
	// Clusters returns the table once its index exceeds index. If wait expires or ctx ends first,
	// it returns the current table. An error becomes a problem document.
	Clusters(ctx context.Context, index uint64, wait time.Duration) (Clusters, error)
	// NetworkNumbers reports false if no numbers are available: in a static network, while the node
	// starts or stops, and at a client node whose server does not provide them.
	NetworkNumbers() (NetworkNumbers, bool)
}

// AdminConfig configures the admin API.
type AdminConfig struct {
	Node Node
	// Network is the node's part in a consensus network. It is nil in a static network.
	Network Network
	// Sites tracks the client nodes. Nil disables their reports and the routes for sites.
	Sites Sites
	// Identify returns the credentials of an authorized request. It is required if both Sites and
	// Authorize are set.
	Identify func(*http.Request) Caller
	// Overview queries all nodes. Nil disables the requests that need it.
	Overview Overview
	// Activity returns the node's traffic in the last hour. Nil disables its route.
	Activity func() Activity
	// History lists deliveries, and Resender sends archived files again. Nil disables their routes.
	History  Historian
	Resender Resender
	// Page serves the web page at / and below /page/. Nil disables the page.
	Page http.Handler
	// PublicAddress is the host:port at which other machines reach the page, or "" if it is unknown.
	PublicAddress string
	// Tokens manages the network's tokens. Nil disables the token routes.
	Tokens Tokens
	// Gateway serves the tunnels of sites. It is nil unless the node is a member.
	Gateway Gateway
	// Registry holds the metrics for /metrics; nil means an empty registry. If Network is set, the
	// API adds relay_network_blocked_polls to it.
	Registry *prometheus.Registry
	// Hosts are the host names, without ports, that clients may use in addition to IP addresses and
	// localhost. See [NewAdmin].
	Hosts []string
	// Authorize checks the rights of each request. Nil allows everything.
	Authorize Authorize
	// Certify issues credentials for a client node's public key. The result is encoded as JSON, and
	// ctx is the request's context. Certify is nil if there is no network key.
	Certify func(ctx context.Context, key []byte) (any, error)
	// Logger gets a line for every request that changes something; nil discards.
	Logger *slog.Logger
}

// NewAdmin returns the handler for the admin API and the legacy endpoints of bucket-relay for
// Node.js. If cfg.Network is nil, routes that need a consensus network respond 501 with the code
// static-network.
//
// An unencrypted request is rejected with 403 unless its Host is an IP address, localhost or one of
// cfg.Hosts. Otherwise a web page could reach a node on loopback through DNS rebinding (etcd
// CVE-2018-1099). /healthz and /readyz accept any Host. Cross-origin browser requests that change
// state are rejected too. GET changes nothing, except for /register and /remove, which reject all
// requests from web pages. Responses are never cached.
//
// The handler is safe for concurrent use. A waiting GET /v1/clusters ends with its request's
// context, so a server that shuts down should cancel its base context first.
func NewAdmin(cfg AdminConfig) http.Handler {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Registry == nil {
		cfg.Registry = prometheus.NewRegistry()
	}
	a := &admin{cfg: cfg, isOwnHost: allowHosts(cfg.Hosts), origin: http.NewCrossOriginProtection()}
	a.cookieName = cookiePrefix + rand.Text()[:8]
	if cfg.Network != nil {
		registerPolls(cfg.Registry, &a.polls)
	}
	mux := a.mux()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'")
		mux.ServeHTTP(w, r)
	})
}

type admin struct {
	cfg       AdminConfig
	isOwnHost func(host string) bool
	origin    *http.CrossOriginProtection
	polls     atomic.Int64 // number of waiting long polls
	shared    sharedTable  // the response that those polls share
	snapshots snapshots    // the tables that the polls of sites share

	logins     logins
	cookieName string // differs between nodes, because the ports of a host share their cookies

	tokenWarned atomic.Int64 // time of the last warning about a rejected token, in Unix nanoseconds
}

// serve runs the handler of a route, or writes an error response. Server errors are logged with
// the request ID that the client receives.
func (a *admin) serve(w http.ResponseWriter, r *http.Request, rt route) {
	r, err := a.resolveSession(r, rt)
	if err == nil {
		r, err = a.admit(w, r, rt.right)
	}
	if err != nil && a.redirectBrowser(w, r, rt.right) {
		return
	}
	if err == nil {
		err = rt.checkQuery(r)
	}
	if err == nil {
		err = rt.serve(w, withIndexSlot(r))
	}
	if err == nil {
		return
	}
	if isLegacyCaller(r) {
		a.rejectLegacy(w, r, err)
		return
	}
	p := WriteProblem(w, r, AdminProblem(err))
	a.logRejectedToken(r, p)
	if p.Status >= http.StatusInternalServerError && p.Status != http.StatusNotImplemented && !isExpectedFailure(r, err) {
		a.cfg.Logger.Warn("admin request failed", "request_id", p.RequestID, "path", r.URL.Path, "err", err)
	}
}

// admit checks the host, origin and rights of a request, and limits its body.
func (a *admin) admit(w http.ResponseWriter, r *http.Request, right Right) (*http.Request, error) {
	// Routes without a right skip the Host check, because load balancers and orchestrators use
	// their own names for a node. Over TLS, the certificate already prevents DNS rebinding.
	if right != RightNone && r.TLS == nil && !a.isOwnHost(r.Host) {
		return r, Problemf(ErrForbiddenHost,
			"this node does not accept the host name %q; add it to http_names in the node's configuration, or use an IP address", bareHost(r.Host))
	}
	r, err := ReadForwarded(limitBody(w, r))
	if err != nil {
		return r, err
	}
	if a.origin.Check(r) != nil {
		return r, Problemf(ErrCrossOrigin, "a web page from another origin (%q) may not make changes", r.Header.Get("Origin"))
	}
	if Forwarded(r.Context()) {
		if err := a.cfg.Authorize.Check(r, RightMember, ""); err != nil {
			return r, err
		}
	}
	return r, a.cfg.Authorize.Check(r, right, r.PathValue("name"))
}

// isExpectedFailure reports whether a failed request need not be logged. That is the case if the
// request was canceled, as during shutdown, or if there is no leader, which the node already logs.
func isExpectedFailure(r *http.Request, err error) bool {
	leaderless := errors.Is(err, ErrNoLeader) || errors.Is(err, ErrNoQuorum) || errors.Is(err, ErrNotInNetwork)
	return r.Context().Err() != nil || leaderless && !errors.Is(err, ErrNoNode)
}

// allowHosts returns a function that reports whether a Host header is an IP address, localhost or
// one of names. The port and letter case are ignored.
func allowHosts(names []string) func(host string) bool {
	known := map[string]bool{"localhost": true}
	for _, name := range names {
		known[bareHost(name)] = true
	}
	return func(host string) bool {
		bare := bareHost(host)
		if _, err := netip.ParseAddr(bare); err == nil {
			return true
		}
		return known[bare]
	}
}

// bareHost strips the port, brackets and a trailing dot from host, and converts it to lower case.
func bareHost(host string) string {
	if name, port, err := net.SplitHostPort(host); err == nil && strings.Trim(port, "0123456789") == "" {
		host = name
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	return strings.ToLower(strings.TrimSuffix(host, "."))
}
