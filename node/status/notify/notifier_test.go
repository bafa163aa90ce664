package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/spool"
)

// fixture is a Notifier in a synctest bubble. The fixture itself is the transport, so no connection is made.
type fixture struct {
	*Notifier
	t       *testing.T
	name    string
	current atomic.Pointer[Notifier] // for other members
	dir     string
	hooks   []config.Webhook
	stop    func()

	mu       sync.Mutex
	snapshot status.Snapshot
	peers    []Peer
	status   int         // of the first webhook's responses
	header   http.Header // of the first webhook's responses
	attempts int         // on the first webhook
	messages []Message   // delivered and not yet checked
}

func newFixture(t *testing.T, hooks ...config.Webhook) *fixture {
	return newNamedFixture(t, "n1", hooks...)
}

func newNamedFixture(t *testing.T, name string, hooks ...config.Webhook) *fixture {
	f := &fixture{t: t, name: name, dir: t.TempDir(), status: http.StatusOK, hooks: hooks}
	if hooks == nil {
		f.hooks = []config.Webhook{{URL: "http://127.0.0.1/first"}}
	}
	f.start()
	t.Cleanup(func() { f.stop() })
	return f
}

func (f *fixture) start() {
	n := New(Config{Node: f.name, DataDir: f.dir, Logger: slog.New(slog.DiscardHandler), Peers: func() (peers []Peer) {
		f.with(func() { peers = f.peers })
		return peers
	}})
	f.current.Store(n)
	samples := status.NewSampler(func() status.Snapshot {
		f.mu.Lock()
		defer f.mu.Unlock()
		s := f.snapshot
		s.Issues = slices.Concat(s.Issues, n.Issues())
		return s
	})
	f.Notifier, n.transport = n, f
	n.Configure(f.hooks)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { samples.Loop(ctx) })
	wg.Go(func() { n.Loop(ctx, samples) })
	f.stop = func() { cancel(); wg.Wait() }
	time.Sleep(time.Second) // the test acts between samples
}

func (f *fixture) RoundTrip(r *http.Request) (*http.Response, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	resp := &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}
	if r.URL.Path == "/first" {
		f.attempts++
		resp.StatusCode, resp.Header = f.status, f.header
	}
	var m Message
	err := json.NewDecoder(r.Body).Decode(&m)
	if resp.StatusCode == http.StatusOK {
		f.messages = append(f.messages, m)
	}
	return resp, err
}

func (f *fixture) with(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fixture) set(issues ...health.Issue) { f.with(func() { f.snapshot.Issues = issues }) }

// after lets time pass and returns the messages that were delivered.
func (f *fixture) after(d time.Duration) (messages []Message) {
	synctest.Sleep(d)
	f.with(func() { messages, f.messages = f.messages, nil })
	return messages
}

// expect lets time pass and checks the messages. Each is described as in "stuck a, recovered b".
func (f *fixture) expect(d time.Duration, want ...string) {
	f.t.Helper()
	var got []string
	for _, m := range f.after(d) {
		var events []string
		for _, e := range m.Events {
			events = append(events, string(e.Status)+" "+e.Name)
		}
		got = append(got, strings.Join(events, ", "))
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("got the messages %q, want %q", got, want)
	}
}

func stuck(name string) health.Issue {
	return health.Subject{Kind: health.KindOutbox, Name: name}.Issue("full", spool.Stuck("", "the disk is full", "free space"))
}

func waiting(name string) health.Issue {
	issue := stuck(name)
	issue.Status = spool.StatusWaiting
	return issue
}

func TestEachCauseIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		shared := stuck("b").Affecting(2, time.Time{})
		shared.Cause = stuck("a").Cause
		f.set(stuck("a").Affecting(1, time.Time{}), shared, waiting("c"))
		first := f.after(time.Hour)
		if len(first) != 1 || len(first[0].Events) != 1 || first[0].Events[0].Files != 3 || first[0].Events[0].Remedy != "free space" || first[0].Node != "n1" {
			t.Fatalf("got %+v", first)
		}
		f.set()
		f.expect(20 * time.Second) // a gap between retries
		f.set(waiting("a"))
		f.expect(time.Hour)
		f.set()
		last := f.after(time.Hour)
		if len(last) != 1 || last[0].Events[0].Status != StatusRecovered || last[0].Events[0].ID != first[0].Events[0].ID ||
			!strings.Contains(last[0].Text, "RECOVERED outbox a, after 2h0m20s") {
			t.Fatalf("got %+v", last)
		}
		f.set(stuck("a"))
		f.expect(5 * time.Second) // too brief
		f.set()
		f.expect(time.Hour)
		f.set(stuck("a"))
		f.expect(15*time.Second, "stuck a")
	})
}

func TestRestartNeitherRepeatsNorForgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.set(stuck("a"), stuck("b"))
		f.expect(time.Minute, "stuck a, stuck b")
		f.stop()
		f.set()
		f.start()
		f.expect(2 * time.Minute) // the node has not found its problems yet
		f.set(stuck("a"))
		f.expect(time.Hour, "recovered b")
		f.stop()
		nodetest.MustWrite(t, filepath.Join(f.dir, storeFile), "damaged")
		f.start()
		f.expect(time.Hour, "stuck a")
		if raw, err := os.ReadFile(filepath.Join(f.dir, storeFile)); err != nil || strings.Contains(string(raw), "first") {
			t.Errorf("the store has %s, %v", raw, err)
		}
	})
}

func TestUpgradeThatRewordsARemedyKeepsTheProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := func(name, reason, remedy string) health.Issue {
			return health.Issue{Subject: health.Subject{Kind: health.KindQueue, Name: name}, Condition: spool.Stuck("", reason, remedy), Cause: remedy}
		}
		f := newFixture(t)
		f.set(queue("c@a", "a is gone", "start a"), queue("c@b", "b is gone", "start b"))
		reported := f.after(time.Minute)[0].Events[0]
		for _, want := range [][]string{{"stuck c@b", "recovered c@b"}, nil} { // b has another problem after the first restart
			f.stop()
			f.set(queue("c@a", "a is gone", "start a again"), queue("c@b", "b is full", "free space"))
			f.start()
			f.expect(time.Hour, want...)
		}
		f.set(queue("c@b", "b is full", "free space"))
		if got := f.after(time.Minute); len(got) != 1 || got[0].Events[0].ID != reported.ID || got[0].Events[0].Status != StatusRecovered {
			t.Errorf("got %+v, want the recovery of %+v", got, reported)
		}
	})
}

func TestFailingWebhookIsRetriedAndVisible(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.with(func() { f.status = http.StatusBadGateway })
		f.set(stuck("a"), stuck("b"))
		f.expect(time.Minute)
		if issue := health.Worst(f.Issues()); issue.Status != spool.StatusWaiting || !strings.Contains(issue.Reason, "notify[0]: it responded with 502") {
			t.Errorf("got %+v", issue)
		}
		f.set(stuck("a"))
		f.expect(time.Hour)
		if issue := health.Worst(f.Issues()); issue.Status != spool.StatusStuck || issue.Remedy == "" {
			t.Errorf("got %+v", issue)
		}
		f.with(func() {
			if f.status = http.StatusOK; f.attempts < 12 || f.attempts > int(time.Hour/status.Interval)/3 {
				t.Errorf("%d attempts in an hour", f.attempts)
			}
		})
		f.expect(time.Hour, "stuck a, recovered b")
		if issues := f.Issues(); len(issues) > 0 {
			t.Errorf("got %+v", issues)
		}
	})
}

func TestRetryAfterHoldsUntilAReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.with(func() { f.status, f.header = http.StatusTooManyRequests, http.Header{"Retry-After": {"600"}} })
		f.set(stuck("a"))
		f.expect(time.Minute)
		f.with(func() { f.status = http.StatusOK })
		f.expect(5 * time.Minute)
		f.Configure(f.hooks)
		f.expect(0, "stuck a")
	})
}

func TestOtherWebhooksReportAFailingOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, config.Webhook{URL: "http://127.0.0.1/first"}, config.Webhook{URL: "http://127.0.0.1/second"})
		f.with(func() { f.status = http.StatusNotFound })
		f.set(stuck("a"))
		f.expect(time.Minute, "stuck a", "stuck n1")
		f.Configure(f.hooks[1:]) // the remaining webhook keeps what it knows
		f.expect(time.Hour, "recovered n1")
	})
}

func TestRateLimitDelaysButLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		var issues []health.Issue
		for i := range 120 {
			issues = append(issues, stuck(fmt.Sprint(i)))
			f.set(slices.Clone(issues)...)
			time.Sleep(status.Interval)
		}
		messages, events := f.after(2*time.Minute), 0
		for _, m := range messages {
			events += len(m.Events)
		}
		if len(messages) > messageBurst+11 || events != len(issues) {
			t.Errorf("got %d messages with %d events", len(messages), events)
		}
	})
}

