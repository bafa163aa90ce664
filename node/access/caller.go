package access

import (
	"net/http"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Identify returns the credentials of a request that [Control.Authorize] has accepted. The result is empty
// for a member and in an open network.
func (c *Control) Identify(r *http.Request) httpapi.Caller {
	if c.guard == nil {
		return httpapi.Caller{}
	}
	token := peerOf(r.Context()).token
	node := c.guard.PeerOf(r.TLS).Client
	caller := httpapi.Caller{Node: node, Site: token.NameOf(node), Token: token.ID, Expires: token.Expires, Revision: token.Revision}
	if token.IsForWorkers() {
		caller.WorkerOf = token.Holder
	}
	if token.ID != "" {
		caller.Key = token.Key.String()
	}
	if signed := peerOf(r.Context()).signed; signed.Revision > 0 {
		table, _ := c.network.Table()
		if grant, _ := table.Grant(signed.ID); hasOtherRights(signed, grant) {
			caller.Rights = new(rightsIn(signed))
		}
	}
	if token.May(keyring.ScopeAdmin) {
		caller.Collects = []string{httpapi.EveryCluster}
	}
	for _, scope := range token.Scopes {
		if cluster, found := strings.CutPrefix(scope, keyring.ScopeCollect); found {
			caller.Collects = append(caller.Collects, cluster)
		}
		if _, cluster, found := strings.Cut(scope, ":"); found && cluster != "*" {
			caller.Clusters = append(caller.Clusters, cluster)
		}
	}
	return caller
}

// Sender returns the credentials of an upload that [Control.Authorize] has accepted.
func (c *Control) Sender(r *http.Request) spool.Sender {
	if c.guard == nil {
		return spool.Sender{Proof: spool.ProofUnavailable}
	}
	from := peerOf(r.Context())
	who := c.guard.PeerOf(r.TLS)
	token := from.token
	switch {
	case who.Member:
		return spool.Sender{Proof: spool.ProofMember}
	case token.ID == "" && who.Client == "":
		return spool.Sender{Proof: spool.ProofNone}
	case token.ID == "":
		token, _ = keyring.Granted(r.TLS, time.Time{}) // Authorize has checked the expiry
	}
	return spool.Sender{Proof: spool.ProofToken, Token: token.ID, Name: token.NameOf(who.Client), Node: who.Client}
}

// MayCollect reports whether the sender of an authorized upload may also receive the files of a cluster. Unlike
// [Control.Authorize], it accepts a certificate, with which a site sends to other sites.
func (c *Control) MayCollect(r *http.Request, cluster string) bool {
	if c.guard == nil {
		return true
	}
	who := c.guard.PeerOf(r.TLS)
	token := peerOf(r.Context()).token
	switch {
	case who.Member:
		return true
	case token.ID != "":
		return token.MayCollect(cluster)
	case who.Client == "":
		return r.TLS == nil && c.guard.Rules().Plain
	}
	table, _ := c.network.Table()
	return withoutWithdrawn(keyring.GrantedToCollect(r.TLS), table).MayCollect(cluster)
}
