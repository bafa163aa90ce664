package node

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/node/status/notify"
	"github.com/bucket-relay/bucket-relay/spool"
)

// countedOutbox is a sending role that counts how often its status is computed.
type countedOutbox struct {
	status.Outboxes
	reads   atomic.Int64
	isStuck atomic.Bool
}

func (o *countedOutbox) Configuration() []config.Uploader { return nil }

func (o *countedOutbox) Statuses() []sending.Status {
	o.reads.Add(1)
	s := sending.Status{Name: "out", Kind: httpapi.KindOutbox, Queued: 7}
	if o.isStuck.Load() {
		s.Issues = []health.Issue{health.Subject{Kind: health.KindOutbox, Name: "out"}.Issue("full", spool.Stuck("", "the disk is full", "free space"))}
	}
	return []sending.Status{s}
}

func (*countedOutbox) Pauses() []httpapi.Pause { return nil }

// healthyParts stands for the other parts of a node that a report reads.
type healthyParts struct{ status.Network }

func (healthyParts) Status(*httpapi.Status) spool.Condition  { return spool.Condition{} }
func (healthyParts) CutOff() spool.Condition                 { return spool.Condition{} }
func (healthyParts) Fault() spool.Condition                  { return spool.Condition{} }
func (healthyParts) Registrations() []network.Registration   { return nil }
func (healthyParts) Abandoned() []network.AbandonedCollector { return nil }
func (healthyParts) Loopback() network.LoopbackCheck         { return network.LoopbackCheck{} }
func (healthyParts) Members() (httpapi.Members, error)       { return httpapi.Members{}, nil }
func (healthyParts) Clusters() httpapi.Clusters              { return httpapi.Clusters{} }
func (healthyParts) MemberProblems() []network.MemberProblem { return nil }
func (healthyParts) KeyProblems() []network.MemberProblem    { return nil }
func (healthyParts) BriefAbsences() []network.MemberProblem  { return nil }
func (healthyParts) Sites() []httpapi.Site                   { return nil }
func (healthyParts) LocalRejections() uint64                 { return 0 }
func (healthyParts) InsecureWarning() string                 { return "" }
func (healthyParts) Guard() *keyring.Guard                   { return nil }
func (healthyParts) Statuses() []httpapi.TunnelStatus        { return nil }
func (healthyParts) Condition() spool.Condition              { return spool.Condition{} }
func (healthyParts) InboxCondition(fsm.CollectorID, time.Time) spool.Condition {
	return spool.Condition{}
}

func TestStatusIsComputedOncePerInterval(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		var log, received nodetest.Log
		hooks := simnet.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "STUCK outbox out") {
				_, _ = io.WriteString(&received, r.URL.Path+"\n") // a Log does not fail
			}
		}))
		outbox := &countedOutbox{}
		n := &Node{log: slog.New(slog.NewTextHandler(&log, nil)), activity: status.NewRecorder()}
		n.life, n.stop = context.WithCancel(t.Context())
		n.state = status.NewState("test", n.log)
		n.state.SetPhase(status.Running)
		n.notifier = notify.New(notify.Config{Node: "n1", Machine: simnet.Machine(t), DataDir: t.TempDir(), Logger: n.log})
		n.notifier.Configure([]config.Webhook{{URL: config.Secret(hooks.URL + "/first")}, {URL: config.Secret(hooks.URL + "/second")}})
		n.reporter = status.NewReporter(status.Config{
			Collectors: healthyParts{},
			State:      n.state, Network: healthyParts{}, Access: healthyParts{}, Tunnels: healthyParts{}, Outboxes: outbox, Inboxes: &receiving.Inboxes{}, Webhooks: n.notifier,
		})
		n.startSampling()
		defer n.loops.Wait()
		defer n.stop()
		var reported atomic.Pointer[httpapi.SiteReport]
		n.loops.Go(func() {
			for reports := site.NewReporter(time.Minute, siteSource{network: new(network.Network), samples: n.reporter.Sampler(), config: func() Config { return Config{} }, access: new(access.Control)}); n.life.Err() == nil; {
				poll := httpapi.Watch{Wait: time.Minute}
				if reports.Attach(&poll); poll.Report != nil {
					reported.Store(poll.Report)
				}
				ctx, cancel := context.WithTimeout(n.life, poll.Wait)
				reports.AwaitUrgent(ctx, time.Now().Add(2*poll.Wait))
				cancel()
			}
		})

		time.Sleep(time.Second)
		outbox.isStuck.Store(true)
		if st := n.reporter.Status(); st.Status != httpapi.StatusStuck || st.Source != "outbox" {
			t.Errorf("a request between two samples got %+v", st.Standing)
		}
		const intervals = 100
		outbox.reads.Store(0)
		time.Sleep(intervals * status.Interval)
		if reads := outbox.reads.Load(); reads != intervals {
			t.Errorf("the status was computed %d times in %d intervals", reads, intervals)
		}
		if !log.Has("problem persists") || !received.Has("/first") || !received.Has("/second") {
			t.Error("the log or a webhook has missed the problem")
		}
		if chart := n.activity.Activity().Samples; len(chart) == 0 || chart[0].Queued != 7 || reported.Load().Status != httpapi.StatusStuck {
			t.Errorf("the chart is %+v, and the site's report is %+v", chart, reported.Load())
		}
		outbox.isStuck.Store(false)
		time.Sleep(time.Minute)
		if !log.Has(`msg="problem resolved" kind=outbox`) || reported.Load().Status != httpapi.StatusOK {
			t.Errorf("the log or the site's report has missed the recovery: %+v", reported.Load())
		}
	})
}

// leaderless is a network whose quorum can be lost.
type leaderless struct {
	healthyParts
	isLost atomic.Bool
}

func (healthyParts) AwaitedSites() []network.AwaitedSite { return nil }

func (healthyParts) InvitedPools() []httpapi.InvitedPool { return nil }

func (n *leaderless) Status(*httpapi.Status) spool.Condition {
	if n.isLost.Load() {
		return spool.Waiting("", "no leader", "")
	}
	return spool.Condition{}
}

func TestReturnOfTheQuorumIsLoggedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log nodetest.Log
		logger, peers := slog.New(slog.NewTextHandler(&log, nil)), &leaderless{}
		state := status.NewState("test", logger)
		state.SetPhase(status.Running)
		samples := status.NewReporter(status.Config{
			Collectors: peers,
			State:      state, Network: peers, Access: healthyParts{}, Tunnels: healthyParts{}, Outboxes: &countedOutbox{}, Inboxes: &receiving.Inboxes{},
		}).Sampler()
		problems := status.NewLog(logger)
		for i := range 100 { // long enough for the problem to become stuck
			peers.isLost.Store(i < 50)
			problems.Observe(samples.Sample())
			time.Sleep(status.Interval)
		}
		if n := log.Count(`msg="problem resolved" kind=node`); n != 1 {
			t.Errorf("the recovery was logged %d times", n)
		}
	})
}