func site(name string, status spool.Status, silent bool) httpapi.Site {
	return httpapi.Site{Name: name, NodeID: "id-" + name, Status: string(status), Reason: "why", Silent: silent, LastContact: time.Now()}
}

func TestOneMemberReportsSites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := newMembers(t, 2)
		set := func(leader int, sites ...httpapi.Site) {
			for _, f := range members {
				s := status.Snapshot{Sites: sites}
				if leader >= 0 {
					s.Status.Leader = members[leader].name
				}
				f.with(func() { f.snapshot = s })
			}
		}
		a, b, c := site("a", spool.StatusStuck, false), site("b", spool.StatusWaiting, true), site("c", spool.StatusStuck, true)
		set(0, a, b, site("slow", spool.StatusWaiting, false))
		members[0].expect(time.Hour, "stuck a, silent b")
		members[1].expect(0)
		set(-1, a, b, c)
		members[0].expect(time.Hour, "stuck c")
		set(1, a, b, c)
		members[1].expect(time.Hour)
		set(1, site("a", spool.StatusWaiting, true), c) // a has not recovered by falling silent
		members[1].expect(time.Hour, "silent a", "recovered b")
		members[0].expect(0)
	})
}

func TestStuckSiteIsReportedAgainForANewCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		set := func(reason, remedy string) {
			s := status.Snapshot{Sites: []httpapi.Site{site("a", spool.StatusStuck, false)}}
			s.Status.Leader, s.Sites[0].Reason, s.Sites[0].Remedy = "n1", reason, remedy
			f.with(func() { f.snapshot = s })
		}
		set("1 dead letter", "retry")
		f.expect(time.Hour, "stuck a")
		set("1 dead letter", "retry, reworded")
		f.expect(time.Hour)
		set("2 dead letters", "retry")
		f.expect(time.Hour)
		set("disk full", "free space")
		if got := f.after(time.Hour); len(got) != 1 || got[0].Events[0].Reason != "disk full" {
			t.Errorf("got %+v, want one message with the new cause", got)
		}
		set("2 dead letters", "retry")
		f.expect(time.Hour)
		messages := 2
		for _, file := range "abcdefghijkl" {
			set("cannot read "+string(file), "remove "+string(file))
			messages += len(f.after(time.Hour))
		}
		if messages != maxSiteCauses {
			t.Errorf("got %d messages, want %d", messages, maxSiteCauses)
		}
	})
}

func TestKnownCauseOfASiteDoesNotDisplaceAPendingOne(t *testing.T) {
	event := func(cause string) Event {
		return Event{ID: "a", Status: StatusStuck, Kind: string(health.KindSite), Reason: cause, Remedy: cause}
	}
	problems := newTracker([]Event{event("known")})
	for _, cause := range []string{"new", "known"} {
		problems.observe(time.Now(), map[string]observation{"a": {Event: event(cause), alarming: true}})
	}
	if got := problems.due(func(Event) bool { return true }); !slices.Equal(got, []Event{event("new")}) {
		t.Errorf("due: %+v", got)
	}
}

func TestMissingFilesAreReportedOncePerDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := newMembers(t, 2)
		set := func(leader int, deadline time.Time) {
			issue := health.Subject{Kind: health.KindExpect, Name: "sales"}.Issue("overdue", spool.Stuck("", "no file arrived", "check the export"))
			issue.Deadline = deadline
			setAll(members, members[leader].name, issue)
		}
		first := time.Now()
		set(0, first)
		members[0].expect(time.Hour, "stuck sales")
		set(1, first)
		members[1].expect(time.Hour)
		set(1, time.Time{}) // it cannot tell any more
		members[1].expect(time.Hour)
		set(1, time.Now()) // the next window has closed
		members[1].expect(time.Hour, "stuck sales")
		setAll(members, "n2")
		members[1].expect(time.Hour, "recovered sales")
		members[0].expect(0)
	})
}

func TestManySilentSitesShareAMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, config.Webhook{URL: "http://127.0.0.1/first", SilentAfter: 10 * time.Minute})
		s := status.Snapshot{Status: httpapi.Status{Leader: "n1"}}
		for i := range maxEvents + 1 {
			s.Sites = append(s.Sites, site(fmt.Sprint("truck-", i), spool.StatusWaiting, true))
		}
		f.with(func() { f.snapshot = s })
		f.expect(9 * time.Minute)
		got := f.after(2 * time.Minute)
		if len(got) != 2 || len(got[0].Events) != maxEvents || len(got[0].Text) > 4000 || !strings.Contains(got[0].Text, "1000 silent") {
			t.Errorf("got %d messages", len(got))
		}
	})
}
