package httpapi

import (
	"net/http"
	"net/netip"
	"strings"
)

// mayChallenge reports whether a 401 response may ask for a password. A browser sends the password on the
// kind of connection that asked for it, so that connection must be encrypted. The page handles the end of
// a session itself, without a dialog.
func mayChallenge(r *http.Request) bool {
	return IsEncrypted(r) && !strings.HasPrefix(r.Header.Get("Authorization"), SessionScheme)
}

// IsEncrypted reports whether the client uses TLS. A loopback address alone does not show that, because a TCP
// proxy gives other hosts such an address. A proxy on this machine that terminates TLS says so in
// X-Forwarded-Proto.
func IsEncrypted(r *http.Request) bool {
	from, err := netip.ParseAddr(RemoteIP(r))
	return r.TLS != nil || err == nil && from.IsLoopback() && IsProxiedTLS(r)
}

// IsProxiedTLS reports whether a proxy says that it has received the request over TLS.
func IsProxiedTLS(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("X-Forwarded-Proto"), "https")
}

// RemoteIP returns the IP address that a request came from, or "".
func RemoteIP(r *http.Request) string {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return ""
	}
	return from.Addr().Unmap().String()
}
