package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// maxSteps limits the steps that a node reports for one name. The latest are kept.
const maxSteps = 500

// latestSteps is the number of steps in a trace without a file name.
const latestSteps = 50

// traceTime limits the search of the node's own disk, which may hold a million files.
const traceTime = 3 * time.Second

// tracing collects this node's information about a file.
type tracing struct {
	*Node
	ctx    context.Context
	want   outbox.Wanted
	names  map[string]string // node names by id
	events []history.Event
	steps  []httpapi.Step
}

// traceHere traces a file on this node. Past events come from the history, and the current location
// from the queues and directories.
func (n *Node) traceHere(ctx context.Context, name string) httpapi.Trace {
	ctx, cancel := context.WithTimeout(ctx, traceTime)
	defer cancel()
	t := &tracing{Node: n, ctx: ctx, want: outbox.Want(name), names: n.nodeNames()}
	found, err := t.remember(name)
	errs := []error{err}
	for _, r := range n.outboxes.all() {
		errs = append(errs, t.lookInOutbox(r))
	}
	for _, r := range n.inboxes.all() {
		errs = append(errs, t.lookInInbox(r))
	}
	t.tellEvents()
	sortSteps(t.steps)
	self := httpapi.TracedNode{
		Name: n.cfg.Name, NodeID: n.id.Get().NodeID, Since: known(found.Since), Missed: found.Missed, More: found.More,
	}
	if err := errors.Join(errs...); errors.Is(err, context.DeadlineExceeded) {
		self.Error = "it has too much to look through all of it in time"
	} else if err != nil {
		self.Error = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	return httpapi.Trace{Steps: t.steps, Nodes: append([]httpapi.TracedNode{self}, t.strangers()...)}
}

// strangers returns the senders of the file that cannot be queried from here: clients and nodes of a
// static network.
func (t *tracing) strangers() (all []httpapi.TracedNode) {
	known := map[string]bool{"": true}
	for _, e := range t.events {
		if e.Kind != history.Received || t.names[e.Peer] != "" || known[e.Peer] {
			continue
		}
		known[e.Peer] = true
		where := "on its machine"
		if host := t.inboxes.senders.of(e.Peer); host != "" {
			where += ", " + host
		}
		all = append(all, httpapi.TracedNode{Name: e.Peer, NodeID: e.Peer, Error: "it sent the file and can't be asked from here; run `bucket-relay trace` " + where})
	}
	return all
}

// remember searches the history. It uses at most half of traceTime, so that a hung disk leaves time
// for the queues.
func (t *tracing) remember(name string) (history.Found, error) {
	ctx, cancel := context.WithTimeout(t.ctx, traceTime/2)
	defer cancel()
	found, err := t.history.Find(ctx, name, maxSteps)
	t.events = found.Events
	return found, err
}

// latestHere returns this node's latest events for all files.
func (n *Node) latestHere(ctx context.Context) httpapi.Trace {
	ctx, cancel := context.WithTimeout(ctx, traceTime)
	defer cancel()
	t := &tracing{Node: n, ctx: ctx, names: n.nodeNames()}
	self := httpapi.TracedNode{Name: n.cfg.Name, NodeID: n.id.Get().NodeID}
	var err error
	if t.events, err = n.history.Latest(ctx, latestSteps); err != nil {
		self.Error = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	for _, e := range t.events {
		t.add(t.step(e))
	}
	return httpapi.Trace{Steps: t.steps, Nodes: []httpapi.TracedNode{self}}
}

// nodeNames returns the names of the known nodes by id.
func (n *Node) nodeNames() map[string]string {
	names := map[string]string{n.id.Get().NodeID: n.cfg.Name}
	all, _ := n.network.Members() // there are none in a static network
	for _, m := range all.Members {
		names[m.NodeID] = cmp.Or(m.Name, m.NodeID)
	}
	return names
}

// sortSteps sorts past events by time, followed by the file's current locations.
func sortSteps(steps []httpapi.Step) {
	at := func(s httpapi.Step) time.Time {
		if s.At == nil {
			return time.Time{}
		}
		return *s.At
	}
	slices.SortStableFunc(steps, func(a, b httpapi.Step) int {
		if a.Now != b.Now {
			return map[bool]int{true: 1, false: -1}[a.Now]
		}
		return at(a).Compare(at(b))
	})
}

func (t *tracing) add(s httpapi.Step) {
	s.Node = t.cfg.Name
	t.steps = append(t.steps, s)
}

// has reports whether a matching step has been added.
func (t *tracing) has(is func(httpapi.Step) bool) bool { return slices.ContainsFunc(t.steps, is) }

// taken adds one step for the claim of a file, however many recipients it has.
func (t *tracing) taken(s httpapi.Step, at time.Time) {
	at = at.UTC().Truncate(time.Microsecond) // the precision of the history
	if at.IsZero() || t.has(func(o httpapi.Step) bool {
		return o.Step == httpapi.StepTaken && o.Spool == s.Spool && o.Name == s.Name && (o.ID == s.ID || o.At.Equal(at))
	}) {
		return
	}
	t.add(httpapi.Step{Step: httpapi.StepTaken, At: &at, Name: s.Name, ID: s.ID, Size: s.Size, Spool: s.Spool})
}

// tellEvents adds the steps from the history.
func (t *tracing) tellEvents() {
	for _, e := range t.events {
		s := t.step(e)
		t.taken(s, e.Taken)
		if !t.has(func(o httpapi.Step) bool { return o.ID == s.ID && o.Spool == s.Spool && overrides(o, e.Kind) }) {
			t.add(s)
		}
	}
}

// step converts a history event to a step.
func (t *tracing) step(e history.Event) httpapi.Step {
	s := httpapi.Step{
		At: known(e.At), Step: string(e.Kind), Name: e.Name, PublishedAs: e.As, ID: e.ID, Size: &e.Size, Spool: e.Spool, Queue: e.Queue,
		To: e.To, Peer: cmp.Or(t.names[e.Peer], e.Peer), Attempts: e.Attempts, Reason: e.Reason, PossibleDuplicate: e.PossibleDuplicate,
	}
	if e.SHA != (spool.Digest{}) {
		s.SHA256 = e.SHA.String()
	}
	return s
}

// overrides reports whether step s makes an event of the given kind redundant or false. An existing
// dead letter has its own step, and shows that a recorded retry or removal failed. After a crash, an
// inbox may record the same file twice.
func overrides(s httpapi.Step, kind history.Kind) bool {
	if kind == history.Received {
		return s.Step == httpapi.StepReceived
	}
	return s.Step == httpapi.StepSetAside && s.Now && (kind == history.SetAside || kind == history.Retried || kind == history.Removed)
}

// lookInOutbox searches an outbox, its queues and its dead letters.
func (t *tracing) lookInOutbox(r *uploaderRole) error {
	t.lookAtOutbox(r)
	err := r.outbox.Find(t.ctx, t.want, func(p outbox.Place) error {
		w := r.uploader.WaitOf(p.Queue, p.ID)
		if !w.Since.IsZero() {
			p.Since = w.Since // includes the time in earlier queues
		}
		s := httpapi.Step{
			Step: httpapi.StepWaiting, Now: true, At: known(p.Since), Name: p.Name, ID: p.ID.String(), Spool: r.name, Queue: p.Queue,
			Attempts: w.Attempts, Reason: w.Reason, Remedy: w.Remedy, Next: known(w.Next),
		}
		t.taken(s, p.Since)
		t.add(s)
		return t.full()
	})
	deadErr := r.outbox.FindDead(t.ctx, t.want, func(d outbox.Dead) error {
		t.addDead(deadFile(r, d), d.Queue)
		return t.full()
	})
	return errors.Join(err, deadErr)
}

// errFull ends a search that has too many results.
var errFull = fmt.Errorf("there are more than %d files of that name", maxSteps)

func (t *tracing) full() error {
	if len(t.steps) >= maxSteps {
		return errFull
	}
	return nil
}

// lookAtOutbox adds a step that explains why a file in the outbox is not claimed.
func (t *tracing) lookAtOutbox(r *uploaderRole) {
	reason, rejected, since := r.outbox.Why(t.want.Name)
	if reason == "" && !isThere(r.path(), t.want.Name) {
		return
	}
	s := httpapi.Step{Step: httpapi.StepNotTaken, Now: true, At: known(since), Name: t.want.Name, Spool: r.name, Reason: "nobody has looked at it yet"}
	if reason != "" {
		s.Reason, s.Remedy = reason, judgedFiles(reason, intake.Count{N: 1, Oldest: since}, rejected).Remedy
	}
	t.add(s)
}

// isThere reports whether name is a valid name and a regular file in dir.
func isThere(dir, name string) bool {
	if spool.CheckPath(name) != nil {
		return false
	}
	info, err := os.Lstat(filepath.Join(dir, name))
	return err == nil && info.Mode().IsRegular()
}

// addDead adds a step for a dead letter of an outbox, or of an inbox if queue is empty.
func (t *tracing) addDead(d httpapi.DeadFile, queue string) {
	remedy := "`bucket-relay dead retry %s` sends it again, `dead rm` gives it up"
	if queue == "" {
		remedy = "`bucket-relay dead retry %s` puts it back into the inbox, `dead rm` removes it"
	}
	t.add(httpapi.Step{
		Step: httpapi.StepSetAside, Now: true, At: known(d.At), Name: d.Name, ID: d.ID, Size: &d.Size, Spool: d.Spool, Queue: queue,
		Attempts: d.Attempts, Reason: d.WithoutOutput().Reason, // omit the output: a trace needs only the read scope
		Remedy: fmt.Sprintf(remedy, d.ID),
	})
}

// lookInInbox searches an inbox for a file under each name that it was published as, and among the
// dead letters of `bucket-relay each`.
func (t *tracing) lookInInbox(r *collectorRole) error {
	last := map[string]history.Event{t.want.Name: {}}
	for _, e := range t.events {
		if e.Kind == history.Received && e.Spool == string(r.cfg.ID) {
			last[cmp.Or(e.As, e.Name)] = e
		}
	}
	queue := outbox.QueueName(string(r.cfg.Cluster), string(r.cfg.ID))
	for name, e := range last {
		if isThere(r.cfg.Spool, name) {
			t.add(httpapi.Step{
				Step: httpapi.StepUnread, Now: true, At: known(e.At), Name: name, ID: e.ID, Spool: string(r.cfg.ID),
				Queue: queue, Remedy: "if it lasts, see to the program that takes files from " + r.cfg.Spool,
			})
		}
		if err := t.lookAtTries(r, httpapi.Step{Name: name, ID: e.ID, Spool: string(r.cfg.ID), Queue: queue}); err != nil {
			return err
		}
	}
	return r.dead(func(e outbox.DeadEntry) bool { return e.Name == "" || t.want.Is(e.ID, e.Name) }).each(t.ctx, func(id spool.ID, d httpapi.DeadFile) error {
		if t.want.Is(id, d.Name) {
			t.addDead(d, "")
		}
		return nil
	})
}

// noteReceived returns a callback that records an inbox's published files in the history.
func noteReceived(log *history.Log, collector, queue string) func([]inbox.Publication) {
	if !log.Keeps() {
		return nil
	}
	return func(all []inbox.Publication) {
		events := make([]history.Event, len(all))
		for i, p := range all {
			events[i] = history.Event{
				At: p.At, Kind: history.Received, Name: p.Name, ID: p.ID, Size: p.Size, SHA: p.SHA256, Spool: collector, Queue: queue,
				Peer: strings.TrimSpace(p.Hops[strings.LastIndexByte(p.Hops, ',')+1:]), PossibleDuplicate: p.PossibleDuplicate,
			}
			if p.PublishedAs != p.Name {
				events[i].As = p.PublishedAs
			}
		}
		log.Add(events)
	}
}

// noteDead wraps picks so that it records a history event for each selected dead letter, before the
// change is made. The caller must call end to flush the last events.
func noteDead(log *history.Log, kind history.Kind, picks func(httpapi.DeadFile) bool) (_ func(httpapi.DeadFile) bool, end func()) {
	var events []history.Event
	put := func() {
		log.Add(events)
		events = nil
	}
	return func(d httpapi.DeadFile) bool {
		if !picks(d) {
			return false
		}
		events = append(events, history.Event{
			At: time.Now(), Kind: kind, Name: d.Name, ID: d.ID, Size: d.Size, Spool: d.Spool, Queue: outbox.QueueName(d.Cluster, d.Collector),
		})
		if len(events) == 256 {
			put()
		}
		return true
	}, put
}

// involvedNodes returns the nodes of a trace. It omits a node that cannot be queried and is known only
// by a collector that no step mentions. A static network lists such a node for every collector.
func involvedNodes(t httpapi.Trace) []httpapi.TracedNode {
	if len(t.Steps) == 0 {
		return t.Nodes // the file may be on any of them
	}
	mentioned := map[string]bool{}
	for _, s := range t.Steps {
		for _, queue := range []string{s.Queue, s.To} {
			_, collector, _ := httpapi.CutQueueName(queue)
			mentioned[collector] = true
		}
	}
	return slices.DeleteFunc(t.Nodes, func(n httpapi.TracedNode) bool {
		collector, unnamed := strings.CutPrefix(n.Name, network.NodeOfPrefix)
		return unnamed && n.NodeID == "" && !mentioned[collector]
	})
}
