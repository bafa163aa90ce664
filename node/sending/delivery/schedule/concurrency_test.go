package schedule

import (
	"testing"
	"time"
)

var lan = path{"LAN", 12.5e6, 2 * ms}

func TestConnectionsForABacklog(t *testing.T) {
	for _, c := range []struct {
		path
		perConn     float64
		files       int
		least, most int // connections
	}{
		{lan, 0, 50_000, baseRequests, baseRequests},
		{lan, 89e3, 50_000, 25, 30},
		{broadband, 0, 12_000, 1, baseRequests},
		{broadband, 89e3, 50_000, 25, 30},
		{gprs, 0, 500, 1, 1},
	} {
		b := newBottleneck(c.path, 1)
		b.perConn = c.perConn
		b.add(c.files, 1<<10, false)
		took := b.runUntil(t, b.drained)
		t.Logf("%s, %.0f B/s per connection: %s, %d connections", c.name, c.perConn, took, b.connections)
		if b.connections < c.least || b.connections > c.most {
			t.Errorf("want %d to %d connections", c.least, c.most)
		}
	}
}

// Each request takes two seconds. On a LAN that points to the disk, which more requests would slow down.
func TestConcurrencyFollowsThePath(t *testing.T) {
	slow := Result{Took: 2 * time.Second, Files: MaxBatchFiles, Bytes: MaxBatchFiles << 10}
	for _, c := range []struct {
		name    string
		path    Path
		backlog bool
		want    int
	}{
		{"near", Path{Near: true}, true, baseRequests},
		{"distant", Path{RoundTrip: 20 * ms}, true, 30},
		{"distant, without a backlog", Path{RoundTrip: 20 * ms}, false, baseRequests},
	} {
		con := concurrency{most: 30, extra: 10}
		for range 30 {
			con.record(slow, c.path, maxBudget, c.backlog)
		}
		if got := con.limit(c.path, maxBudget); got != c.want {
			t.Errorf("%s: %d requests, want %d", c.name, got, c.want)
		}
	}
}

func TestFailureEndsExtraRequests(t *testing.T) {
	x := newFixture(30)
	x.add(1, small)
	if x.Finish(epoch, x.dispatch(epoch)[0], Result{Failed: true}); x.Limit() != baseRequests {
		t.Errorf("%d requests, want %d", x.Limit(), baseRequests)
	}
}
