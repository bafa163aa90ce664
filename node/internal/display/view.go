package display

import (
	"cmp"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Viewer is the node at which an operator reads.
type Viewer struct {
	Place message.Place // without Names
	// Names and Table return the node's current knowledge. They may be nil.
	Names func() httpapi.CollectorNames
	Table func() fsm.Table
}

// View renders the conditions of one node. Its methods modify their arguments. The zero value is for an unknown
// node that knows no names.
type View struct {
	viewer Viewer
	source source
}

// source is the node that has reported a condition. The zero value is this node.
type source struct {
	name                     string
	isSite, managed, revoked bool
}

// View returns a view of this node's conditions. The view and those derived from it look up the names at most once, and
// only if they need them.
func (v Viewer) View() View {
	if v.Names != nil {
		v.Names = sync.OnceValue(v.Names)
		v.Place.Names = func() message.Names { return v.Names() }
	}
	if v.Table != nil {
		v.Table = sync.OnceValue(v.Table)
	}
	return View{viewer: v}
}

// Of returns a view of the conditions that another node has reported.
func (v View) Of(node string) View { return View{v.viewer, source{name: node}} }

// OfSite is like Of for a site. The member's name for the site replaces the name that the site has reported.
func (v View) OfSite(s httpapi.Site) View {
	isManaged := s.Managed == httpapi.ManagedAll || s.Managed == httpapi.ManagedToken
	return View{v.viewer, source{name: s.Name, isSite: true, managed: isManaged, revoked: s.Revoked}}
}

// Names returns the names of the collectors.
func (v View) Names() httpapi.CollectorNames {
	if v.viewer.Names == nil {
		return httpapi.CollectorNames{}
	}
	return v.viewer.Names()
}

func (v View) table() fsm.Table {
	if v.viewer.Table == nil {
		return fsm.Table{}
	}
	return v.viewer.Table()
}

// Text renders a text of this node.
func (v View) Text(t message.Text) string { return v.viewer.Place.Text(t) }

// Condition renders one condition.
func (v View) Condition(c spool.Condition) spool.Condition {
	switch {
	case c.Detail == nil && v.source.isSite && !v.viewer.Place.Member: // the remedy may be the server's or the site's
		return c
	case c.Detail == nil && v.source.name != "": // a stored report may have no structure
		c.Detail = &message.Detail{Node: v.source.name, Site: v.source.isSite}
	case c.Detail != nil && c.Detail.Site && v.source.isSite: // otherwise a member has observed it
		c.Detail = new(v.source.ofSite(*c.Detail))
	}
	return c.At(v.viewer.Place)
}

// ofSite corrects what a site says about itself in a structure.
func (s source) ofSite(d message.Detail) message.Detail {
	d.Node = s.name
	return d.MapSteps(func(step message.Command) message.Command {
		step.Forwardable = step.Forwardable && !s.revoked // a revoked site has no tunnel
		return step
	})
}

// maxGrowth limits how many times longer a site's sentence may become by its structure. One response can repeat a
// sentence very often.
const maxGrowth = 4

// Sentence renders an error message, a warning or a line of a reload's result. It implements httpapi.Renderer.
func (v View) Sentence(sentence string, d message.Detail) (string, message.Detail) {
	if v.source.name != "" && d.Node == "" {
		return sentence, message.Detail{} // it has no structure
	}
	if v.source.isSite {
		d = v.source.ofSite(*httpapi.BoundedDetail(&message.Detail{Reason: d.Reason, Windows: d.Windows}))
	}
	if len(d.Reason) == 0 {
		return sentence, message.Detail{}
	}
	rendered, _, d := v.viewer.Place.Render(d)
	if v.source.isSite && len(rendered) > maxGrowth*len(sentence) {
		return sentence, message.Detail{}
	}
	return rendered, d
}

// Status renders the conditions and warnings in a node's status.
func (v View) Status(st *httpapi.Status) {
	st.Structures = st.Structures.Render(v, st.Warnings)
	v.render(st)
	for i := range st.Expectations {
		v.render(&st.Expectations[i])
	}
}

// Problems renders the conditions in a list of problems.
func (v View) Problems(problems []httpapi.ListedProblem) { renderAll(v, problems) }

// Spools renders the conditions in outboxes and inboxes.
func (v View) Spools(spools []httpapi.Spool) {
	for i := range spools {
		s := &spools[i]
		v.render(s)
		renderAll(v, s.Targets)
		renderAll(v, s.Pools)
		renderAll(v, s.Waiting)
		renderAll(v, s.Rejected)
		renderAll(v, s.Fetchers)
	}
}

// NamedSpools is like Spools. It also names the inboxes and the targets, and sorts the targets by name.
func (v View) NamedSpools(spools []httpapi.Spool) {
	v.Spools(spools)
	names := v.Names()
	for i := range spools {
		s := &spools[i]
		if s.Kind == httpapi.KindInbox && v.owns(s.Name) {
			s.CollectorName = names.Name(s.Name)
		}
		for j := range s.Targets {
			t := &s.Targets[j]
			v.nameRetained(&t.Retained)
			t.CollectorName = cmp.Or(names.OfQueue(httpapi.QueueName(t.Cluster, t.Collector)), t.CollectorName)
			t.Host = cmp.Or(names.Host(names.Node(t.Collector)), t.Host)
		}
		slices.SortStableFunc(s.Targets, func(a, b httpapi.Target) int {
			return httpapi.CompareNames(cmp.Or(a.CollectorName, a.Collector), cmp.Or(b.CollectorName, b.Collector))
		})
	}
}

// Queues renders the conditions of queues, and names their collectors.
func (v View) Queues(queues []httpapi.Queue) {
	renderAll(v, queues)
	for i, q := range queues {
		v.nameRetained(&queues[i].Retained)
		queues[i].CollectorName = cmp.Or(v.Names().OfQueue(q.Queue), q.CollectorName)
	}
}

// Site renders the conditions in a site's entry of the list.
func (v View) Site(s *httpapi.Site) {
	v = v.OfSite(*s)
	v.render(s)
	v.NamedSpools(s.Spools)
}

// Step renders the condition in a step of a trace.
func (v View) Step(s *httpapi.Step) {
	if c := s.Condition(); c.Detail == nil || c.Detail.Reason.IsPlain() { // it may be from the history or a dead letter
		s.SetCondition(v.withStoredReason(c))
	}
	v.render(s)
}

// owns reports whether the table lists a collector for the source. It does not if another node has taken the id.
func (v View) owns(id string) bool {
	node := cmp.Or(v.source.name, v.viewer.Place.Node)
	return node == "" || v.Names().Node(id) == node
}

// conditioned is a type of the API that has the fields of a condition.
type conditioned interface {
	Condition() spool.Condition
	SetCondition(spool.Condition)
}

func (v View) render(item conditioned) {
	if c := item.Condition(); !c.OK() || c.Remedy != "" || c.Detail != nil {
		item.SetCondition(v.Condition(c))
	}
}

func renderAll[T any, P interface {
	*T
	conditioned
}](v View, items []T) {
	for i := range items {
		v.render(P(&items[i]))
	}
}
