package tables

import (
	"context"
	"maps"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Network is the part of a node's network that the polls use. Its methods are safe for concurrent use.
type Network interface {
	// Table returns a channel that is closed when the result of Clusters has a new index or other absent
	// collectors.
	Table() (fsm.Table, <-chan struct{})
	// Clusters returns the table.
	Clusters() httpapi.Clusters
	// Confirm is a read barrier. After it returns nil, the table includes every change that was
	// acknowledged before the call.
	Confirm(ctx context.Context) error
	// PutCollector registers a collector, or records its heartbeat.
	PutCollector(ctx context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error)
}

// Runs rejects the polls of a machine that has the identity of another running site.
type Runs interface {
	// Admit returns an error if the caller must not act as the node.
	Admit(r *admin.Request, node string) error
	// BeginPoll is like Admit, and records the poll until end is called. follows is set if the poll follows a response.
	// The poll must not wait once interrupted is closed.
	BeginPoll(r *admin.Request, node string, follows bool) (interrupted <-chan struct{}, end func(disconnected bool), err error)
}

// Config configures a Server.
type Config struct {
	Network Network
	// Name is the name of the node, by which a site recognizes two addresses of one member.
	Name string
	// Static is set in a static network, which has no sites, tags or barriers.
	Static bool
	// RecordContact records a poll of a site, and reports whether the site must send its report. It is
	// required unless Static is set.
	RecordContact func(httpapi.SiteContact) (wantsReport bool)
	// NodeNames returns the names of the nodes that have collectors, by id. It may be nil.
	NodeNames func() map[string]string
	// AllNodeNames is like NodeNames for a caller with the right to read. It also has the sites without an invitation.
	AllNodeNames func() map[string]string
	// CheckSite, if not nil, is called for each poll of a site, and rejects it by returning an error. networkID is
	// the network that the site states, or "".
	CheckSite func(r *http.Request, networkID string, isLongPoll bool) error
	// CheckFollower, if not nil, is called for each request of a caller that keeps a copy of the table, and rejects it by
	// returning an error. site and networkID are what the caller states, or "". index is the index of the caller's table.
	CheckFollower func(r *http.Request, site, networkID string, index uint64) error
	// Backlog, if not nil, returns the jobs that all nodes have for a cluster. It may wait for other members.
	Backlog func(ctx context.Context, cluster string) httpapi.ClusterBacklog
	// Runs may be nil.
	Runs Runs
}

// Server serves the table. Safe for concurrent use.
type Server struct {
	cfg       Config
	snapshots snapshots
	waiting   atomic.Int64 // number of long polls
}

// New returns a Server.
func New(cfg Config) *Server {
	return &Server{cfg: cfg, snapshots: snapshots{nodeNames: cfg.NodeNames}}
}

// Waiting returns the number of long polls that wait for a change.
func (s *Server) Waiting() int64 { return s.waiting.Load() }

// Handlers returns the handlers that read the table.
func (s *Server) Handlers() admin.Handlers {
	handlers := admin.Handlers{
		"GET /v1/clusters":                        s.clusters,
		"GET /v1/clusters/{name}":                 s.cluster,
		"GET /v1/clusters/{name}/collectors/{id}": s.collector,
	}
	if !s.cfg.Static {
		handlers["POST /v1/watch"] = s.watch
	}
	return handlers
}

// clusters responds with the caller's complete view. With ?index=N&wait=D it first waits for an index
// above N, or for other absent collectors. ?consistent requests a linearizable read.
func (s *Server) clusters(w http.ResponseWriter, r *admin.Request) error {
	p, err := s.newPoll(r)
	if err != nil {
		return err
	}
	consistent, err := r.Flag("consistent")
	if err != nil {
		return err
	}
	if consistent && !s.cfg.Static {
		if err := s.cfg.Network.Confirm(r.Context()); err != nil {
			return err
		}
	}
	endRun, err := p.recordRun()
	if err != nil {
		return err
	}
	defer endRun()
	maxAge := snapshotLifetime
	if p.wait == 0 && p.site == "" && r.Method == http.MethodGet {
		maxAge = 0 // a command shows the hints to a person, and must agree with the list of members
	}
	if err := p.refresh(maxAge); err != nil {
		return err
	}
	if p.isBehind() {
		p.wait = min(p.wait, maxCatchUp)
	}
	absents := p.current.table.Absents
	if err := p.waitWhile(p.wait, func() bool { return p.current.table.Index <= p.index && p.current.table.Absents == absents }); err != nil {
		return err
	}
	if r.Method == http.MethodHead { // Client.ConsistentIndex needs only the index
		if p.site != "" {
			w.Header().Set(httpapi.HeaderMember, s.cfg.Name)
		}
		admin.SetIndex(w, p.current.table.Index)
		return admin.WriteLarge(w, r, nil)
	}
	if p.site == "" && s.mayReadNames(r) {
		p.current.table = s.withNames(r, p.current.table)
		p.current.isWhole = false
	}
	return p.writeView(w)
}

// watch is the long poll of client nodes, which are often on metered links. It records the report and
// the heartbeats in the request, and then waits until the caller's view differs from ?tag.
func (s *Server) watch(w http.ResponseWriter, r *admin.Request) error {
	p, err := s.newPoll(r)
	if err != nil {
		return err
	}
	end := time.Now().Add(p.wait)
	p.tag = p.query.Get("tag")
	if p.query.Has("report") && r.Header.Get("Accept-Encoding") == "" { // a site omits the header to save bytes
		r.Header.Set("Accept-Encoding", "gzip")
	}
	if err := p.refresh(snapshotLifetime); err != nil {
		return err
	}
	if err := p.admitRun(); err != nil {
		return err
	}
	wantsReport, err := p.recordReport()
	if err != nil {
		return err
	}
	endRun, err := p.recordRun() // only now, because the first report creates the record of a site
	if err != nil {
		return err
	}
	defer endRun()
	if err := p.waitWhile(min(p.wait, maxCatchUp), p.isBehind); err != nil {
		return err
	}
	if p.isBehind() { // an older table may have outdated addresses, and the caller will use another member
		return p.writeView(w)
	}
	if err := p.recordHeartbeats(); err != nil {
		return err
	}
	if err := p.waitWhile(time.Until(end), func() bool { return p.isUnchanged() && !wantsReport }); err != nil {
		return err
	}
	return p.endWatch(w, wantsReport)
}

// endWatch responds with the view if it has changed, and otherwise with 204. To save bytes, the 204 has a
// header only if a site's table has a new index or the member needs the site's report.
func (p *poll) endWatch(w http.ResponseWriter, wantsReport bool) error {
	if p.isUnchanged() {
		clear(w.Header())
		w.Header()["Date"] = nil // keeps net/http from adding it
	}
	if wantsReport {
		w.Header().Set(httpapi.HeaderReport, "wanted")
	}
	if !p.isUnchanged() {
		return p.writeView(w)
	}
	if p.site != "" && p.current.table.Index != p.index {
		admin.SetIndex(w, p.current.table.Index)
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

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
		return message.Errorf("%w: there is no inbox %.100q in cluster %.100q; %s lists the inboxes", httpapi.ErrNotFound, id, cluster, message.Run("collectors"))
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
