package access

import (
	"net/http"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Identify returns the credentials of a request that [Control.Authorize] has accepted. The result is empty
// for a member and in an open network.
func (c *Control) Identify(r *http.Request) httpapi.Caller {
	if c.guard == nil {
		return httpapi.Caller{}
	}
	token := peerOf(r.Context()).token
	caller := httpapi.Caller{Node: c.guard.PeerOf(r.TLS).Client, Site: token.Holder, Token: token.ID, Expires: token.Expires}
	for _, scope := range token.Scopes {
		if _, cluster, found := strings.Cut(scope, ":"); found && cluster != "*" {
			caller.Clusters = append(caller.Clusters, cluster)
		}
	}
	return caller
}
