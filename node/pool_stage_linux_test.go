package node

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// wantBacklog checks the jobs of the cluster work, as the admin API reports them.
func (r *resident) wantBacklog(unfinished, failed int) {
	t := r.world.t
	t.Helper()
	cluster, err := r.localClient().ClusterWithBacklog(t.Context(), "work")
	r.world.must(err)
	if got := cluster.Backlog; got == nil || got.Unfinished != unfinished || got.Failed != failed {
		t.Fatalf("the backlog is %+v, want %d unfinished and %d failed jobs", got, unfinished, failed)
	}
}

func TestSenderCountsItsJobsAndTheirOutcomes(t *testing.T) {
	t.Parallel()
	for _, option := range []string{"worker: true", "acknowledge: processed, worker: false"} {
		t.Run(option, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				p := newPool(t, 1, 0, 0)
				p.setOption(option)
				s := p.senders[0]
				s.wantBacklog(0, 0)
				p.failJobs(3)
				s.wantBacklog(0, 3)

				p.setJobTimes(func(string) time.Duration { return time.Minute })
				p.submit(6)
				time.Sleep(20 * time.Second)
				s.wantBacklog(6, 3)

				done, err := s.localClient().RemoveFailed(t.Context(), httpapi.DeadFilter{Name: jobName(0)})
				p.wantChanged(done, err, 1, 0)
				done, err = s.localClient().RetryFailed(t.Context(), httpapi.DeadFilter{})
				p.wantChanged(done, err, 2, 0)
				p.awaitFinished(8, time.Hour)
				time.Sleep(time.Minute)
				s.wantBacklog(0, 0)

				got := s.reporter.Spools().Spools[0].Outbox.Outcomes["work"]
				timed, _, upTo := got.Times.Cumulative()
				if got.Processed != 8 || got.Failed != 3 || got.Discarded != 1 {
					t.Errorf("the outcomes are %+v", got)
				}
				if timed != 8 || upTo[15] > 0 {
					t.Errorf("the times are %+v", got.Times)
				}
			})
		})
	}
}

func TestJobsCountWhileThePoolHasNoWorker(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newPool(t, 1)
		p.senders[0].wantBacklog(0, 0)
		p.submit(5)
		time.Sleep(time.Minute)
		p.senders[0].wantBacklog(5, 0)
	})
}
