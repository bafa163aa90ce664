package network

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// watchFixture is a heartbeatWatch with its heartbeats and a manual clock.
type watchFixture struct {
	t     *testing.T
	w     heartbeatWatch
	now   time.Time
	beats map[fsm.CollectorID]fsm.Beat
}

// beat records a heartbeat with an interval of one second for each collector. The time comes from
// the leader's clock, which is off by skew.
func (w *watchFixture) beat(skew time.Duration, ids ...fsm.CollectorID) {
	for _, id := range ids {
		w.beats[id] = fsm.Beat{Last: w.now.Add(skew), Every: time.Second}
	}
}

// after advances the clock and checks which collectors are absent.
func (w *watchFixture) after(d time.Duration, term uint64, want ...fsm.CollectorID) {
	w.t.Helper()
	w.now = w.now.Add(d)
	w.w.check(w.now, term, w.beats)
	if got := slices.Sorted(maps.Keys(w.w.absent)); !slices.Equal(got, want) {
		w.t.Errorf("the absent collectors are %v, want %v", got, want)
	}
}

func TestCollectorIsAbsentAfterThreeHeartbeats(t *testing.T) {
	for _, skew := range []time.Duration{0, time.Hour, -time.Hour} {
		w := &watchFixture{t: t, now: time.Now(), beats: map[fsm.CollectorID]fsm.Beat{}}
		w.beat(skew, "a", "b")
		w.after(0, 1)
		w.after(2*time.Second, 1)
		w.beat(skew, "b")
		w.after(time.Second, 1)
		w.after(time.Second, 1, "a")
		w.after(3*time.Second, 1, "a", "b")
		if at := w.w.absent["a"]; !at.Equal(w.beats["a"].Last) {
			t.Errorf("absent since %v, want the last heartbeat", at)
		}
		w.beat(skew, "a")
		w.after(0, 1, "b")
		delete(w.beats, "b") // an operator removed it
		w.after(time.Second, 1)
	}
}

// Heartbeats cannot be committed without a leader, so a new leader restarts all timeouts. A
// collector that was already absent stays absent.
func TestMissingLeaderMakesNoCollectorAbsent(t *testing.T) {
	w := &watchFixture{t: t, now: time.Now(), beats: map[fsm.CollectorID]fsm.Beat{}}
	w.beat(0, "a", "gone")
	w.after(0, 1)
	w.after(2*time.Second, 1)
	w.beat(0, "a")
	w.after(2*time.Second, 1, "gone")
	w.after(time.Hour, 0, "gone")
	w.after(time.Hour, 2, "gone")
	w.after(3*time.Second, 2, "gone")
	w.after(time.Second, 2, "a", "gone")
	w.after(time.Hour, 3, "a", "gone")
	w.beat(0, "a")
	w.after(time.Second, 4, "gone")
}

// A legacy collector's heartbeats are optional, and it does not announce their interval.
func TestIntervalIsMeasured(t *testing.T) {
	now := time.Now()
	beat := fsm.Beat{Last: now, Every: noBeat}
	for i, step := range []struct{ after, want time.Duration }{
		{7 * time.Second, oneBeat}, {time.Hour, time.Hour}, {time.Hour, time.Hour}, {time.Second, time.Hour},
		{4 * time.Hour, 4 * time.Hour}, {time.Hour, time.Hour}, {20 * time.Second, 20 * time.Second}, {time.Second, 20 * time.Second},
		{48 * time.Hour, oneBeat - time.Second}, {11 * time.Second, 11 * time.Second},
	} {
		now = now.Add(step.after)
		if beat = (fsm.Beat{Last: now, Every: interval(beat, now, 10*time.Second)}); beat.Every != step.want {
			t.Errorf("step %d: %v, want %v", i, beat.Every, step.want)
		}
	}
}

// A collector without an interval cannot miss a heartbeat. It is absent only after being
// unreachable for a day.
func TestCollectorWithoutHeartbeatsStays(t *testing.T) {
	w := &watchFixture{t: t, now: time.Now(), beats: map[fsm.CollectorID]fsm.Beat{}}
	for id, every := range map[fsm.CollectorID]time.Duration{"a": noBeat, "b": oneBeat} {
		w.beats[id] = fsm.Beat{Last: w.now.Add(-100 * time.Hour), Every: every}
	}
	w.after(0, 1)
	w.after(23*time.Hour, 1)
	w.w.lastReached = map[fsm.CollectorID]time.Time{"a": w.now}
	w.after(2*time.Hour, 2, "b")
	w.after(21*time.Hour, 3, "b")
	w.after(2*time.Hour, 3, "a", "b")
	w.w.lastReached = map[fsm.CollectorID]time.Time{"b": w.now}
	w.after(time.Second, 3, "a")
}

func TestProbeReachable(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		ln := simnet.Listen(t, "127.0.0.1:0")
		col := func(id string, port int) fsm.Collector {
			return fsm.Collector{ID: fsm.CollectorID(id), Cluster: "c", Address: "127.0.0.1", Port: port, External: true}
		}
		port := ln.Addr().(*net.TCPAddr).Port
		beats := map[fsm.CollectorID]fsm.Beat{"there": {Every: noBeat}, "gone": {Every: noBeat}, "beats": {Every: time.Second}}
		answered := probeReachable(t.Context(), simnet.Machine(t), nil, tableAt(1, col("there", port), col("gone", unusedPort), col("beats", port)), beats)
		if got := slices.Sorted(maps.Keys(answered)); !slices.Equal(got, []fsm.CollectorID{"there"}) {
			t.Errorf("the reachable collectors are %v", got)
		}
	})
}

// A silent external collector stays in the table. Members and client nodes report it as absent, and
// omit it from the table for legacy uploaders.
func TestSilentCollectorStaysInTheTable(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n := mustOpenAlone(t)
		client := mustOpen(t, mustLoadFile(t, clientFile(t, n.Addr())))
		apis := []*httpapi.Client{n.mustConnect(), client.mustConnect()}
		register := func() {
			for range 3 { // two heartbeats determine the interval
				_, err := apis[0].Register(t.Context(), httpapi.LegacyRegistration{Cluster: "c", ID: "guest", Address: "127.0.0.1", Port: unusedPort})
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		await := func(what string, absent bool) {
			t.Helper()
			for i, c := range apis {
				eventually(t, fmt.Sprint(what, " at ", i), func() (bool, string) {
					table, err := c.Clusters(t.Context(), 0, 0)
					old, err2 := c.LegacyClusters(t.Context())
					state := fmt.Sprintf("%+v %+v %v %v", table, old, err, err2)
					ms := table.Clusters["c"].Collectors
					_, named := old["c"]
					return len(ms) == 1 && ms[0].State == fsm.StateActive && ms[0].Alive != absent &&
						ms[0].AbsentSince.IsZero() != absent && named != absent, state
				})
			}
		}
		register()
		await("it is there", false)
		time.Sleep(missedBeats * n.cfg.Network.Heartbeat)
		await("it is absent", true)
		register()
		await("it is back", false)
	})
}

// clientFile writes the configuration of a client of one server.
func clientFile(t *testing.T, server string) string {
	t.Helper()
	dir := t.TempDir()
	mustWrite(t, dir+"/relay.yaml", strings.ReplaceAll(
		"name: client\ndata_dir: DIR/data\nhttp: 127.0.0.1:0\nnetwork: { servers: [ 'http://"+server+"' ] }\n", "DIR", dir))
	return dir + "/relay.yaml"
}
