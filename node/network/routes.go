package network

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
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
		"GET /v1/members/{node}":            admin.On(n.Member, n.serveMember),
		"DELETE /v1/members/{node}":         admin.On(n.Member, (*Member).serveRemoveMember),
		"GET /v1/health":                    admin.On(n.Member, n.serveHealth),
		"POST /v1/leader/transfer":          admin.OnParsed(n.Member, parseTransfer, (*Member).serveTransfer),
		"POST /v1/leave":                    n.Departure.serveLeave,
		"POST /v1/rejoin":                   admin.OnParsed(n.generationWatcher, admin.Body, serveRejoin),
		"POST /v1/internal/generation":      admin.OnParsed(n.generationWatcher, admin.Body, serveGeneration),
		"POST /v1/internal/bootstrap-check": admin.OnParsed(n.Member, admin.Body, (*Member).serveProbe),

		"PUT /v1/clusters/{name}":                        n.servePutCluster,
		"DELETE /v1/clusters/{name}":                     admin.On(n.Member, (*Member).serveDeleteCluster),
		"PUT /v1/clusters/{name}/collectors/{id}":        n.servePutCollector,
		"DELETE /v1/clusters/{name}/collectors/{id}":     admin.On(n.Member, (*Member).serveDeleteCollector),
		"POST /v1/clusters/{name}/collectors/{id}/drain": admin.OnParsed(n.Member, admin.Flag("undo"), (*Member).serveDrain),
		"POST /v1/sites/{site}/drain":                    admin.OnParsed(n.Member, admin.Flag("undo"), (*Member).serveDrainSite),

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

