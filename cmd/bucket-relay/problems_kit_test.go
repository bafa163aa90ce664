package main

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/metrics"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/spool"
)

// problemParts stands for the parts of a leader that is healthy except for its issues and sites.
type problemParts struct {
	status.Network // nil; a report calls only the methods below
	sites          []httpapi.Site

	mu     sync.Mutex
	issues []health.Issue
}

func (p *problemParts) set(issues ...health.Issue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.issues = issues
}

func (p *problemParts) Issues() []health.Issue {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.issues
}

func (*problemParts) Status(st *httpapi.Status) spool.Condition {
	st.Role, st.Leader = httpapi.RoleLeader, "n1"
	return spool.Condition{}
}

func (p *problemParts) Sites() []httpapi.Site                 { return p.sites }
func (*problemParts) CutOff() spool.Condition                 { return spool.Condition{} }
func (*problemParts) Fault() spool.Condition                  { return spool.Condition{} }
func (*problemParts) Registrations() []network.Registration   { return nil }
func (*problemParts) Abandoned() []network.AbandonedCollector { return nil }
func (*problemParts) Loopback() network.LoopbackCheck         { return network.LoopbackCheck{} }
func (*problemParts) MemberProblems() []network.MemberProblem { return nil }
func (*problemParts) KeyProblems() []network.MemberProblem    { return nil }
func (*problemParts) BriefAbsences() []network.MemberProblem  { return nil }
func (*problemParts) Members() (httpapi.Members, error)       { return httpapi.Members{}, nil }
func (*problemParts) Clusters() httpapi.Clusters              { return httpapi.Clusters{} }
func (*problemParts) InvitedPools() []httpapi.InvitedPool     { return nil }
func (*problemParts) AwaitedSites() []network.AwaitedSite     { return nil }
func (*problemParts) LocalRejections() uint64                 { return 0 }
func (*problemParts) InsecureWarning() string                 { return "" }
func (*problemParts) Guard() *keyring.Guard                   { return nil }

type noOutboxes struct{ status.Outboxes }

func (noOutboxes) Statuses() []sending.Status { return nil }
func (noOutboxes) Pauses() []httpapi.Pause    { return nil }

func (p *problemParts) newReporter() *status.Reporter {
	state := status.NewState("test", slog.New(slog.DiscardHandler))
	state.SetPhase(status.Running)
	return status.NewReporter(status.Config{
		Collectors: p,
		Name:       "n1", State: state, Network: p, Access: p, Tunnels: &site.Tunnels{}, Outboxes: noOutboxes{}, Inboxes: &receiving.Inboxes{}, Sources: []status.Source{p},
	})
}

func (p *problemParts) serve(t *testing.T) *problemMember {
	r := p.newReporter()
	server := httptest.NewServer(admin.New(admin.Config{}, r.Handlers(), admin.Handlers{
		"GET /v1/problems": func(w http.ResponseWriter, _ *admin.Request) error { return admin.WriteJSON(w, r.Problems()) },
		"GET /v1/spools":   func(w http.ResponseWriter, _ *admin.Request) error { return admin.WriteJSON(w, r.Spools()) },
		"GET /v1/health": func(w http.ResponseWriter, _ *admin.Request) error {
			h := httpapi.Health{Healthy: true, Leader: "n1", Voters: 1}
			r.CompleteHealth(&h)
			return admin.WriteJSON(w, h)
		},
	}))
	t.Cleanup(server.Close)
	scraped := &metrics.Collector{
		Report:  r.Report,
		Network: func() (httpapi.NetworkNumbers, bool) { return httpapi.NetworkNumbers{}, false },
	}
	return &problemMember{fakeNode: fakeNode{url: server.URL}, parts: p, reporter: r, metrics: scraped.Handler()}
}
