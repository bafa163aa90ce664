package sending

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func queueWithJobs(cluster fsm.ClusterName, unsent int, retained spool.Retained) delivery.QueueStatus {
	return delivery.QueueStatus{Cluster: cluster, Depth: outbox.Depth{Files: unsent}, Retained: retained}
}

func TestJobsAreCountedByCluster(t *testing.T) {
	t.Parallel()
	type clusters = []fsm.ClusterName
	table := fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"all": {Mode: fsm.ModeAll}, "one": {Mode: fsm.ModeOne}}}
	failing := spool.Retained{Files: 5, Failed: 2}
	for name, tc := range map[string]struct {
		named     clusters
		queues    []delivery.QueueStatus
		unclaimed intake.Stats
		account   httpapi.Account
		want      []httpapi.Stage
	}{
		"an idle cluster without inboxes": {
			named: clusters{"new"},
			want:  []httpapi.Stage{{Cluster: "new"}},
		},
		"an expression may select any cluster": {
			want: []httpapi.Stage{{Cluster: "all"}, {Cluster: "one"}},
		},
		"the only cluster gets the files that are not routed": {
			named:   clusters{"one"},
			account: httpapi.Account{ToGo: 900, Counting: true},
			want:    []httpapi.Stage{{Cluster: "one", Unfinished: 900, AtLeast: true}},
		},
		"failed and finished files do not count": {
			named:   clusters{"one"},
			queues:  []delivery.QueueStatus{{Cluster: "one", Retained: spool.Retained{Files: 6, Failed: 1}, Holders: delivery.Holders{Behind: 2}}},
			account: httpapi.Account{ToGo: 10, Jobs: httpapi.Jobs{ToGo: 15, Failed: 1}},
			want:    []httpapi.Stage{{Cluster: "one", Unfinished: 13, Failed: 1}},
		},
		"a file that blocks its queue does not count": {
			named:  clusters{"one"},
			queues: []delivery.QueueStatus{{Cluster: "one", Depth: outbox.Depth{Files: 3}, BlockedBy: "bad"}},
			want:   []httpapi.Stage{{Cluster: "one", Unfinished: 2}},
		},
		"queues share files only in mode all": {
			named: clusters{"all", "one"},
			queues: []delivery.QueueStatus{
				queueWithJobs("all", 1, failing),
				queueWithJobs("all", 4, failing),
				queueWithJobs("one", 1, failing),
				queueWithJobs("one", 4, failing),
			},
			want: []httpapi.Stage{{Cluster: "all", Unfinished: 7, Failed: 2}, {Cluster: "one", Unfinished: 11, Failed: 4}},
		},
		"a former cluster counts while it has files": {
			named:   clusters{"one"},
			queues:  []delivery.QueueStatus{queueWithJobs("former", 3, spool.Retained{}), {Cluster: "empty"}},
			account: httpapi.Account{ToGo: 3},
			want:    []httpapi.Stage{{Cluster: "former", Unfinished: 3}, {Cluster: "one"}},
		},
		"files wait for one of two clusters": {
			named:     clusters{"all", "one"},
			unclaimed: intake.Stats{Unclaimed: 8, Waiting: map[intake.Reason]intake.Count{{Kind: intake.NoCollector, Cluster: "one"}: {N: 8}}},
			want:      []httpapi.Stage{{Cluster: "all"}, {Cluster: "one", Unfinished: 8}},
		},
		"files may be for either cluster": {
			named:     clusters{"all", "one"},
			unclaimed: intake.Stats{Unclaimed: 8},
			want:      []httpapi.Stage{{Cluster: "all", AtLeast: true}, {Cluster: "one", AtLeast: true}},
		},
	} {
		s := Status{Queues: tc.queues, Stats: outbox.Stats{Stats: tc.unclaimed}, Account: &tc.account}
		if got := stagesOf(s, tc.named, table); !slices.Equal(got, tc.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}