// serveMember responds with one entry of the list of members. A name selects a member that has left only if no other
// member has that name.
func (n *Network) serveMember(m *Member, w http.ResponseWriter, r *admin.Request) error {
	all, err := n.Members()
	if err != nil {
		return err
	}
	name := r.PathValue("node")
	id, err := m.resolve(name)
	for _, one := range all.Members {
		hasLeft := errors.Is(err, httpapi.ErrNotFound) && strings.EqualFold(one.Name, name)
		if one.NodeID == id || hasLeft {
			return admin.WriteJSON(w, one)
		}
	}
	return cmp.Or(err, httpapi.ErrNotFound)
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
	w.Header().Set(httpapi.HeaderWarning, httpapi.RemovalWarning)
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

// serveProbe responds to the bootstrap probe of another node.
func (m *Member) serveProbe(w http.ResponseWriter, _ *admin.Request, q httpapi.Probe) error {
	var response httpapi.ProbeAnswer
	if q.Version == probeVersion {
		response = httpapi.ProbeAnswer(m.peer.Answer(voters.Query{From: q.From, Name: q.Name, Expect: q.Expect, Members: q.Members}))
	} else {
		response.Reason = fmt.Sprintf("it uses bootstrap protocol version %d, not %d", probeVersion, q.Version)
	}
	if response.Members == nil {
		response.Members = []string{}
	}
	return admin.WriteJSON(w, response)
}

func (n *Network) servePutCluster(w http.ResponseWriter, r *admin.Request) error {
	if err := r.CheckIdents("name"); err != nil {
		return err
	}
	var c httpapi.ClusterChange
	if err := r.Decode(&c); err != nil {
		return err
	}
	if err := n.checkClusterReadOnly(r, c); err != nil {
		return err
	}
	if err := n.PutCluster(r.Context(), r.PathValue("name"),
		httpapi.ClusterSpec{Mode: c.Mode, Key: c.Key, FailoverAfter: c.FailoverAfter}); err != nil {
		return err
	}
	return n.tables.respondChanged(w, r, "cluster set", r.PathValue("name"))
}

// serveDeleteCluster removes a cluster. It returns ErrConflict if the cluster has collectors.
func (m *Member) serveDeleteCluster(w http.ResponseWriter, r *admin.Request) error {
	name := r.PathValue("name")
	_, err := m.Write(r.Context(), fsm.ClusterDelete{Name: fsm.ClusterName(name)},
		func(ctx context.Context, c *httpapi.Client) error { return c.DeleteCluster(ctx, name) })
	if err != nil {
		return err
	}
	return m.tables.respondChanged(w, r, "cluster removed", name)
}

func (n *Network) servePutCollector(w http.ResponseWriter, r *admin.Request) error {
	if err := r.CheckIdents("name", "id"); err != nil {
		return err
	}
	var body httpapi.CollectorChange
	if err := r.Decode(&body); err != nil {
		return err
	}
	if err := n.checkCollectorReadOnly(r, body); err != nil {
		return err
	}
	reg := body.Registration
	if reg.External && reg.Heartbeat == "" {
		reg.Heartbeat = httpapi.MaxHeartbeat.String() // no heartbeats were announced, so allow the longest gap
	}
	if err := reg.Check(); err != nil {
		return err
	}
	if err := r.AuthorizeOwner(r.PathValue("id"), reg.Node, reg.External); err != nil {
		return err
	}
	if err := n.Runs().Admit(r, reg.Node); err != nil {
		return err
	}
	ctx := r.Context()
	if site := r.Caller().Site; fsm.CheckIdent(site) == nil {
		ctx = httpapi.WithSite(ctx, site)
	}
	if reg.Worker && r.Authorize(httpapi.RightOperate, "") != nil {
		ctx = limitToGrant(ctx)
	}
	got, err := n.PutCollector(ctx, r.PathValue("name"), r.PathValue("id"), reg)
	if err != nil {
		return err
	}
	admin.SetChangedIndex(w, r)
	return admin.WriteJSON(w, got)
}

func (m *Member) serveDeleteCollector(w http.ResponseWriter, r *admin.Request) error {
	if err := m.checkCurrentOwner(r, r.PathValue("name"), r.PathValue("id")); err != nil {
		return err
	}
	table, _ := m.tables.get()
	before, isListed := table.Collector(fsm.CollectorID(r.PathValue("id")))
	if err := m.DeleteCollector(r.Context(), r.PathValue("name"), r.PathValue("id")); err != nil {
		return err
	}
	if isListed && m.alive()(before) {
		w.Header().Set(httpapi.HeaderWarning, "the inbox will register again, without a drain, unless it is closed or its node is stopped; to only stop new files, drain it")
	}
	return m.tables.respondChanged(w, r, "collector removed", r.PathValue("id"))
}

// serveDrain stops new files from being assigned to a collector. With ?undo it ends the drain.
func (m *Member) serveDrain(w http.ResponseWriter, r *admin.Request, undo bool) error {
	cluster := r.PathValue("name")
	id := r.PathValue("id")
	if err := m.setDraining(r.Context(), cluster, id, !undo); err != nil {
		return err
	}
	return m.tables.respondChanged(w, r, drainAction(undo), id)
}

// serveDrainSite lets a site that is about to stop drain its own collectors.
func (m *Member) serveDrainSite(w http.ResponseWriter, r *admin.Request, undo bool) error {
	node := r.PathValue("site")
	if r.Authorize(httpapi.RightNode, node) != nil {
		return httpapi.Problemf(httpapi.ErrForbidden, "only node %.100q may drain itself; an operator drains its inboxes", node)
	}
	if err := m.Confirm(r.Context()); err != nil {
		return err
	}
	table, _ := m.tables.get()
	for _, name := range table.Names() {
		for _, c := range table.Clusters[name].Collectors {
			if c.Node != node || !c.External {
				continue
			}
			if err := m.setDraining(r.Context(), string(name), string(c.ID), !undo); err != nil {
				return err
			}
		}
	}
	return m.tables.respondChanged(w, r, drainAction(undo), node)
}

func (m *Member) setDraining(ctx context.Context, cluster, id string, isDraining bool) error {
	body := fsm.CollectorState{Cluster: fsm.ClusterName(cluster), ID: fsm.CollectorID(id), State: fsm.StateActive}
	if isDraining {
		body.State = fsm.StateDraining
	}
	_, err := m.Write(ctx, body, func(ctx context.Context, c *httpapi.Client) error { return c.DrainIn(ctx, cluster, id, isDraining) })
	return err
}

func drainAction(undo bool) string {
	if undo {
		return "collector no longer draining"
	}
	return "collector draining"
}

// catchUpLimit is how long the response to a change waits for this node's table.
const catchUpLimit = time.Second

// CatchUp waits briefly until this node's table has the changes of a request, because a follower learns of a commit later
// than the leader. The caller's next request to this node then sees them.
func (n *Network) CatchUp(r *admin.Request) { n.tables.catchUp(r) }

func (s *tableStore) catchUp(r *admin.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), catchUpLimit)
	defer cancel()
	s.await(ctx, func(t fsm.Table) bool { return t.Index >= r.ChangedIndex() }) // the change is committed in any case
}

