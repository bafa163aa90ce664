package httpapi

import (
	"net/http"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// withNetwork wraps an endpoint that exists only in a consensus network.
func (a *admin) withNetwork(f func(n Network, w http.ResponseWriter, r *http.Request) error) apiFunc {
	if a.cfg.Network == nil {
		return staticNetwork
	}
	return func(w http.ResponseWriter, r *http.Request) error { return f(a.cfg.Network, w, r) }
}

func (a *admin) members(n Network, w http.ResponseWriter, r *http.Request) error {
	all, err := n.Members()
	if err != nil {
		return err
	}
	if all.Members == nil {
		all.Members = []Member{}
	}
	if a.cfg.Sites != nil {
		sites, _ := a.cfg.Sites.ListSites() // a member that is starting knows no sites yet
		all.Sites = sites.Sites
	}
	return writeTable(w, r, all)
}

func health(n Network, w http.ResponseWriter, r *http.Request) error {
	h, err := n.Health(r.Context())
	if err != nil {
		return err
	}
	if h.Nodes == nil {
		h.Nodes = []NodeHealth{}
	}
	return writeJSON(w, h)
}

// changed logs a completed change and responds 204. For a change to the table, the response
// includes the new index.
func (a *admin) changed(w http.ResponseWriter, r *http.Request, action, name string) error {
	a.cfg.Logger.Info("network changed by request", "change", action, "name", name, "peer", r.RemoteAddr)
	setRecordedIndex(w, r)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (a *admin) removeMember(n Network, w http.ResponseWriter, r *http.Request) error {
	if err := n.RemoveMember(r.Context(), r.PathValue("node")); err != nil {
		return err
	}
	return a.changed(w, r, "node removed", r.PathValue("node"))
}

func (a *admin) putCluster(n Network, w http.ResponseWriter, r *http.Request) error {
	if err := checkIdents(r, "name"); err != nil {
		return err
	}
	var c ClusterChange
	if err := readBody(r, &c); err != nil {
		return err
	}
	if err := a.checkClusterReadOnly(r, c); err != nil {
		return err
	}
	if err := n.PutCluster(r.Context(), r.PathValue("name"), ClusterSpec{Mode: c.Mode, Key: c.Key, FailoverAfter: c.FailoverAfter}.Portable()); err != nil {
		return err
	}
	return a.changed(w, r, "cluster set", r.PathValue("name"))
}

func (a *admin) deleteCluster(n Network, w http.ResponseWriter, r *http.Request) error {
	if err := n.DeleteCluster(r.Context(), r.PathValue("name")); err != nil {
		return err
	}
	return a.changed(w, r, "cluster removed", r.PathValue("name"))
}

func (a *admin) putCollector(n Network, w http.ResponseWriter, r *http.Request) error {
	if err := checkIdents(r, "name", "id"); err != nil {
		return err
	}
	var body CollectorChange
	if err := readBody(r, &body); err != nil {
		return err
	}
	if err := a.checkCollectorReadOnly(r, body); err != nil {
		return err
	}
	reg := body.Registration
	if reg.External && reg.Heartbeat == "" {
		reg.Heartbeat = MaxHeartbeat.String() // no heartbeats were announced, so allow the longest gap
	}
	if err := reg.Check(); err != nil {
		return err
	}
	if err := a.checkOwner(r, r.PathValue("id"), reg.Node, reg.External); err != nil {
		return err
	}
	ctx := r.Context()
	if site := a.caller(r).Site; fsm.CheckIdent(site) == nil {
		ctx = WithSite(ctx, site)
	}
	got, err := n.PutCollector(ctx, r.PathValue("name"), r.PathValue("id"), reg)
	if err != nil {
		return err
	}
	setRecordedIndex(w, r)
	return writeJSON(w, got)
}

func (a *admin) deleteCollector(n Network, w http.ResponseWriter, r *http.Request) error {
	if err := a.checkCurrentOwner(n, r, r.PathValue("name"), r.PathValue("id")); err != nil {
		return err
	}
	if err := n.DeleteCollector(r.Context(), r.PathValue("name"), r.PathValue("id")); err != nil {
		return err
	}
	return a.changed(w, r, "collector removed", r.PathValue("id"))
}

// drain stops new files from being assigned to a collector. With ?undo it ends the drain.
func (a *admin) drain(n Network, w http.ResponseWriter, r *http.Request) error {
	q, err := query(r)
	if err != nil {
		return err
	}
	undo, err := flagQuery(q, "undo")
	if err != nil {
		return err
	}
	if err := n.DrainCollector(r.Context(), r.PathValue("name"), r.PathValue("id"), !undo); err != nil {
		return err
	}
	action := "collector draining"
	if undo {
		action = "collector no longer draining"
	}
	return a.changed(w, r, action, r.PathValue("id"))
}

func (a *admin) transfer(n Network, w http.ResponseWriter, r *http.Request) error {
	var t Transfer
	if r.ContentLength != 0 {
		if err := readBody(r, &t); err != nil {
			return err
		}
	}
	if err := n.TransferLeadership(r.Context(), t.To); err != nil {
		return err
	}
	return a.changed(w, r, "leadership transferred", t.To)
}

func (a *admin) leave(n Network, w http.ResponseWriter, r *http.Request) error {
	if err := n.Leave(r.Context()); err != nil {
		return err
	}
	return a.changed(w, r, "node left", "")
}

func probe(n Network, w http.ResponseWriter, r *http.Request) error {
	var q Probe
	if err := readBody(r, &q); err != nil {
		return err
	}
	response, err := n.Probe(r.Context(), q)
	if err != nil {
		return err
	}
	if response.Members == nil {
		response.Members = []string{}
	}
	return writeJSON(w, response)
}

// staticNetwork rejects a request that needs a consensus network.
func staticNetwork(http.ResponseWriter, *http.Request) error {
	return Problemf(ErrStaticNetwork,
		"this node is in a static network, which has no members and reads its clusters from a file; "+
			"to change the clusters, edit the file named by network.static and send the node a SIGHUP")
}

// A client may edit the result of a GET for a cluster or collector and send it back with PUT. Such
// a body has read-only fields. They are ignored if they match the current state and rejected
// otherwise, so that a user who edited one does not believe that it has changed.

// ClusterChange is the body of PUT /v1/clusters/{name}. An omitted field keeps its value. The result
// of a GET for the cluster is accepted too.
type ClusterChange struct {
	Mode          fsm.Mode           `json:"mode,omitempty"`
	Key           string             `json:"key,omitempty"`                          // in mode key, the regular expression that extracts the routing key
	FailoverAfter string             `json:"failover_after,omitempty" example:"30s"` // a duration of at most 7 days, or `never`
	Collectors    []ClusterCollector `json:"collectors,omitempty"`                   // read-only; if present, it must match the table
}

// CollectorChange is the body of PUT /v1/clusters/{name}/collectors/{id}. A [ClusterCollector] from
// the table is accepted too.
type CollectorChange struct {
	Registration

	ID          string    `json:"id,omitempty"`          // if present, it must match the path
	State       fsm.State `json:"state,omitempty"`       // if present, it must match the table
	Alive       bool      `json:"alive,omitempty"`       // ignored
	AbsentSince time.Time `json:"absent_since,omitzero"` // ignored
}

// checkClusterReadOnly rejects a body whose collectors differ from those in the table.
func (a *admin) checkClusterReadOnly(r *http.Request, c ClusterChange) error {
	if c.Collectors == nil {
		return nil
	}
	table, err := a.cfg.Node.Clusters(r.Context(), 0, 0)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(c.Collectors, table.Clusters[r.PathValue("name")].Collectors, func(x, y ClusterCollector) bool {
		x.Alive, x.AbsentSince = y.Alive, y.AbsentSince // these may have changed since the GET
		return x == y
	}) {
		return Problemf(ErrConflict, "the field collectors is read-only and differs from the cluster's current collectors: omit it, or change each collector at its own path")
	}
	return nil
}

// checkCollectorReadOnly rejects a body whose id differs from the path, or whose state differs from
// the table.
func (a *admin) checkCollectorReadOnly(r *http.Request, b CollectorChange) error {
	id := r.PathValue("id")
	if b.ID != "" && b.ID != id {
		return Problemf(ErrConflict, "id %.100q differs from the id %s in the path", b.ID, id)
	}
	if b.State == "" {
		return nil
	}
	table, err := a.cfg.Node.Clusters(r.Context(), 0, 0)
	if err != nil {
		return err
	}
	current := fsm.StateActive // the state of a new collector
	for _, c := range table.Clusters[r.PathValue("name")].Collectors {
		if c.ID == id {
			current = c.State
		}
	}
	if b.State != current {
		return Problemf(ErrConflict, "the field `state` is read-only and is currently %s: change it with POST …/%s/drain", current, id)
	}
	return nil
}
