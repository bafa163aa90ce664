package network

import (
	"maps"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/fleet"
)

// Handlers returns the handlers of the admin API for members, clusters, collectors, snapshots and sites. A
// static network has none. markLate sets the field Late in the list of sites.
//
// Changes are forwarded to the leader. Any error other than ErrNoLeader and ErrNoQuorum means that nothing
// was changed.
func (n *Network) Handlers(markLate func([]httpapi.Site)) admin.Handlers {
	if n.isStatic() {
		return nil
	}
	handlers := admin.Handlers{
		"GET /v1/members":                   n.serveMembers,
		"DELETE /v1/members/{node}":         n.serveRemoveMember,
		"GET /v1/health":                    n.serveHealth,
		"POST /v1/leader/transfer":          n.serveTransfer,
		"POST /v1/leave":                    n.serveLeave,
		"POST /v1/internal/bootstrap-check": n.serveProbe,
		"POST /v1/internal/grants":          n.servePutGrants,

		"PUT /v1/clusters/{name}":                        n.servePutCluster,
		"DELETE /v1/clusters/{name}":                     n.serveDeleteCluster,
		"PUT /v1/clusters/{name}/collectors/{id}":        n.servePutCollector,
		"DELETE /v1/clusters/{name}/collectors/{id}":     n.serveDeleteCollector,
		"POST /v1/clusters/{name}/collectors/{id}/drain": n.serveDrain,
		"GET /v1/clusters/{name}/inheritance":            n.serveInheritance,

		"POST /v1/sites/adopt":          n.serveAdopt,
		"POST /v1/sites/revoke":         n.serveRevokeSites,
		"POST /v1/sites/{site}/replace": n.serveReplaceSite,

		"GET /v1/snapshot": serveSave(n.SaveSnapshot),
		"PUT /v1/snapshot": serveLoad(n.LoadSnapshot),
	}
	maps.Copy(handlers, fleet.Handlers(n.tracker, n, markLate))
	maps.Copy(handlers, fleet.RightsHandlers(n.tracker, n))
	return handlers
}

func (n *Network) serveMembers(w http.ResponseWriter, r *admin.Request) error {
	all, err := n.Members()
	if err != nil {
		return err
	}
	if all.Members == nil {
		all.Members = []httpapi.Member{}
	}
	all.Sites = n.Sites()
	return admin.WriteLarge(w, r, all)
}

func (n *Network) serveHealth(w http.ResponseWriter, r *admin.Request) error {
	h, err := n.Health(r.Context())
	if err != nil {
		return err
	}
	if h.Nodes == nil {
		h.Nodes = []httpapi.NodeHealth{}
	}
	return admin.WriteJSON(w, h)
}

func (n *Network) serveRemoveMember(w http.ResponseWriter, r *admin.Request) error {
	if err := n.RemoveMember(r.Context(), r.PathValue("node")); err != nil {
		return err
	}
	return admin.Changed(w, r, "node removed", r.PathValue("node"))
}

func (n *Network) serveTransfer(w http.ResponseWriter, r *admin.Request) error {
	var t httpapi.Transfer
	if r.ContentLength != 0 {
		if err := r.Decode(&t); err != nil {
			return err
		}
	}
	if err := n.TransferLeadership(r.Context(), t.To); err != nil {
		return err
	}
	return admin.Changed(w, r, "leadership transferred", t.To)
}

func (n *Network) serveLeave(w http.ResponseWriter, r *admin.Request) error {
	if err := n.Leave(r.Context()); err != nil {
		return err
	}
	return admin.Changed(w, r, "node left", "")
}

func (n *Network) serveProbe(w http.ResponseWriter, r *admin.Request) error {
	var q httpapi.Probe
	if err := r.Decode(&q); err != nil {
		return err
	}
	response, err := n.Probe(r.Context(), q)
	if err != nil {
		return err
	}
	if response.Members == nil {
		response.Members = []string{}
	}
	return admin.WriteJSON(w, response)
}