// respondChanged is [admin.Changed] for a change of the table.
func (s *tableStore) respondChanged(w http.ResponseWriter, r *admin.Request, action, name string) error {
	s.catchUp(r)
	return admin.Changed(w, r, action, name)
}

// checkCurrentOwner is like [admin.Request.AuthorizeOwner], but looks up the owner in the current table.
func (m *Member) checkCurrentOwner(r *admin.Request, cluster, id string) error {
	if r.Authorize(httpapi.RightOperate, "") == nil {
		return nil
	}
	if err := m.Confirm(r.Context()); err != nil {
		return err
	}
	table, _ := m.tables.get()
	if c, listed := table.Clusters[fsm.ClusterName(cluster)].Collector(fsm.CollectorID(id)); listed {
		return r.AuthorizeOwner(id, c.Node, c.External)
	}
	return httpapi.Problemf(httpapi.ErrNotFound, "there is no inbox %q in cluster %q", id, cluster)
}

// A client may edit the result of a GET for a cluster or collector and send it back with PUT. Such
// a body has read-only fields. They are ignored if they match the current state and rejected
// otherwise, so that a user who edited one does not believe that it has changed.

// checkClusterReadOnly rejects a body whose collectors differ from those in the table.
func (n *Network) checkClusterReadOnly(r *admin.Request, c httpapi.ClusterChange) error {
	if c.Collectors == nil {
		return nil
	}
	table := n.Clusters()
	if !slices.EqualFunc(c.Collectors, table.Clusters[r.PathValue("name")].Collectors, func(x, y httpapi.ClusterCollector) bool {
		// these may have changed since the GET
		x.Alive = y.Alive
		x.AbsentSince = y.AbsentSince
		x.NodeName = y.NodeName // the table itself has no names
		return x == y
	}) {
		return httpapi.Problemf(httpapi.ErrConflict, "the field collectors is read-only and differs from the cluster's current inboxes: omit it, or change each inbox at its own path")
	}
	return nil
}

// checkCollectorReadOnly rejects a body whose id or cluster differs from the path, or whose state differs from
// the table.
func (n *Network) checkCollectorReadOnly(r *admin.Request, b httpapi.CollectorChange) error {
	id := r.PathValue("id")
	if b.ID != "" && b.ID != id {
		return httpapi.Problemf(httpapi.ErrConflict, "id %.100q differs from the id %s in the path", b.ID, id)
	}
	if b.Cluster != "" && b.Cluster != r.PathValue("name") {
		return httpapi.Problemf(httpapi.ErrConflict, "cluster %.100q differs from the cluster %s in the path", b.Cluster, r.PathValue("name"))
	}
	if b.State == "" {
		return nil
	}
	table := n.Clusters()
	current := fsm.StateActive // the state of a new collector
	for _, c := range table.Clusters[r.PathValue("name")].Collectors {
		if c.ID == id {
			current = c.State
		}
	}
	if b.State != current {
		return httpapi.Problemf(httpapi.ErrConflict, "the field `state` is read-only and is currently %s: change it with POST …/%s/drain", current, id)
	}
	return nil
}

