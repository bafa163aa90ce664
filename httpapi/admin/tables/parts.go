package tables

import (
	"maps"
	"net/http"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func (s *Server) cluster(w http.ResponseWriter, r *admin.Request) error {
	table := s.withNames(r, s.cfg.Network.Clusters())
	name := r.PathValue("name")
	c, ok := table.Clusters[name]
	if !ok {
		return httpapi.Problemf(httpapi.ErrNotFound, "there is no cluster %q", name)
	}
	out := httpapi.ClusterWithBacklog{Cluster: c}
	if s.showsBacklog(r) {
		out.Backlog = new(s.cfg.Backlog(r.Context(), name))
	}
	admin.SetIndex(w, table.Index)
	return admin.WriteLarge(w, r, out)
}

// showsBacklog reports whether a response has the backlog. It queries all members and reveals other senders, so it needs
// the right to read.
func (s *Server) showsBacklog(r *admin.Request) bool {
	return s.cfg.Backlog != nil && r.Method != http.MethodHead && r.Authorize(httpapi.RightRead, "") == nil
}

func (s *Server) collector(w http.ResponseWriter, r *admin.Request) error {
	table := s.withNames(r, s.cfg.Network.Clusters())
	cluster := r.PathValue("name")
	id := r.PathValue("id")
	c, listed := table.NamedCollector(id)
	if !listed || c.Cluster != cluster {
		return message.Errorf("%w: there is no collector %.100q in cluster %.100q; %s lists the collectors", httpapi.ErrNotFound, id, cluster, message.Run("collectors"))
	}
	admin.SetIndex(w, table.Index)
	return admin.WriteJSON(w, c)
}

// mayReadNames reports whether a caller gets the names of all nodes. Such a caller can list the members anyway.
func (s *Server) mayReadNames(r *admin.Request) bool {
	return s.cfg.AllNodeNames != nil && r.Authorize(httpapi.RightRead, "") == nil
}

// withNames returns the table with the names of its nodes, if the caller may read them. The names are not replicated,
// and can change without a new index.
func (s *Server) withNames(r *admin.Request, table httpapi.Clusters) httpapi.Clusters {
	if !s.mayReadNames(r) {
		return table
	}
	names := s.cfg.AllNodeNames()
	maps.DeleteFunc(names, func(id, name string) bool { return id == name })
	return table.WithNodeNames(names)
}
