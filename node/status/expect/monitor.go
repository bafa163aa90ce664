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
	"github.com/bucket-relay/bucket-relay/node/status/query"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// Config configures a Monitor. All fields but Removals are required.
type Config struct {
	Name    string // the member's name
	Table   func() fsm.Table
	Members func() []query.Member // this member first
	// Removals returns when collectors have last left a cluster, by the name of their node.
	Removals func(cluster string) map[string]time.Time
}

// Monitor evaluates the expectations of a member. Safe for concurrent use, except for Observe.
type Monitor struct {
	cfg        Config
	configured chan struct{}
	comparison comparison // used only by Observe
	restUntil  time.Time  // likewise; no reading starts earlier, except for a rule's first

	mu       sync.Mutex // guards the fields below and the results of the entries
	entries  []*entry   // in the order of the configuration; replaced, never modified
	settings httpapi.SharedSettings
	issues   []health.Issue // likewise
}

// entry is one rule with its latest result.
type entry struct {
	*ruleTracker // used only by Observe, except for its immutable rule
	added        time.Time
	result       *result // nil until the rule is evaluated
}

func (e *entry) current() result {
	if e.result == nil {
		return e.pending(time.Since(e.added))
	}
	return *e.result
}

// New returns a Monitor without expectations.
func New(cfg Config) *Monitor {
	if cfg.Removals == nil {
		cfg.Removals = func(string) map[string]time.Time { return nil }
	}
	return &Monitor{cfg: cfg, configured: make(chan struct{}, 1)}
}

// Configure replaces the settings, without waiting. An unchanged expectation keeps what it has read. A changed
// one keeps its problem until it is evaluated again, so that a reload does not end a problem that lasts.
func (m *Monitor) Configure(expect []config.Expectation, hooks []config.Webhook) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := make([]*entry, len(expect))
	for i, e := range expect {
		next[i] = &entry{ruleTracker: newRuleTracker(newRule(e)), added: time.Now()}
		switch old := slices.IndexFunc(m.entries, func(old *entry) bool { return old.Name == e.Name }); {
		case old < 0:
		case reflect.DeepEqual(m.entries[old].Expectation, e):
			next[i] = m.entries[old]
		case !m.entries[old].current().issue.OK():
			next[i].result = m.entries[old].result
		}
	}
	m.entries = next
	m.settings = checksums(expect, hooks)
	await.Signal(m.configured)
}

// Configured returns a channel that receives a value after Configure. The caller of Observe should then call it.
func (m *Monitor) Configured() <-chan struct{} { return m.configured }

// Observe evaluates the expectations, given the current sites. It blocks while it queries members.
// Only one goroutine may call it.
func (m *Monitor) Observe(ctx context.Context, sites []httpapi.Site) {
	m.mu.Lock()
	entries, settings := m.entries, m.settings
	m.mu.Unlock()
	members := m.cfg.Members()
	if len(entries) > 0 {
		net := surroundings{table: m.cfg.Table(), sites: sites, members: members, removals: m.cfg.Removals}
		if net.table.Index > 0 { // a member without a table does not know the collectors yet
			m.evaluate(ctx, newRound(net), entries)
		}
	}
	m.comparison.refresh(ctx, settings, members[1:]) // even without alarms, because another member may be alone with its own
	issues := m.comparison.differences(m.cfg.Name, members[1:], time.Now())
	m.publish(func() { m.issues = issues })
}

// evaluate publishes the results of the entries. An entry that needs a reading keeps its last result while the
// member rests.
func (m *Monitor) evaluate(ctx context.Context, r *round, entries []*entry) {
	var readers []*evaluation
	unsatisfied := map[*entry]*evaluation{}
	isFirst := false
	for _, e := range entries {
		one := r.begin(e.ruleTracker)
		if one.verdict.isOK() {
			m.setResult(e, one, r.now)
		} else {
			unsatisfied[e] = one
			isFirst = isFirst || len(e.read) == 0
		}
		if !one.verdict.isOK() || e.isDueSoon(r.now) {
			readers = append(readers, one)
		}
	}
	rest := m.restUntil.Sub(r.now)
	isResting := !isFirst && rest > 0 && rest <= maxRest
	if len(unsatisfied) == 0 || isResting {
		return
	}
	r.update(ctx, readers)
	if ctx.Err() != nil {
		return
	}
	if !isFirst {
		m.restUntil = r.now.Add(min(restFactor*time.Since(r.now), maxRest))
	}
	for e, one := range unsatisfied {
		m.setResult(e, one, r.now)
	}
}

func (m *Monitor) setResult(e *entry, from *evaluation, now time.Time) {
	result := e.report(from.verdict, from.scope, now)
	m.publish(func() { e.result = &result })
}

func (m *Monitor) publish(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

// Report adds the expectations to a status, and returns the issues.
// since fills in when an issue began. Report never blocks.
func (m *Monitor) Report(st *httpapi.Status, since func(health.Issue) health.Issue) (issues []health.Issue) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.entries {
		result := e.current()
		result.SetCondition(since(result.issue).Condition)
		st.Expectations = append(st.Expectations, result.Expectation)
		if !result.issue.OK() {
			issues = append(issues, result.issue)
		}
	}
	return append(issues, m.issues...)
}

// MarkLate sets the field Late of the sites whose file is overdue. It never blocks.
func (m *Monitor) MarkLate(sites []httpapi.Site) {
	var results []httpapi.Expectation
	m.mu.Lock()
	for _, e := range m.entries {
		results = append(results, e.current().Expectation)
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
