package delivery

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestWorkerWithFollowUpsGetsNoWatermarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		b.start()
		b.drop("job")
		b.advance(time.Minute)
		q := b.up.queueOf("c", "a")
		watermarks := func() []spool.Watermark { return q.newRequest(schedule.Request[*file]{}, q.dir).watermarks() }
		if len(watermarks()) == 0 {
			t.Fatal("the queue has no watermark to withhold")
		}
		q.followUps.add(spool.WorkerRemove, []spool.ID{{Seq: 1}})
		if got := watermarks(); len(got) > 0 {
			t.Errorf("got %v, which would delete the rows of the files to remove", got)
		}
	})
}

func TestWorkerIsLostOnlyIfAnotherRespondedMeanwhile(t *testing.T) {
	failed := time.Unix(100, 0)
	silent := workerView{Worker: balance.Worker{State: balance.Lost}, kind: kindWorker, lastSilence: failed}
	for after, want := range map[time.Duration]balance.State{-time.Second: balance.Lost, time.Second: balance.Unsure} {
		other := workerView{respondingSince: failed.Add(after)}
		if got := reliableWorkers([]workerView{silent, other})[0].State; got != want {
			t.Errorf("another worker responds %s after the last failure: got state %d, want %d", after, got, want)
		}
	}
}
