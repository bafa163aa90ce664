package httpapi

import (
	"net/http"
	"net/netip"
	"strings"
	"time"
)

// Right is a permission that a request requires.
type Right string

// The rights.
const (
	RightNone    Right = ""         // needs no authentication and no Host check
	RightDeliver Right = "deliver"  // put files into the inbox of a cluster
	RightFollow  Right = "follow"   // see the collectors of a cluster
	RightRead    Right = "read"     // see the state of a node
	RightCollect Right = "collect"  // register collectors of a cluster
	RightLegacy  Right = "original" // register through the legacy endpoints
	RightOperate Right = "operate"  // make any other change
	RightMember  Right = "member"   // act on behalf of another node
	RightNode    Right = "node"     // act as the client node named in the cluster argument
)

// EveryCluster is the cluster argument of [Authorize] that means all clusters.
const EveryCluster = "*"

// Authorize returns nil if a request has a right, and otherwise [ErrNoToken] or [ErrForbidden].
// cluster is the cluster concerned, "*" for all clusters, or empty. If it is empty, [RightFollow]
// for any cluster is sufficient.
//
// Authorize is called before the body is read and must be safe for concurrent use. A nil Authorize
// allows everything.
type Authorize func(r *http.Request, right Right, cluster string) error

// Check calls a. It returns nil if a is nil or right is RightNone.
func (a Authorize) Check(r *http.Request, right Right, cluster string) error {
	if a == nil || right == RightNone {
		return nil
	}
	return a(r, right, cluster)
}

// Caller describes the credentials of a request that has been authorized. Fields that do not apply
// are empty.
type Caller struct {
	Node     string    // id of the client node, from its certificate
	Site     string    // the name that the token was issued for
	WorkerOf string    // the invitation's name, if workers share the token; Site is then the worker's name
	Token    string    // id of the token
	Expires  time.Time // of the token
	Clusters []string  // the clusters that the token's scopes name
	Collects []string  // the clusters that the token may collect for; may have EveryCluster
	Revision uint64    // of the site's rights in the token
	Key      string    // id of the network key that signed the token
	// Rights is nil unless the site's rights have changed since its invitation, and its token differs from its grant.
	Rights *TokenRights
}

// IsEncrypted reports whether the client uses TLS. A loopback address alone does not show that, because a TCP
// proxy gives other hosts such an address. A proxy on this machine that terminates TLS says so in
// X-Forwarded-Proto.
func IsEncrypted(r *http.Request) bool {
	if r.TLS != nil {
		return true
	}
	from, err := netip.ParseAddr(RemoteIP(r))
	return err == nil && from.IsLoopback() && IsProxiedTLS(r)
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
