package sending

import (
	"fmt"
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// retaining returns an outbox with 1 GB of free space. The consumer of its collector k1 finished no file in the
// last day, and its collector k0 holds one small file.
func retaining(files int, bytes int64, change func(*Status, *delivery.QueueStatus)) Status {
	const day = 24 * 3600
	s := Status{Name: "out", Path: "/srv/out", space: diskguard.Space{FreeBytes: 1e9, SizeBytes: 1e11}, Queues: []delivery.QueueStatus{
		{Name: "c@k0", Cluster: "c", Collector: "k0", HasDirectory: true, Retained: spool.Retained{Files: 1, Bytes: 1, OldestS: day}},
		{Name: "c@k1", Cluster: "c", Collector: "k1", HasDirectory: true, Retained: spool.Retained{Files: files, Bytes: bytes, OldestS: day}},
	}}
	if change != nil {
		change(&s, &s.Queues[1])
	}
	s.Retained = retainedOf(s.Queues, fsm.Table{}, files+1)
	return s
}

func TestRetainedFilesWarnBeforeALimit(t *testing.T) {
	const stopped = "the consumer of inbox k1 has stopped finishing files"
	working := func(_ *Status, q *delivery.QueueStatus) { q.Holders.LastFinished = time.Now() }
	unreachable := func(_ *Status, q *delivery.QueueStatus) {
		q.State, q.Condition = delivery.StateBackoff, spool.Waiting("", "connection refused", "start it")
	}
	failed := func(n int, ordered bool) func(*Status, *delivery.QueueStatus) {
		return func(_ *Status, q *delivery.QueueStatus) { q.Retained.Failed, q.Ordered = n, ordered }
	}
	for name, tc := range map[string]struct {
		outbox         Status
		status         spool.Status
		reason, remedy string
	}{
		"old files are not late":         {retaining(100, 9e8, nil), spool.StatusOK, "", ""},
		"the inbox reports failed files": {retaining(100, 1e6, failed(100, false)), spool.StatusOK, "", ""},
		"an unreachable collector":       {retaining(100, 1e6, unreachable), spool.StatusOK, "", ""},
		"an unknown disk": {retaining(100, 9e9, func(s *Status, _ *delivery.QueueStatus) { s.space = diskguard.Space{} }),
			spool.StatusOK, "", ""},
		"a stuck queue without a backlog": {retaining(1, 1, func(_ *Status, q *delivery.QueueStatus) { q.Condition = spool.Stuck("", "blocked", "unblock") }),
			spool.StatusStuck, "blocked", "unblock"},
		"failing queries without a backlog": {retaining(1, 1, func(_ *Status, q *delivery.QueueStatus) {
			q.Condition = spool.Waiting(spool.CodeRetained, "503", "")
		}),
			spool.StatusWaiting, "503", ""},

		"half of the space":            {retaining(100, 1.23e9, nil), spool.StatusWaiting, "(about 1.2 GB) use at least half of the space available to the outbox, because " + stopped, "start or repair"},
		"most of the space":            {retaining(100, 3e9, nil), spool.StatusStuck, stopped, "/srv/out"},
		"a slow consumer fills a disk": {retaining(100, 3e9, working), spool.StatusStuck, "inbox k1 has not finished them", "keeps up"},
		"small files use whole blocks": {retaining(3000, 3000, func(s *Status, _ *delivery.QueueStatus) { s.space.FreeBytes = 4e6 }), spool.StatusStuck, "space", ""},
		"most of the inodes": {retaining(2000, 1, func(s *Status, _ *delivery.QueueStatus) { s.space.Inodes, s.space.FreeInodes = 5000, 1000 }),
			spool.StatusStuck, "inodes", ""},

		"half of the files":                {retaining(delivery.MaxRetained/2, 1, nil), spool.StatusWaiting, "limit of 100000 files, because " + stopped, "sends no more"},
		"most of the files":                {retaining(delivery.MaxRetained*3/4, 1, nil), spool.StatusStuck, stopped, ""},
		"a slow consumer paces its sender": {retaining(delivery.MaxRetained, 1, working), spool.StatusWaiting, "has not finished them", ""},

		"the inbox is the cause": {retaining(100, 3e9, unreachable), spool.StatusStuck, "cannot ask inbox k1 which files are processed (connection refused)", "start it"},
		"a stand-in has the files": {retaining(100, 3e9, func(s *Status, q *delivery.QueueStatus) { unreachable(s, q); q.Holders.OfOldest = "k2" }),
			spool.StatusStuck, "the consumer of inbox k2 has stopped", ""},
		"a stand-in has the dead letters": {retaining(100, 3e9, func(s *Status, q *delivery.QueueStatus) {
			failed(50, false)(s, q)
			q.Holders.OfFailed = "k2"
		}), spool.StatusStuck, "files have failed at inbox k2", "dead ls"},
		"queries fail": {retaining(100, 3e9, func(_ *Status, q *delivery.QueueStatus) {
			q.Condition = spool.Waiting(spool.CodeRetained, "503", "check it")
		}),
			spool.StatusStuck, "because of a problem with inbox k1 (503)", "check it"},
		"dead letters are the cause":   {retaining(100, 3e9, failed(50, false)), spool.StatusStuck, "files have failed at inbox k1", "dead ls"},
		"one dead letter is not":       {retaining(100, 3e9, failed(1, false)), spool.StatusStuck, stopped, ""},
		"unless the outbox is ordered": {retaining(100, 3e9, failed(1, true)), spool.StatusStuck, "files have failed", "dead ls"},

		"a full disk": {retaining(10, 52e6, func(s *Status, _ *delivery.QueueStatus) { s.space.Shortage = "little is free" }),
			spool.StatusWaiting, "little is free; retained files use about 52 MB, because " + stopped, "to release the retained files, start or repair"},
		"a used reserve": {retaining(10, 52e6, func(s *Status, _ *delivery.QueueStatus) { s.Stats.Full = true }),
			spool.StatusStuck, "used up; retained files use about 52 MB, because " + stopped, "start or repair"},
	} {
		got := health.Worst(tc.outbox.issues(spool.Condition{}))
		if got.Status != tc.status || !strings.Contains(got.Reason, tc.reason) || !strings.Contains(got.Remedy, tc.remedy) {
			t.Errorf("%s: got %+v", name, got.Condition)
		}
	}
}

// Each change of a reason costs a site a report.
func TestRetainedWarningStaysTheSameWhileFilesArrive(t *testing.T) {
	before, after := retaining(60000, 1.21e9, nil).retainedIssues(), retaining(60100, 1.22e9, nil).retainedIssues()
	if len(before) != 2 || len(after) != 2 || !reflect.DeepEqual(before[0].Condition, after[0].Condition) || !reflect.DeepEqual(before[1].Condition, after[1].Condition) {
		t.Errorf("%+v became %+v", before, after)
	}
}

func TestFileRetainedForAllCollectorsCountsOnce(t *testing.T) {
	queues := retaining(7, 700, nil).Queues
	for mode, want := range map[fsm.Mode]int{fsm.ModeAll: 7, fsm.ModeOne: 8} {
		if got := retainedOf(queues, fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"c": {Mode: mode}}}, 8); got.Files != want {
			t.Errorf("mode %s: %+v", mode, got)
		}
	}
	queues[0].Cluster, queues[0].Retained = "other", queues[1].Retained
	if got := retainedOf(queues, fsm.Table{}, 7); got.Files != 7 || got.Bytes != 700 {
		t.Errorf("two clusters: %+v", got)
	}
}

