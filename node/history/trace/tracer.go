package trace

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// maxSteps limits the steps that a node reports for one name. The latest are kept.
const maxSteps = 500

// LatestSteps is the number of steps in a trace without a file name.
const LatestSteps = 50

// searchTimeout limits the search of the node's own disk, which may hold a million files.
const searchTimeout = 3 * time.Second

// Locator finds the current locations of a file.
type Locator interface {
	// Locate adds a step for each location to s. After an error, the steps so far are still reported.
	Locate(ctx context.Context, s *Search) error
}

// Config configures a Tracer.
type Config struct {
	Name, NodeID string       // of this node
	History      *history.Log // may be nil
	Locators     []Locator
	// NodeNames returns the names of the known nodes by id.
	NodeNames func() map[string]string
	// KnownNames also returns the nodes that have left the network. The caller owns the map. It may be nil.
	KnownNames func() map[string]string
	// SenderAddress returns the IP address from which a node has sent files, or "".
	SenderAddress func(nodeID string) string
}

// Tracer traces files on one node. Safe for concurrent use.
type Tracer struct{ cfg Config }

// New returns a Tracer.
func New(cfg Config) *Tracer { return &Tracer{cfg} }

// Trace returns the steps of the files with the given name, pattern or id. If name is empty, it returns the
// latest events of all files. The first entry of the result's Nodes describes this node, and
// includes any error of the search. before is zero, or continues an incomplete search.
func (t *Tracer) Trace(ctx context.Context, name string, before time.Time) httpapi.Trace {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	present := t.cfg.NodeNames()
	s := &Search{node: t.cfg.Name, names: present}
	if t.cfg.KnownNames != nil {
		s.names = t.cfg.KnownNames()
		maps.Copy(s.names, present)
	}
	if name == "" {
		return t.latest(ctx, s)
	}
	s.Wanted = outbox.ParseQuery(name)
	found, err := t.searchHistory(ctx, s.Wanted, before)
	s.Events = found.Events
	if errors.Is(err, context.DeadlineExceeded) {
		err = errors.New("the history was not searched, because its disk or other searches took too long; try again")
	}
	errs := []error{err}
	if !found.Continue.IsZero() {
		errs = append(errs, fmt.Errorf("its history is too large for one search, which reached back to %s UTC; %s can continue it",
			found.Continue.UTC().Format(time.DateTime), message.Run("trace").Mention()))
	}
	for _, l := range t.cfg.Locators {
		errs = append(errs, l.Locate(ctx, s))
	}
	s.addEvents()
	SortSteps(s.steps)
	self := httpapi.TracedNode{
		Name:           t.cfg.Name,
		NodeID:         t.cfg.NodeID,
		Since:          Time(found.Since),
		More:           found.More,
		ContinueBefore: Time(found.Continue),
	}
	self.Missed = history.DroppedEvents(found.Gaps)
	self.Gap = describeGaps(found.Gaps)
	_, self.Pattern = s.Wanted.Pattern()
	if err := errors.Join(errs...); errors.Is(err, context.DeadlineExceeded) {
		self.Error = "the search timed out because the node is busy or holds too many files; the trace may be incomplete"
	} else if err != nil {
		self.Error = strings.Join(slices.Compact(strings.Split(err.Error(), "\n")), "; ") // the searches of one directory fail alike
	}
	isCut := found.More || errors.Join(errs...) != nil
	return httpapi.Trace{
		Steps:   s.steps,
		Nodes:   append([]httpapi.TracedNode{self}, t.unknownSenders(s, present)...),
		Summary: t.summarize(ctx, s, found, isCut),
	}
}

// latest returns this node's latest events for all files.
func (t *Tracer) latest(ctx context.Context, s *Search) httpapi.Trace {
	self := httpapi.TracedNode{Name: t.cfg.Name, NodeID: t.cfg.NodeID}
	events, err := t.cfg.History.Latest(ctx, LatestSteps)
	if err != nil {
		self.Error = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	for _, e := range events {
		s.Add(s.stepOf(e))
	}
	return httpapi.Trace{Steps: s.steps, Nodes: []httpapi.TracedNode{self}}
}

// searchHistory uses at most half of searchTimeout, so that a hung disk leaves time for the queues.
func (t *Tracer) searchHistory(ctx context.Context, want outbox.Query, before time.Time) (history.Found, error) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout/2)
	defer cancel()
	q := history.Query{Name: want.Name, Before: before, Limit: maxSteps}
	if pattern, ok := want.Pattern(); ok {
		q.Pattern = &pattern
	}
	return t.cfg.History.Find(ctx, q)
}

// describeGaps describes the latest gap and counts the others.
func describeGaps(gaps []history.Gap) string {
	if len(gaps) == 0 {
		return ""
	}
	text := slices.MaxFunc(gaps, func(a, b history.Gap) int { return a.From.Compare(b.From) }).String()
	if len(gaps) > 1 {
		text += fmt.Sprintf("; %s lists its earlier gaps", message.Run("history").Mention())
	}
	return text
}

// unknownSenders returns the senders of the file that cannot be queried from here: clients, nodes of a
// static network, and nodes that have left. present has the names of the network's nodes by id.
func (t *Tracer) unknownSenders(s *Search, present map[string]string) (all []httpapi.TracedNode) {
	known := map[string]bool{"": true}
	for _, e := range s.Events {
		needsSender := e.Kind == history.Received && e.Input == "" // the event of a result has what its worker would add
		if !needsSender || present[e.Peer] != "" || known[e.Peer] {
			continue
		}
		known[e.Peer] = true
		trace := message.Run("trace").Mention()
		if name := s.names[e.Peer]; name != "" {
			why := fmt.Sprintf("sent the file from a machine that this node no longer lists; if that machine still exists, run %s on it", trace)
			all = append(all, httpapi.TracedNode{Name: name, NodeID: e.Peer, Error: why})
			continue
		}
		where := "on its machine"
		if host := t.cfg.SenderAddress(e.Peer); host != "" {
			where += ", " + host
		}
		all = append(all, httpapi.TracedNode{Name: e.SenderName(s.names), NodeID: e.Peer, Error: fmt.Sprintf("sent the file but cannot be queried from this node; run %s %s", trace, where)})
	}
	return all
}
