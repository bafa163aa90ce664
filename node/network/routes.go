package network

import (
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// Handlers returns the handlers of the admin API for members, clusters, collectors and snapshots. A static
// network has none.
//
// Changes are forwarded to the leader. Any error other than ErrNoLeader and ErrNoQuorum means that nothing
// was changed.
func (n *Network) Handlers() admin.Handlers {
	if n.isStatic() {
		return nil
	}
	return admin.Handlers{
		"GET /v1/members":                   n.serveMembers,
		"DELETE /v1/members/{node}":         admin.On(n.Member, (*Member).serveRemoveMember),
		"GET /v1/health":                    admin.On(n.Member, n.serveHealth),
		"POST /v1/leader/transfer":          admin.OnParsed(n.Member, parseTransfer, (*Member).serveTransfer),
		"POST /v1/leave":                    n.serveLeave,
		"POST /v1/rejoin":                   admin.OnParsed(n.generationWatcher, admin.Body, serveRejoin),
		"POST /v1/internal/generation":      admin.OnParsed(n.generationWatcher, admin.Body, serveGeneration),
		"POST /v1/internal/bootstrap-check": admin.OnParsed(n.Member, admin.Body, (*Member).serveProbe),

		"PUT /v1/clusters/{name}":                        n.servePutCluster,
		"DELETE /v1/clusters/{name}":                     admin.On(n.Member, (*Member).serveDeleteCluster),
		"PUT /v1/clusters/{name}/collectors/{id}":        n.servePutCollector,
		"DELETE /v1/clusters/{name}/collectors/{id}":     admin.On(n.Member, (*Member).serveDeleteCollector),
		"POST /v1/clusters/{name}/collectors/{id}/drain": admin.OnParsed(n.Member, admin.Flag("undo"), (*Member).serveDrain),

		"GET /v1/snapshot": admin.OnParsed(n.Member, checkSave, serveSave),
		"PUT /v1/snapshot": admin.OnParsed(n.Member, parseLoad, serveLoad),
	}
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

// CompleteHealthWith sets the function that adds the node's problems to each response to GET /v1/health. Call it before
// the admin API starts.
func (n *Network) CompleteHealthWith(complete func(*httpapi.Health)) { n.completeHealth = complete }

func (n *Network) serveHealth(m *Member, w http.ResponseWriter, r *admin.Request) error {
	h, err := m.Health(r.Context())
	if err != nil {
		return err
	}
	if h.Nodes == nil {
		h.Nodes = []httpapi.NodeHealth{}
	}
	if h.Leader != "" {
		h.Warnings = nil // they repeat the leader's list, and this member adds its own
	}
	if n.completeHealth != nil {
		n.completeHealth(&h)
	}
	return admin.WriteJSON(w, h)
}

func (m *Member) serveRemoveMember(w http.ResponseWriter, r *admin.Request) error {
	if err := m.RemoveMember(r.Context(), r.PathValue("node")); err != nil {
		return err
	}
	return admin.Changed(w, r, "node removed", r.PathValue("node"))
}

// parseTransfer accepts an empty body, which lets the leader choose its successor.
func parseTransfer(r *admin.Request) (httpapi.Transfer, error) {
	if r.ContentLength == 0 {
		return httpapi.Transfer{}, nil
	}
	return admin.Body[httpapi.Transfer](r)
}

func (m *Member) serveTransfer(w http.ResponseWriter, r *admin.Request, t httpapi.Transfer) error {
	if err := m.TransferLeadership(r.Context(), t.To); err != nil {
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

func (m *Member) serveProbe(w http.ResponseWriter, r *admin.Request, q httpapi.Probe) error {
	response, err := m.Probe(r.Context(), q)
	if err != nil {
		return err
	}
	if response.Members == nil {
		response.Members = []string{}
	}
	return admin.WriteJSON(w, response)
}
