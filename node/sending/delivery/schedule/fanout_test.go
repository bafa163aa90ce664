package schedule

import "testing"

func TestPartialBatchWaitsInALargeCluster(t *testing.T) {
	for collectors, want := range map[int]int{largeCluster - 1: baseRequests, largeCluster: 1} {
		x := newFixture(30)
		x.SetClusterSize(collectors)
		for range 10 {
			x.add(1, small)
			x.dispatch(epoch)
		}
		if len(x.running) != want {
			t.Errorf("%d collectors: %d requests are in flight, want %d", collectors, len(x.running), want)
		}
	}
}

func TestFullBatchesAndUrgentFilesDoNotWaitInALargeCluster(t *testing.T) {
	x := newFixture(30)
	x.SetClusterSize(1000)
	x.add(2*x.batchLimit().files, small)
	x.dispatch(epoch)
	x.Add(&testFile{size: small, urgent: true})
	if x.dispatch(epoch); len(x.running) != 3 {
		t.Errorf("%d requests are in flight, want two full batches and the urgent file", len(x.running))
	}
}

func TestQueueOfALargeClusterLoadsOneBatch(t *testing.T) {
	for _, c := range []struct{ collectors, share, want int }{{100, 40, minLoaded}, {1000, 4, minBatchFiles}, {1000, 500, 500}} {
		x := newFixture(30)
		x.SetClusterSize(c.collectors)
		if x.SetMaxLoaded(c.share); x.ToLoad(0) != c.want {
			t.Errorf("%+v: the queue loads %d files", c, x.ToLoad(0))
		}
	}
}

func TestBatchesOfManyQueuesShareMemory(t *testing.T) {
	for others, want := range map[int]int{manyRequests - 1: 64, 128: 2, 5000: 1} {
		x := newFixture(1)
		x.SetOutboxRequests(others)
		x.add(100, MaxBufferedSize)
		if got := len(x.dispatch(epoch)[0].Files); got != want {
			t.Errorf("beside %d requests, a batch has %d files of 64 KiB, want %d", others, got, want)
		}
	}
}
