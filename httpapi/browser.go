package httpapi

import (
	"net/http"
	"net/netip"
	"strings"
)

// mayChallenge reports whether a 401 response may ask for a password. A browser sends the password on the
// kind of connection that asked for it, so that connection must be encrypted. A loopback address alone does
// not show that, because a TCP proxy gives other hosts such an address. A proxy on this machine that
// terminates TLS says so in X-Forwarded-Proto.
func mayChallenge(r *http.Request) bool {
	from, err := netip.ParseAddr(remoteIP(r))
	return r.TLS != nil || err == nil && from.IsLoopback() && isProxiedTLS(r)
}

func isProxiedTLS(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("X-Forwarded-Proto"), "https")
}
