package expect

import (
	"context"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/query"
)

// Config configures a Monitor. All fields are required.
type Config struct {
	Name    string // the member's name
	Table   func() fsm.Table
	Members func() []query.Member // this member first
}

// Monitor evaluates the expectations of a member. Safe for concurrent use, except for Observe.
type Monitor struct {
	cfg        Config
	comparison comparison // used only by Observe

	mu       sync.Mutex // guards the fields below and the results of the entries
	entries  []*entry   // in the order of the configuration; replaced, never modified
	settings httpapi.SharedSettings
	warnings []string       // about the other members' settings
	issues   []health.Issue // likewise
}

// entry is one rule with its latest result.
type entry struct {
	reader // used only by Observe, except for its immutable rule
	result result
}

// New returns a Monitor without expectations.
func New(cfg Config) *Monitor { return &Monitor{cfg: cfg} }

// Configure replaces the settings, without waiting. An unchanged expectation keeps what it has read. A changed
// one keeps its result until it is evaluated again, so that a reload does not end a problem that lasts.
func (m *Monitor) Configure(expect []config.Expectation, hooks []config.Webhook) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := make([]*entry, len(expect))
	for i, e := range expect {
		r := newRule(e)
		next[i] = &entry{reader{tally: newTally(r)}, r.pending()}
		switch old := slices.IndexFunc(m.entries, func(old *entry) bool { return old.Name == e.Name }); {
		case old < 0:
		case reflect.DeepEqual(m.entries[old].Expectation, e):
			next[i] = m.entries[old]
		default:
			next[i].result = m.entries[old].result
		}
	}
	m.entries, m.settings = next, checksums(expect, hooks)
}

// Observe evaluates the expectations, given the current sites. It blocks while it queries members, and does
// nothing if the member has neither expectations nor webhooks. Only one goroutine may call it.
func (m *Monitor) Observe(ctx context.Context, sites []httpapi.Site) {
	m.mu.Lock()
	entries, settings := m.entries, m.settings
	m.mu.Unlock()
	if settings == (httpapi.SharedSettings{}) {
		m.comparison = comparison{}
		m.publish(func() { m.warnings, m.issues = nil, nil })
		return
	}
	net := surroundings{table: m.cfg.Table(), sites: sites, members: m.cfg.Members()}
	if len(entries) > 0 && net.table.Index > 0 { // a member without a table does not know the collectors yet
		in := newRound(net)
		for _, e := range entries {
			if result, ok := e.evaluate(ctx, in); ok {
				m.publish(func() { e.result = result })
			}
		}
	}
	m.comparison.refresh(ctx, settings, net.members[1:])
	warnings, issues := m.comparison.differences(m.cfg.Name, net.members[1:], time.Now())
	m.publish(func() { m.warnings, m.issues = warnings, issues })
}

func (m *Monitor) publish(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

// Report adds the expectations and the warnings about other members to a status, and returns the issues.
// since fills in when an issue began. Report never blocks.
func (m *Monitor) Report(st *httpapi.Status, since func(health.Issue) health.Issue) (issues []health.Issue) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.entries {
		out := e.result.Expectation
		out.SetCondition(since(e.result.issue).Condition)
		if st.Expectations = append(st.Expectations, out); !e.result.issue.OK() {
			issues = append(issues, e.result.issue)
		}
	}
	st.Warnings = append(st.Warnings, m.warnings...)
	return append(issues, m.issues...)
}

// MarkLate sets the field Late of the sites whose file is overdue. It never blocks.
func (m *Monitor) MarkLate(sites []httpapi.Site) {
	var results []httpapi.Expectation
	m.mu.Lock()
	for _, e := range m.entries {
		results = append(results, e.result.Expectation)
	}
	m.mu.Unlock()
	overdue := httpapi.OverdueBySender(results)
	for i := range sites {
		for _, e := range overdue.Of(sites[i].Name) {
			sites[i].Late = append(sites[i].Late, e.Name)
		}
	}
}

// Handlers returns the handler with which other members compare their settings.
func (m *Monitor) Handlers() admin.Handlers {
	return admin.Handlers{"GET /v1/internal/settings": func(w http.ResponseWriter, _ *admin.Request) error {
		m.mu.Lock()
		settings := m.settings
		m.mu.Unlock()
		return admin.WriteJSON(w, settings)
	}}
}
