package page

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// sketch returns one line for each lane. An end is name@node×count:status rate/backlog.
func sketch(flow Flow) []string {
	side := func(ends []End) string {
		return strings.Join(names(ends, func(e End) string {
			return fmt.Sprintf("%s@%s×%d:%s %.1f/%d", e.Name, e.Node, e.Count, e.Status, e.FilesPerS, e.Files)
		}), ", ")
	}
	return names(flow.Lanes, func(l Lane) string {
		return fmt.Sprintf("%s > %s:%s pool %d > %s", side(l.From), l.Name, l.Status, l.Pool, side(l.To))
	})
}

func wantSketch(t *testing.T, flow Flow, want ...string) {
	t.Helper()
	if got := sketch(flow); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestEdgesHaveRatesAndBacklogs(t *testing.T) {
	t.Parallel()
	wantSketch(t, viewOf(t, newStuckNetwork(), "").Flow,
		"exports@n1×1:ok 0.0/0 > archive:ok pool 0 > archive on n3@n3×1:ok 0.0/0",
		"camera@n1×1:stuck 7.0/231, camera@n2×1:stuck 2.5/12 > images:stuck pool 0 > images on n1@n1×1:ok 9.5/0, images on n3@n3×1:stuck 0.0/243",
		"checkout@n3×1:waiting 0.0/38 > orders:down pool 38 > orders on n2@n2×1:down 0.0/0")
}

func TestFileInFlightIsCountedAndDrawn(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	exports := &s.nodes[0].Spools[1]
	exports.InFlight, exports.Targets[0].InFlight, s.nodes[2].Spools[2].InFlight = 1, 1, 1
	v := viewOf(t, s, "filter=archive")
	if lane := v.Flow.Lanes[0]; v.Summary.Files != 1 || !lane.From[0].Sending || !lane.To[0].Sending {
		t.Errorf("%d files in the summary, and the lane %+v", v.Summary.Files, lane)
	}
}

func TestOutboxWithoutAClusterIsDrawn(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	s.nodes[0].Spools = append(s.nodes[0].Spools, httpapi.Spool{Name: "lost", Kind: httpapi.KindOutbox, Queued: 4, Status: httpapi.StatusStuck, Reason: "cluster typo is unknown"})
	wantSketch(t, viewOf(t, s, "filter=lost").Flow, "lost@n1×1:stuck 0.0/4 > :stuck pool 0 > ")
}

func TestDiagramGroupsAndFiltersSites(t *testing.T) {
	t.Parallel()
	s := newFleetNetwork(1000)
	all := viewOf(t, s, "").Flow
	if len(all.Lanes) != maxLanes || all.Hidden != 0 {
		t.Fatalf("%d lanes and %d hidden clusters", len(all.Lanes), all.Hidden)
	}
	wantSketch(t, Flow{Lanes: all.Lanes[4:]},
		"truck-*@×600:stuck 40.0/2748 > tracking:ok pool 0 > tracking on n1@n1×1:ok 21.0/0, tracking on n2@n2×1:ok 19.0/0",
		"dispatch@n3×1:ok 5.0/0 > truck-*:down pool 0 > @×16:down 0.0/0, @×584:ok 4.9/0")
	wantSketch(t, viewOf(t, s, "filter=truck-404").Flow,
		"truck-404@×1:stuck 0.0/1212 > tracking:ok pool 0 > tracking on n1@n1×1:ok 21.0/0, tracking on n2@n2×1:ok 19.0/0",
		"dispatch@n3×1:ok 0.0/0 > truck-404:ok pool 0 > truck-404@truck-404×1:ok 0.0/0")
}

// The outboxes of a node that is down stay in the diagram, and its samples stay in the chart.
func TestNodeThatIsDownStaysVisible(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	h := New(Config{Network: s, CacheTime: time.Nanosecond})
	var before, after View
	get(t, h, "/page/network.json", &before)
	s.nodes[0] = NodeReport{Name: "n1", NodeID: "id0", Error: "timeout"}
	get(t, h, "/page/network.json?filter=archive", &after)
	wantSketch(t, after.Flow, "exports@n1×1:down 0.0/0 > archive:ok pool 0 > archive on n3@n3×1:ok 0.0/0")
	if last := before.Chart.Points[len(before.Chart.Points)-1]; !slices.Contains(after.Chart.Points, last) {
		t.Errorf("the chart has lost the point %+v", last)
	}
}

func TestChartAddsNodesWithDifferentClocks(t *testing.T) {
	t.Parallel()
	now := time.Unix(3e9, 0).Add(15 * time.Second)
	s := survey{at: now, lastSeen: map[string]seenReport{"an older node": {at: now}}}
	for id, skew := range map[string]time.Duration{"exact": 0, "ahead": 10 * time.Minute} {
		start := now.Add(skew).Truncate(30 * time.Second)
		s.lastSeen[id] = seenReport{at: now, NodeReport: NodeReport{Activity: httpapi.Activity{Time: now.Add(skew), StepS: 30, Samples: []httpapi.ActivitySample{
			{Start: start.Add(-2 * time.Hour), Seconds: 30, Sent: 1},
			{Start: start, Seconds: 15, Sent: 5, Received: 10, Queued: 3, SitesQueued: 7},
		}}}}
	}
	if got, want := s.newChart().Points, []Point{{Start: 3e9, Sent: 40, Received: 80, Queued: 6, AtSites: 7}}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
