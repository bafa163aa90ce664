package restored

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

const testGeneration = 1000

var shopPoll = Poll{Node: "n-shop", Index: 7, Site: "shop", Token: fsm.Token{ID: "t", Scopes: []string{"send:sales", "collect:prices"}}}

// member runs the Hold of a member that was restored from a backup of yesterday.
type member struct {
	*Hold
	t    *testing.T
	dir  string
	stop func()

	savedIndex uint64

	generation                              atomic.Uint64
	lacksToken, lacksLeader, waitsElsewhere atomic.Bool
	prices                                  atomic.Pointer[fsm.Cluster]
}

func runMember(t *testing.T, test func(*member)) {
	runStopped(t, func(m *member) {
		raw, err := NewRecord(testGeneration, time.Now().Add(-24*time.Hour))
		m.must(err)
		m.must(os.WriteFile(filepath.Join(m.dir, datadir.RestoreFile), raw, 0o600))
		m.start()
		test(m)
	})
}

// runStopped runs a test with a member that has no record and has not started.
func runStopped(t *testing.T, test func(*member)) {
	synctest.Test(t, func(t *testing.T) {
		m := &member{t: t, dir: t.TempDir()}
		m.generation.Store(testGeneration)
		m.list(fsm.ModeAll, "known")
		defer func() { m.stop() }()
		test(m)
	})
}

func (m *member) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *member) list(mode fsm.Mode, inboxes ...string) {
	prices := fsm.Cluster{Name: "prices", Mode: mode}
	for _, name := range inboxes {
		prices.Collectors = append(prices.Collectors, fsm.Collector{ID: fsm.CollectorID(name), Cluster: "prices", Node: "n-" + name, External: name != "member"})
	}
	m.prices.Store(&prices)
}

func (m *member) table() fsm.Table {
	return fsm.Table{Index: m.generation.Load(), Clusters: map[fsm.ClusterName]fsm.Cluster{"prices": *m.prices.Load()}}
}

func (m *member) observe() (Observation, bool) {
	return Observation{
		Table: m.table(),
		Elsewhere: func(time.Time) []string {
			if m.waitsElsewhere.Load() {
				return []string{"shop"}
			}
			return nil
		},
		HasToken:    func(string) bool { return !m.lacksToken.Load() },
		ActiveSince: func(id fsm.CollectorID, _ time.Time) bool { return id == "known" },
	}, !m.lacksLeader.Load()
}

func (m *member) start() {
	hold, err := Open(Config{DataDir: m.dir, Generation: m.generation.Load, SavedIndex: m.savedIndex, OnChange: func() {}, Logger: slog.New(slog.DiscardHandler)})
	m.must(err)
	ctx, cancel := context.WithCancel(m.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { hold.Loop(ctx, m.observe) })
	m.Hold = hold
	m.stop = func() {
		cancel()
		wg.Wait()
	}
}

func (m *member) wantHeldAfter(d time.Duration, want bool) {
	m.t.Helper()
	time.Sleep(d)
	m.Follow(m.table())
	if _, got := m.Holds("/out", m.table().Index); got != want {
		m.t.Fatalf("held: %t, want %t", got, want)
	}
}

func (m *member) wantGapsAfter(d time.Duration, want int) {
	m.t.Helper()
	time.Sleep(d)
	if got := m.Gaps(); len(got) != want {
		m.t.Fatalf("gaps: %v, want %d", got, want)
	}
}

func TestSitesGetTheirFullTimeAfterARestart(t *testing.T) {
	runMember(t, func(m *member) {
		m.wantHeldAfter(50*time.Second, true)
		m.stop()
		m.lacksLeader.Store(true)
		m.start()
		m.wantHeldAfter(time.Hour, true)
		m.lacksLeader.Store(false)
		m.wantHeldAfter(58*time.Second, true)
		m.wantHeldAfter(4*time.Second, false)
		if _, isHeld := m.Holds("/out", testGeneration-1); !isHeld {
			m.t.Error("files are routed by an earlier table")
		}
	})
}

func TestAdoptionStaysPendingWhileTheSiteIsOff(t *testing.T) {
	runMember(t, func(m *member) {
		m.lacksToken.Store(true)
		m.RecordPoll(shopPoll)
		m.stop()
		m.start()
		m.wantHeldAfter(time.Hour, true)
		m.lacksToken.Store(false)
		m.wantHeldAfter(30*time.Second, true)
		m.list(fsm.ModeAll, "known", "shop")
		m.wantHeldAfter(2*time.Second, false)
		m.wantGapsAfter(time.Minute, 0)
	})
}

func TestSiteThatNeverReturnsIsNotAwaitedForGood(t *testing.T) {
	in := awaitedInbox{Node: "n-shop", Cluster: "prices", Site: "shop", Token: "t", Since: time.Now()}
	o := Observation{HasToken: func(string) bool { return false }}
	if in.isExpected(o, in.Since.Add(awaitTime)) {
		t.Error("the inbox is still awaited")
	}
}

func TestHoldEndsDespiteAMissingInboxAndAFailedDisk(t *testing.T) {
	runMember(t, func(m *member) {
		synctest.Wait()
		m.must(os.RemoveAll(m.dir))
		m.RecordPoll(shopPoll)
		m.wantHeldAfter(118*time.Second, true)
		m.wantHeldAfter(4*time.Second, false)
	})
}

