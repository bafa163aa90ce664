package admin

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// translation rewrites one argument of a request from a form that the commands accept to the form that handlers
// accept. It leaves a value that it does not recognize for the handler to reject.
type translation func(*arguments) error

// translations lists the arguments that are names, times or durations, by [Route.Pattern]. An outbox, a node or a site
// needs no entry, because the handlers accept its name.
var translations = map[string][]translation{
	"GET /v1/trace":        {timeIn("before")},
	"GET /v1/history":      {timeIn("since"), timeIn("until")},
	"GET /v1/history/page": {timeIn("since"), timeIn("until")},
	"POST /v1/resend":      {timeIn("since"), timeIn("until"), (*arguments).resolveRecipient},
	"POST /v1/pause":       {durationIn("for"), (*arguments).checkPausedName, (*arguments).resolveForwardedPause},
	"POST /v1/resume":      {(*arguments).checkPausedName, (*arguments).resolveForwardedPause},

	"GET /v1/dead":         {timeIn("before"), (*arguments).resolveDeadFilter},
	"POST /v1/dead/retry":  {timeIn("before"), (*arguments).resolveDeadFilter},
	"POST /v1/dead/remove": {timeIn("before"), (*arguments).resolveDeadFilter},

	"GET /v1/failed":         {timeIn("before"), (*arguments).resolveDeadFilter},
	"POST /v1/failed/retry":  {timeIn("before"), (*arguments).resolveDeadFilter},
	"POST /v1/failed/remove": {timeIn("before"), (*arguments).resolveDeadFilter},

	"POST /v1/queues/move": {timeIn("before"), (*arguments).resolveQueue, (*arguments).resolveDestination},
	"POST /v1/queues/drop": {timeIn("before"), (*arguments).resolveQueue},
	"POST /v1/queues/skip": {(*arguments).resolveQueue},

	"POST /v1/queues/withdraw": {timeIn("before")},

	"PUT /v1/clusters/{name}":                        {durationIn("failover_after")},
	"GET /v1/clusters/{name}/collectors/{id}":        {(*arguments).resolvePath},
	"PUT /v1/clusters/{name}/collectors/{id}":        {(*arguments).resolvePath},
	"DELETE /v1/clusters/{name}/collectors/{id}":     {(*arguments).resolvePath},
	"POST /v1/clusters/{name}/collectors/{id}/drain": {(*arguments).resolvePath},

	"POST /v1/sites/rights":         {durationIn("lifetime")},
	"POST /v1/sites/{site}/replace": {durationIn("valid")},
	"POST /v1/keys/carry":           {timeIn("before")},
	"POST /v1/tokens":               {durationIn("valid")},
	"POST /v1/invitations":          {durationIn("valid")},
}

// arguments has the query parameters of a GET request, or the fields of another request's JSON body.
type arguments struct {
	r       *Request
	now     time.Time // one time for all ages in the request
	query   url.Values
	body    map[string]json.RawMessage // nil unless the body is an object
	changed bool
}

// translate wraps a handler so that it gets the translated request. It runs before a request is proxied, so the other
// node need not know the names.
func translate(serve Handler, steps []translation) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		a, err := readArguments(r)
		if err != nil {
			return err
		}
		for _, step := range steps {
			if err := step(a); err != nil {
				return err
			}
		}
		if err := a.store(); err != nil {
			return err
		}
		return serve(w, r)
	}
}

// readArguments reads the body, and leaves a copy for the handler. It does not decode the body of a caller that is no
// operator, because only [Request.Decode] limits what that costs.
func readArguments(r *Request) (*arguments, error) {
	query, err := r.Query()
	if err != nil {
		return nil, err
	}
	a := &arguments{r: r, now: time.Now(), query: query}
	if r.isRead() || !r.isPrivileged() {
		return a, nil
	}
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, BodyProblem(err)
	}
	r.Body = io.NopCloser(bytes.NewReader(raw))
	if json.Unmarshal(raw, &a.body) != nil {
		a.body = nil // the handler describes the error
	}
	return a, nil
}

// get returns an argument, or "" if it is absent or no string.
func (a *arguments) get(key string) string {
	if a.r.isRead() {
		return a.query.Get(key)
	}
	var text string
	_ = json.Unmarshal(a.body[key], &text) // the handler rejects another type
	return text
}

func (a *arguments) set(key, value string) {
	if a.get(key) == value {
		return
	}
	a.changed = true
	if a.r.isRead() {
		a.query.Set(key, value)
		return
	}
	a.body[key], _ = json.Marshal(value) // a string always marshals
}

// store writes changed arguments to the request.
func (a *arguments) store() error {
	if !a.changed {
		return nil
	}
	if a.r.isRead() {
		a.r.setQuery(a.query)
		return nil
	}
	raw, err := json.Marshal(a.body)
	a.r.Body = io.NopCloser(bytes.NewReader(raw))
	return err
}

// timeIn translates a time to RFC 3339.
func timeIn(key string) translation {
	return func(a *arguments) error {
		text := a.get(key)
		if _, err := time.Parse(time.RFC3339, text); err == nil || text == "" {
			return nil
		}
		at, err := httpapi.ParseTime(text, a.now, a.r.cfg.LoadZone)
		switch {
		case err == nil:
			a.set(key, at.UTC().Format(time.RFC3339Nano))
			return nil
		case !a.r.isRead():
			return badBody("%s %.40q: %v", key, text, err)
		case strings.Contains(text, " "):
			return BadQuery("%s %.40q: %v; write a plus sign as %%2B", key, text, err)
		}
		return BadQuery("%s %.40q: %v", key, text, err)
	}
}

// durationIn translates a duration in days to Go's format.
func durationIn(key string) translation {
	return func(a *arguments) error {
		text := a.get(key)
		if d, err := httpapi.ParseDuration(text); err == nil && strings.Contains(text, "d") {
			a.set(key, d.String())
		}
		return nil
	}
}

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
		return httpapi.Problemf(httpapi.ErrNotFound, "inbox %.100q is in cluster %s, but the path has the cluster %.100q", name, found, cluster)
	}
	if fsm.CheckIdent(cluster) == nil && fsm.CheckIdent(r.PathValue("id")) == nil {
		return nil // the leader may know an id that has not reached this node yet
	}
	return message.Errorf("%w: there is no inbox %.100q; %s lists the inboxes", httpapi.ErrNotFound, name, message.Run("collectors"))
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

// resolveForwardedPause resolves the name of one collector for another node, because a site lacks the names of sites
// without an invitation. The handler resolves all other names, because they can select several pauses.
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
