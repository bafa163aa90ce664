package admin

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// tokenWarningInterval is the shortest time between two warnings about rejected tokens.
const tokenWarningInterval = time.Minute

// guard returns a handler that runs h only for the requests that pass the checks of rt.
func (s *server) guard(rt Route, h Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, received *http.Request) {
		r := s.newRequest(received, rt)
		err := s.admit(w, r, rt)
		if err != nil && redirectBrowser(w, r, rt.Right) {
			return
		}
		w, prettyErr := indentOnRequest(w, r) // also for a request that was not admitted
		fail := func(err error) {
			if s.cfg.Reject != nil && s.cfg.Reject(w, r, err) {
				return
			}
			if isUpload(r, rt) {
				err = explainUpload(err)
			}
			// Only the received request still shows whether it came from a session, which gets no challenge.
			s.logFailure(r, httpapi.WriteProblem(w, received, s.problemOf(rt, err)), err)
		}
		if err != nil {
			fail(err)
			return
		}
		if err := cmp.Or(prettyErr, rt.checkQuery(r)); err != nil {
			fail(err)
			return
		}
		if err := h(w, r); err != nil {
			fail(err)
		}
	})
}

// isUpload reports whether a request has no route, and looks like a request for the port of an inbox.
func isUpload(r *Request, rt Route) bool {
	sendsFile := r.Method == http.MethodPut || r.Method == http.MethodPost || r.Method == http.MethodPatch
	return sendsFile && rt.Request == "" && !strings.HasPrefix(r.URL.Path, "/v1/")
}

// explainUpload adds the way to the inboxes to any rejection, because a sender's token fails before its path does.
// It names no address, because the caller may be anonymous.
func explainUpload(err error) error {
	return httpapi.Problemf(err, "this is the admin port, which accepts no files (%s); each inbox has its own port, "+
		"from 10100 by default; %s and GET /v1/clusters list their addresses",
		httpapi.AdminProblem(err).Detail, message.Run("collectors").Mention())
}

// problemOf returns the response for an error, as it reads on this node.
func (s *server) problemOf(rt Route, err error) *httpapi.Problem {
	p := httpapi.AdminProblem(err)
	if isAnonymous := rt.Right == httpapi.RightNone || p.Status == http.StatusUnauthorized; isAnonymous {
		p.Render(verbatim{}) // the structure would describe the node
		return p
	}
	p.Render(s.cfg.ViewOf(""))
	return p
}

// admit checks the session, host, origin and rights of a request, and limits its body.
func (s *server) admit(w http.ResponseWriter, r *Request, rt Route) (err error) {
	if rt.Right != httpapi.RightNone && s.cfg.ResolveSession != nil {
		r.Request, err = s.cfg.ResolveSession(r.Request, rt)
		if err != nil {
			return err
		}
	}
	// Routes without a right skip the Host check, because load balancers and orchestrators use
	// their own names for a node. Over TLS, the certificate already prevents DNS rebinding.
	if rt.Right != httpapi.RightNone && r.TLS == nil && !s.isOwnHost(r.Host) {
		return httpapi.Problemf(httpapi.ErrForbiddenHost,
			"this node does not accept the host name %q; add it to http_names in the node's configuration, or use an IP address", bareHost(r.Host))
	}
	r.Request, err = httpapi.ReadForwarded(httpapi.ReadAwaitsElection(limitBody(w, r.Request)))
	if err != nil {
		return err
	}
	if s.origin.Check(r.Request) != nil {
		return httpapi.Problemf(httpapi.ErrCrossOrigin, "a web page from another origin (%q) may not make changes", r.Header.Get("Origin"))
	}
	if httpapi.Forwarded(r.Context()) {
		if err := r.Authorize(httpapi.RightMember, ""); err != nil {
			return err
		}
	}
	return r.Authorize(rt.Right, r.PathValue("name"))
}

// logFailure logs a rejected token or a server error, with the request ID that the client has received.
func (s *server) logFailure(r *Request, p httpapi.Problem, err error) {
	s.logRejectedToken(r, p)
	if p.Status >= http.StatusInternalServerError && p.Status != http.StatusNotImplemented && !isExpectedFailure(r, err) {
		s.cfg.Logger.Warn("admin request failed", "request_id", p.RequestID, "path", r.URL.Path, "err", err)
	}
}

// logRejectedToken logs why a token was rejected, with the same reason that the client gets. It
// logs at most once per tokenWarningInterval.
func (s *server) logRejectedToken(r *Request, p httpapi.Problem) {
	isRejection := errors.Is(&p, httpapi.ErrNoToken) || errors.Is(&p, httpapi.ErrForbidden)
	if !isRejection || r.isRejectionLogged || r.Header.Get("Authorization") == "" {
		return
	}
	if errors.Is(&p, httpapi.ErrNoToken) && strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ~") {
		return // the short form of a token, which the client now repeats in full
	}
	last := s.tokenWarned.Load()
	now := time.Now().UnixNano()
	if now-last >= int64(tokenWarningInterval) && s.tokenWarned.CompareAndSwap(last, now) {
		s.cfg.Logger.Warn("token rejected", "peer", r.RemoteAddr, "path", r.URL.Path, "request_id", p.RequestID, "reason", p.Detail)
	}
}

// isExpectedFailure reports whether a failed request need not be logged. That is the case if the
// request was canceled, as during shutdown, or if there is no leader, which the node already logs.
func isExpectedFailure(r *Request, err error) bool {
	if r.Context().Err() != nil {
		return true
	}
	leaderless := errors.Is(err, httpapi.ErrNoLeader) || errors.Is(err, httpapi.ErrNoQuorum) ||
		errors.Is(err, httpapi.ErrNotInNetwork)
	return leaderless && !errors.Is(err, httpapi.ErrNoNode)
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

// redirectBrowser sends a browser from http:// to https:// if its request needs a token. It reports whether
// it has responded. Programs get the error instead, and so does a request that has already exposed a token.
func redirectBrowser(w http.ResponseWriter, r *Request, right httpapi.Right) bool {
	opensPage := (r.Method == http.MethodGet || r.Method == http.MethodHead) && strings.Contains(r.Header.Get("Accept"), "text/html")
	usesTLS := r.TLS != nil || httpapi.IsProxiedTLS(r.Request)
	hasToken := r.Header.Get("Authorization") != ""
	if usesTLS || hasToken || !opensPage || r.Host == "" {
		return false
	}
	if err := r.Authorize(right, r.PathValue("name")); !errors.Is(err, httpapi.ErrNoToken) {
		return false
	}
	to := url.URL{Scheme: "https", Host: r.Host, Path: r.URL.Path, RawPath: r.URL.RawPath, RawQuery: r.URL.RawQuery}
	if to.Port() == "" { // a node serves both protocols on one port
		to.Host = net.JoinHostPort(to.Hostname(), "80")
	}
	// A browser would remember a permanent redirect even after the network key is removed.
	http.Redirect(w, r.Request, to.String(), http.StatusTemporaryRedirect)
	return true
}
