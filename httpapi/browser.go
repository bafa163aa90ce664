package httpapi

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
)

// mayChallenge reports whether a 401 response may ask for a password. A browser sends the password on the
// kind of connection that asked for it, so that connection must be encrypted. The page handles the end of
// a session itself, without a dialog.
func mayChallenge(r *http.Request) bool { return IsEncrypted(r) && !isSession(r) }

// IsEncrypted reports whether the client uses TLS. A loopback address alone does not show that, because a TCP
// proxy gives other hosts such an address. A proxy on this machine that terminates TLS says so in
// X-Forwarded-Proto.
func IsEncrypted(r *http.Request) bool {
	from, err := netip.ParseAddr(RemoteIP(r))
	return r.TLS != nil || err == nil && from.IsLoopback() && isProxiedTLS(r)
}

func isProxiedTLS(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("X-Forwarded-Proto"), "https")
}

// redirectBrowser sends a browser from http:// to https:// if its request needs a token. It reports whether
// it has responded. Programs get the error instead, and so does a request that has already exposed a token.
func (a *admin) redirectBrowser(w http.ResponseWriter, r *http.Request, right Right) bool {
	opensPage := (r.Method == http.MethodGet || r.Method == http.MethodHead) && strings.Contains(r.Header.Get("Accept"), "text/html")
	if r.TLS != nil || !opensPage || r.Host == "" || isProxiedTLS(r) || r.Header.Get("Authorization") != "" ||
		!errors.Is(a.cfg.Authorize.Check(r, right, r.PathValue("name")), ErrNoToken) {
		return false
	}
	to := url.URL{Scheme: "https", Host: r.Host, Path: r.URL.Path, RawPath: r.URL.RawPath, RawQuery: r.URL.RawQuery}
	if to.Port() == "" { // a node serves both protocols on one port
		to.Host = net.JoinHostPort(to.Hostname(), "80")
	}
	// A browser would remember a permanent redirect even after the network key is removed.
	http.Redirect(w, r, to.String(), http.StatusTemporaryRedirect)
	return true
}