const (
	// snapshotBuffer is how many bytes of a snapshot are buffered before the response starts. An
	// error up to that point can still be sent as a problem document.
	snapshotBuffer = 64 << 10
	// snapshotDrain is how many bytes of a rejected snapshot are drained. A client that is
	// disconnected while it sends would not see the response.
	snapshotDrain = 8 << 20
)

// snapshotter is the part of a Member that the routes for snapshots use.
type snapshotter interface {
	SaveSnapshot(ctx context.Context, w io.Writer) error
	LoadSnapshot(ctx context.Context, r io.Reader, force bool) error
}

// checkSave rejects a request whose response could not carry a snapshot. The request has no input.
func checkSave(r *admin.Request) (none struct{}, err error) {
	if r.Method == http.MethodHead {
		return none, httpapi.Problemf(httpapi.ErrMethod, "HEAD is not supported, because each GET creates a new snapshot")
	}
	if !r.ProtoAtLeast(1, 1) {
		return none, httpapi.Problemf(httpapi.ErrInvalid, "a snapshot requires HTTP/1.1, because an HTTP/1.0 client cannot detect a truncated response")
	}
	return none, nil
}

// serveSave streams the snapshot with chunked encoding, whose final chunk marks it as complete.
// An error after the first chunk aborts the connection, so that the client detects the truncation.
func serveSave[S snapshotter](state S, w http.ResponseWriter, r *admin.Request, _ struct{}) error {
	started := &startedWriter{w: w}
	err := saveBuffered(r.Context(), state, started)
	if err != nil && started.started {
		panic(http.ErrAbortHandler)
	}
	return err
}

// saveBuffered writes the snapshot to w. After an error it discards the buffered bytes.
func saveBuffered(ctx context.Context, state snapshotter, w io.Writer) error {
	out := bufio.NewWriterSize(w, snapshotBuffer)
	if err := state.SaveSnapshot(ctx, out); err != nil {
		return err
	}
	return out.Flush()
}

// startedWriter sets the Content-Type on the first write and records that the response has started.
type startedWriter struct {
	w       http.ResponseWriter
	started bool
}

// Write implements [io.Writer].
func (s *startedWriter) Write(b []byte) (int, error) {
	if !s.started {
		s.w.Header().Set("Content-Type", "application/octet-stream")
		s.started = true
	}
	return s.w.Write(b)
}

func parseLoad(r *admin.Request) (force bool, err error) {
	force, err = r.Flag("force")
	if err != nil {
		return force, err
	}
	if r.ContentLength > httpapi.MaxSnapshotBytes {
		return force, admin.BodyProblem(&http.MaxBytesError{Limit: httpapi.MaxSnapshotBytes})
	}
	return force, nil
}

// serveLoad replaces the network's state with the snapshot in the body.
func serveLoad[S snapshotter](state S, w http.ResponseWriter, r *admin.Request, force bool) error {
	body := &trackedReader{r: r.Body}
	if err := state.LoadSnapshot(r.Context(), body, force); err != nil {
		if body.err != nil {
			return admin.BodyProblem(body.err) // the read error is the real cause
		}
		if body.begun {
			_, _ = io.CopyN(io.Discard, r.Body, snapshotDrain) // lets the client read the response
		}
		return err
	}
	return admin.Changed(w, r, "snapshot restored", "")
}

// trackedReader records whether it was read, and any error other than io.EOF.
type trackedReader struct {
	r     io.Reader
	begun bool
	err   error
}

// Read implements [io.Reader].
func (n *trackedReader) Read(p []byte) (int, error) {
	n.begun = true
	got, err := n.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		n.err = err
	}
	return got, err
}