func TestOnlyABypassedInboxHasAGap(t *testing.T) {
	both := []string{"known", "shop"}
	for name, c := range map[string]struct {
		poll    Poll
		mode    fsm.Mode
		inboxes []string
		gaps    int
	}{
		"late site":       {shopPoll, fsm.ModeAll, both, 1},
		"without a token": {Poll{Node: "n-shop", Index: 7}, fsm.ModeAll, both, 1},
		"known site":      {Poll{Node: "n-known", Index: 7}, fsm.ModeAll, both, 0},
		"new site":        {Poll{Node: "n-shop"}, fsm.ModeAll, both, 0},
		"current table":   {Poll{Node: "n-shop", Index: testGeneration}, fsm.ModeAll, both, 0},
		"new right":       {Poll{Node: "n-shop", Index: 7, Token: fsm.Token{ID: "t"}}, fsm.ModeAll, both, 0},
		"mode one":        {shopPoll, fsm.ModeOne, both, 0},
		"only inbox":      {shopPoll, fsm.ModeAll, []string{"shop"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			runMember(t, func(m *member) {
				m.wantHeldAfter(time.Hour, false)
				m.RecordPoll(c.poll)
				m.list(c.mode, c.inboxes...)
				m.wantGapsAfter(2*time.Second, c.gaps)
				m.RecordResend("shop", time.Now().Add(-time.Minute), time.Now()) // a part of the period
				m.wantGapsAfter(time.Second, c.gaps)
				m.stop()
				time.Sleep(gapLifetime)
				m.start()
				m.wantGapsAfter(time.Second, 0)
			})
		})
	}
}

func TestDamagedRecordFailsWithARemedy(t *testing.T) {
	for _, content := range []string{"", `{"version":2}`} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, datadir.RestoreFile), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(Config{DataDir: dir}); err == nil || !strings.Contains(err.Error(), "remove the file") {
			t.Errorf("%q: %v", content, err)
		}
	}
}

// enter moves the member to a generation of the given age.
func (m *member) enter(age time.Duration) {
	m.generation.Store(uint64(time.Now().Add(-age).UnixMicro()))
}

func TestRecoveredMemberHoldsOnce(t *testing.T) {
	runStopped(t, func(m *member) {
		m.start()
		m.stop()
		m.savedIndex = testGeneration
		m.start()
		m.wantHeldAfter(58*time.Second, true)
		m.wantHeldAfter(4*time.Second, false)
		m.stop()
		m.savedIndex = 0 // the table is lost
		m.start()
		m.wantHeldAfter(0, false)
	})
}

func TestRunningMemberHoldsOnlyInAYoungGeneration(t *testing.T) {
	runStopped(t, func(m *member) {
		m.savedIndex = testGeneration // as after an upgrade
		m.start()
		m.wantHeldAfter(time.Second, false)
		m.enter(awaitTime)
		m.wantHeldAfter(time.Second, false)
		if _, err := os.Stat(filepath.Join(m.dir, datadir.RestoreFile)); err == nil {
			t.Error("a member without a hold has written a record")
		}
		for range 2 {
			m.enter(time.Second)
			m.wantHeldAfter(0, true)
			m.wantHeldAfter(58*time.Second, true)
			m.wantHeldAfter(4*time.Second, false)
		}
	})
}

func TestNetworkWithoutSitesIsNotHeld(t *testing.T) {
	runStopped(t, func(m *member) {
		m.list(fsm.ModeAll, "member")
		m.lacksLeader.Store(true)
		m.start()
		m.BeforeForeignTable(fsm.Table{Grants: []fsm.Grant{{Token: "t"}}, Revoked: []string{"t"}})
		m.wantHeldAfter(0, false)

		m.lacksLeader.Store(false)
		m.RecordPoll(shopPoll) // the table has lost the only site
		m.list(fsm.ModeAll, "member", "shop")
		m.wantGapsAfter(2*time.Second, 1)
		m.enter(0)
		m.wantHeldAfter(0, true)
		m.wantGapsAfter(2*time.Second, 1)
	})
}

func TestEarlierTableShowsTheSitesThatAGenerationLacks(t *testing.T) {
	runStopped(t, func(m *member) {
		m.list(fsm.ModeAll, "member")
		m.lacksLeader.Store(true)
		m.start()
		m.Follow(fsm.Table{})
		m.Follow(fsm.Table{Index: 7, Grants: []fsm.Grant{{Token: "t"}}})
		m.wantHeldAfter(0, true)
	})
}

func TestMemberWaitsForAnAdoptionOnAnotherMember(t *testing.T) {
	runMember(t, func(m *member) {
		m.waitsElsewhere.Store(true)
		m.wantHeldAfter(time.Hour, true)
		m.waitsElsewhere.Store(false)
		m.wantHeldAfter(58*time.Second, true)
		m.wantHeldAfter(4*time.Second, false)
	})
}

func TestSiteThatComesFromAnotherMemberIsAwaited(t *testing.T) {
	runMember(t, func(m *member) {
		moved := shopPoll
		moved.Index = testGeneration
		m.RecordPoll(moved)
		m.wantHeldAfter(90*time.Second, true)
		m.list(fsm.ModeAll, "known", "shop")
		m.wantHeldAfter(2*time.Second, false)
	})
}