// acknowledgingNetwork is a staticNetwork whose collector runs, and acknowledges processed files.
type acknowledgingNetwork struct {
	staticNetwork
	port int
}

func mustServeCollector(t *testing.T) acknowledgingNetwork {
	t.Helper()
	dir := t.TempDir()
	if err := inbox.CheckTags(dir); err != nil {
		t.Skip(err)
	}
	in, err := inbox.Open(t.Context(), inbox.Config{Dir: dir, ReserveBytes: -1, AcknowledgeProcessed: true})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(transfer.NewCollector(transfer.CollectorConfig{
		ID: "c1", Logger: slog.New(slog.DiscardHandler), Network: func() string { return "" }, Inbox: func() transfer.Inbox { return in },
	}))
	t.Cleanup(func() {
		server.Close()
		if err := in.Close(); err != nil {
			t.Error(err)
		}
	})
	return acknowledgingNetwork{port: int(netip.MustParseAddrPort(server.Listener.Addr().String()).Port())}
}

func (n acknowledgingNetwork) Table() (fsm.Table, <-chan struct{}) {
	table, changed := n.staticNetwork.Table()
	table.Clusters["c"].Collectors[0].Port = n.port
	return table, changed
}

// A replaced outbox is closed once it is drained, and would then stop protecting its files.
func TestOutboxWithRetainedFilesIsNotEmpty(t *testing.T) {
	o, r := mustStartIn(t, mustServeCollector(t))
	nodetest.MustWrite(t, filepath.Join(r.path(), ".a"), "a")
	if err := os.Rename(filepath.Join(r.path(), ".a"), filepath.Join(r.path(), "a")); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "a retained file", func() (bool, string) {
		s := o.Statuses()[0]
		return s.Retained.Files == 1 && s.Queued+s.InFlight == 0 && r.outbox.IsUpToDate(), fmt.Sprintf("%+v", s)
	})
	if r.isDrained() {
		t.Error("the outbox counts as drained")
	}
	if warnings := o.drop(o.dirs.currentAt(r.cfg.Spool), false); len(warnings) != 1 || !strings.Contains(warnings[0].String(), "delivered and not processed") {
		t.Errorf("removing the outbox warns: %q", warnings)
	}
}
