package admin

import (
	"net/http"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Names is what a node knows about the names of collectors and queues.
type Names interface {
	Catalog() httpapi.Catalog
	// Queues returns the queues of this node.
	Queues() httpapi.QueueList
}

// ambiguous returns the problem for an error of a [httpapi.Catalog].
func ambiguous(err error) error { return httpapi.Problemf(httpapi.ErrInvalid, "%v", err) }

// checkContested rejects a name that may mean both a site's inbox and another node. If the request is then proxied,
// the other node accepts the ids that this node has resolved.
func (r *Request) checkContested(name string) error {
	r.Request = r.WithContext(httpapi.WithResolvedIDs(r.Context()))
	if r.Header.Get(httpapi.HeaderResolved) != "" {
		return nil
	}
	if err := r.cfg.Names.Catalog().CheckContested(name); err != nil {
		return ambiguous(err)
	}
	return nil
}

// resolvePath resolves the collector in the path. The cluster in the path may be [httpapi.AnyCluster].
func (a *arguments) resolvePath() error {
	r := a.r
	cluster := r.PathValue("name")
	name := r.PathValue("id")
	isNewID := r.Method == http.MethodPut && fsm.CheckIdent(name) == nil
	if r.cfg.Names == nil || isNewID || !r.mayUseNames() {
		return nil
	}
	if cluster != httpapi.AnyCluster {
		name = httpapi.InCluster(cluster, name)
	}
	if err := r.checkContested(name); err != nil {
		return err
	}
	queue, err := r.cfg.Names.Catalog().FindRegistered(name)
	if err != nil {
		return ambiguous(err)
	}
	found, id, _ := httpapi.CutQueueName(queue)
	if queue != "" && slices.Contains([]string{found, httpapi.AnyCluster}, cluster) {
		r.SetPathValue("name", found)
		r.SetPathValue("id", id)
		return nil
	}
	if queue != "" {
		return httpapi.Problemf(httpapi.ErrNotFound, "collector %.100q is in cluster %s, but the path has the cluster %.100q", name, found, cluster)
	}
	if fsm.CheckIdent(cluster) == nil && fsm.CheckIdent(r.PathValue("id")) == nil {
		return nil // the leader may know an id that has not reached this node yet
	}
	return message.Errorf("%w: there is no collector %.100q; %s lists the collectors", httpapi.ErrNotFound, name, message.Run("collectors"))
}

// mayUseNames reports whether a request may select a collector by the name of its node. A node always means an id.
// Its repeated removal of the collector "b" must not remove another collector of the node "b".
func (r *Request) mayUseNames() bool {
	run, _ := httpapi.ParseRun(r.Header)
	isNode := run != "" || httpapi.Forwarded(r.Context())
	return !isNode && r.Authorize(httpapi.RightRead, "") == nil
}

// resolveRecipient resolves the collector of a resend.
func (a *arguments) resolveRecipient() error { return a.setRegistered("to", a.get("to")) }

// resolveDestination resolves the destination of a move, which defaults to the cluster of the queue.
func (a *arguments) resolveDestination() error {
	cluster, _, isQueue := httpapi.CutQueueName(a.get("queue"))
	if a.get("to") == "" || !isQueue {
		return nil
	}
	a.set("to", httpapi.InCluster(cluster, a.get("to")))
	return a.setRegistered("to", a.get("to"))
}

// setRegistered sets an argument to the queue name of the registered collector that a name selects, if there is one.
func (a *arguments) setRegistered(key, name string) error {
	if name == "" || a.r.cfg.Names == nil {
		return nil
	}
	if err := a.r.checkContested(name); err != nil {
		return err
	}
	queue, err := a.r.cfg.Names.Catalog().FindRegistered(name)
	if err != nil {
		return ambiguous(err)
	}
	if queue != "" {
		a.set(key, queue)
	}
	return nil
}

// checkPausedName rejects a contested id in a request to pause or resume.
func (a *arguments) checkPausedName() error {
	if a.r.cfg.Names == nil || a.get("kind") == httpapi.PauseOutbox {
		return nil
	}
	return a.r.checkContested(a.get("name"))
}

// resolveForwardedPause resolves the name of one collector for another node, which may be too old to do that. The
// handler resolves all other names, because they can select several pauses.
func (a *arguments) resolveForwardedPause() error {
	if a.r.cfg.Names == nil || !a.query.Has("node") {
		return nil
	}
	name := a.get("name")
	queue, _ := a.r.cfg.Names.Catalog().FindRegistered(name) // empty if the name selects several
	_, id, isRegistered := httpapi.CutQueueName(queue)
	cluster, _ := httpapi.CutCollectorArgument(name) // a queue's name without one may be a cluster itself
	switch kind := a.get("kind"); {
	case !isRegistered:
	case kind == httpapi.PauseCollector:
		a.set("name", id)
	case kind == httpapi.PauseQueue && cluster != "":
		a.set("name", queue)
	}
	return nil
}

// resolveDeadFilter resolves the collector and the inbox in a filter for dead letters.
func (a *arguments) resolveDeadFilter() error {
	if a.r.cfg.Names == nil || a.get("spool")+a.get("collector") == "" {
		return nil
	}
	filter := httpapi.DeadFilter{Spool: a.get("spool"), Cluster: a.get("cluster"), Collector: a.get("collector")}
	if err := a.r.checkContested(httpapi.InCluster(filter.Cluster, filter.Collector)); err != nil {
		return err
	}
	filter, err := a.r.cfg.Names.Catalog().ResolveDeadFilter(filter)
	if err != nil {
		return ambiguous(err)
	}
	a.set("spool", filter.Spool)
	a.set("collector", filter.Collector)
	return nil
}

// resolveQueue resolves the queue of a change among the queues of the node that will make the change. It also selects
// the outbox, if only one has that queue.
func (a *arguments) resolveQueue() error {
	name := a.get("queue")
	if name == "" || a.r.cfg.Names == nil {
		return nil
	}
	if err := a.r.checkContested(name); err != nil {
		return err
	}
	listed, isListed := a.r.queuesAt(a.query.Get("node"))
	if !isListed {
		return nil // the proxy reports why the node cannot be reached
	}
	selected, err := a.r.cfg.Names.Catalog().SelectQueues(name, a.get("spool"), listed)
	if err != nil {
		return ambiguous(err)
	}
	if len(selected) == 0 {
		return checkUnknownQueue(name)
	}
	a.set("queue", selected[0].Queue)
	if len(selected) == 1 {
		a.set("spool", selected[0].Spool)
	}
	return nil
}

// checkUnknownQueue rejects a name that selects no queue, unless the handler has a better error for it.
func checkUnknownQueue(name string) error {
	_, _, isFullName := httpapi.CutQueueName(name)
	_, word := httpapi.CutCollectorArgument(name)
	if isFullName || fsm.CheckIdent(word) != nil {
		return nil
	}
	return message.Errorf("%w: there is no queue %q with waiting files; %s lists the queues", httpapi.ErrNotFound, name, message.Run("queue ls"))
}

// queuesAt returns the queues of the node with a name or id, or of this node for "".
func (r *Request) queuesAt(node string) (_ []httpapi.Queue, ok bool) {
	if node == "" {
		return r.cfg.Names.Queues().Queues, true
	}
	c, err := r.clientFor(node)
	if err != nil {
		return nil, false
	}
	if c == nil {
		return r.queuesAt("")
	}
	list, err := c.Queues(r.Context())
	r.cfg.ViewOf(node).Queues(list.Queues)
	return list.Queues, err == nil
}

// selectQueue wraps the handler of GET /v1/queues, and applies the parameters "queue" and "spool" to its list.
func selectQueue(serve Handler) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		q, err := r.Query()
		if err != nil {
			return err
		}
		name := q.Get("queue")
		outbox := q.Get("spool")
		if r.cfg.Names == nil || name+outbox == "" {
			return serve(w, r)
		}
		if err := r.checkContested(name); err != nil {
			return err
		}
		q.Del("queue") // another node may not know the name
		r.setQuery(q)
		return rewrite(w, r, serve, "list of queues", func(list *httpapi.QueueList) error {
			list.Selected = true
			list.Queues, err = r.cfg.Names.Catalog().SelectQueues(name, outbox, list.Queues)
			if err != nil {
				return ambiguous(err)
			}
			return nil
		})
	}
}
