package schedule

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// describe lists requests as "L" for a large file, or as the number of small files.
func describe(requests []Request[*testFile]) string {
	var words []string
	for _, r := range requests {
		word := fmt.Sprint(len(r.Files))
		if r.isLarge() {
			word = "L"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func TestNext(t *testing.T) {
	failing := func(x *fixture) { x.Fail(epoch.Add(-time.Minute), Failure{}) }
	for _, c := range []struct {
		name         string
		maxRequests  int
		small, large int
		setUp        func(*fixture)
		want         string
	}{
		{"nothing waits", 4, 0, 0, nil, ""},
		{"a partial batch starts at once", 4, 3, 0, nil, "3"},
		{"full batches up to the limit", 4, 4096, 0, nil, "512 512 512 512"},
		{"many requests share the loaded files", 8, 2100, 0, nil, "256 256 256 256 256 256 256 256"},
		{"beyond four requests only full batches start", 8, 5*256 + 10, 0, nil, "256 256 256 256 256"},
		{"a low limit of loaded files keeps 64 files per batch", 4, 200, 0, func(x *fixture) { x.SetMaxLoaded(1) }, "64 64 64 8"},
		{"large files leave a quarter of the slots", 8, 0, 20, nil, "L L L L L L"},
		{"small files leave the last slot", 4, 4096, 2, nil, "512 512 512 L"},
		{"unknown batching", 8, 5, 5, func(x *fixture) { x.SetBatching(BatchingUnknown) }, "1"},
		{"no batching", 6, 10, 0, func(x *fixture) { x.SetBatching(BatchingUnsupported); x.concurrency.reset() }, "1 1 1 1 1 1"},
		{"backoff", 4, 5, 5, func(x *fixture) { x.Fail(epoch, Failure{}) }, ""},
		{"unreachable", 4, 5, 5, func(x *fixture) { x.Suspect(epoch) }, ""},
		{"probe in flight", 4, 5, 5, func(x *fixture) { x.Suspect(epoch); x.StartProbe(epoch); x.Recover() }, ""},
		{"a trial prefers a small file", 4, 5, 5, failing, "1"},
		{"a trial avoids a suspect file", 4, 1, 1, func(x *fixture) { failing(x); x.normal.small.files[0].suspect = true }, "L"},
		{"a trial uses a suspect file if there is no other", 4, 1, 0, func(x *fixture) { failing(x); x.normal.small.files[0].suspect = true }, "1"},
	} {
		x := newFixture(c.maxRequests)
		x.add(c.small, small)
		x.add(c.large, large)
		if c.setUp != nil {
			c.setUp(x)
		}
		if got := describe(x.dispatch(epoch)); got != c.want {
			t.Errorf("%s: started %q, want %q", c.name, got, c.want)
		}
	}
}

// Until the first response, a collector gets one request at a time. The exception is that a small
// file does not wait for a large one, which may take minutes.
func TestSmallFileOvertakesALargeOneAtANewCollector(t *testing.T) {
	x := newFixture(30)
	x.SetBatching(BatchingUnknown)
	want := func(want string) {
		t.Helper()
		if got := describe(x.dispatch(epoch)); got != want {
			t.Errorf("started %q, want %q", got, want)
		}
	}
	x.add(2, large)
	want("L")
	x.add(2, small)
	want("1")
	x.finish(0)
	want("")
}

func TestLargeFileGetsTheFirstFreeSlot(t *testing.T) {
	for _, maxRequests := range []int{1, 2, 3, 8} {
		x := newFixture(maxRequests)
		x.refill(false)
		if n := len(x.dispatch(epoch)); n != maxRequests {
			t.Fatalf("started %d requests, want %d", n, maxRequests)
		}
		x.refill(true)
		x.finish(0)
		if got := describe(x.dispatch(epoch)); got != "L" {
			t.Errorf("%d slots: started %q, want the large file", maxRequests, got)
		}
	}
}

// While both lanes have files, each has a request in flight, whatever the limit is. With one
// slot, the lanes alternate.
func TestNeitherLaneStarves(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		x := newFixture(rapid.IntRange(1, 8).Draw(t, "max requests"))
		x.refill(true)
		x.dispatch(epoch)
		for range rapid.IntRange(1, 60).Draw(t, "requests") {
			x.budget.set(float64(rapid.IntRange(minBudget, 1<<20).Draw(t, "budget")))
			ended := x.finish(rapid.IntRange(0, len(x.running)-1).Draw(t, "ends"))
			x.refill(true)
			x.dispatch(epoch)
			switch {
			case len(x.running) > x.maxRequests:
				t.Fatalf("%d requests in flight, want at most %d", len(x.running), x.maxRequests)
			case x.maxRequests == 1 && x.running[0].isLarge() == ended.isLarge():
				t.Fatalf("two consecutive requests from the same lane (large: %t)", ended.isLarge())
			case x.maxRequests > 1 && (x.inFlight.small == 0 || x.inFlight.large == 0):
				t.Fatalf("in flight: %q, want both lanes in %d slots", describe(x.running), x.maxRequests)
			}
		}
	})
}

// Small files in flight hold memory or a descriptor, so they are limited to maxWeight plus one batch.
func TestSmallFilesInFlightAreBounded(t *testing.T) {
	for _, c := range []struct {
		size              int64
		maxBytes, maxOpen int64
	}{
		{MaxBufferedSize, maxWeight + batchBytes, 0},
		{MaxBufferedSize + 1, 4*maxWeight + fastBatchBytes, (4*maxWeight + fastBatchBytes) / MaxBufferedSize},
		{MaxSmallSize, 4*maxWeight + fastBatchBytes, (4*maxWeight + fastBatchBytes) / MaxSmallSize},
	} {
		x := newFixture(30)
		x.pace = MaxBatchFiles
		x.add(4096, c.size)
		if n := len(x.dispatch(epoch)); n < baseRequests {
			t.Errorf("files of %d bytes: %d requests, want at least %d so that writes and syncs overlap", c.size, n, baseRequests)
		}
		bytes, open := int64(x.FilesInFlight())*c.size, int64(unlimited-x.free)
		if bytes < maxWeight || bytes > c.maxBytes || open > c.maxOpen {
			t.Errorf("files of %d bytes: %d bytes and %d open files in flight, want %d to %d bytes and at most %d open files",
				c.size, bytes, open, maxWeight, c.maxBytes, c.maxOpen)
		}
	}
}

func TestOnlyAFastCollectorGetsLargeBatches(t *testing.T) {
	for _, c := range []struct {
		pace       int
		size, want int64
	}{
		{minPace, 128 << 10, batchBytes},
		{MaxBatchFiles, 128 << 10, fastBatchBytes},
		{MaxBatchFiles, MaxBufferedSize, batchBytes}, // these files are in memory
	} {
		x := newFixture(4)
		x.pace = c.pace
		x.add(MaxBatchFiles, c.size)
		if got := totalSize(x.dispatch(epoch)[0].Files); got != c.want {
			t.Errorf("files of %d bytes at a pace of %d: a batch of %d bytes, want %d", c.size, c.pace, got, c.want)
		}
	}
}

// Each queue leaves as many descriptors as it holds. When none are left, a queue still sends one
// short batch.
func TestQueuesShareDescriptors(t *testing.T) {
	for size, want := range map[int64][]int{
		MaxBufferedSize:     {256, 256},
		MaxBufferedSize + 1: {50, 25, minDescriptors, minDescriptors, minDescriptors},
	} {
		free := 100
		for i, files := range want {
			x := newFixture(30)
			x.pace, x.free = MaxBatchFiles, free
			x.add(4096, size)
			x.dispatch(epoch)
			if free = x.free; x.FilesInFlight() != files {
				t.Errorf("queue %d sends %d files of %d bytes, want %d", i, x.FilesInFlight(), size, files)
			}
		}
	}
}

func TestRequeueRestoresTheOrderOfClaims(t *testing.T) {
	x := newFixture(4)
	files := x.add(9, small)
	x.normal.small.take(6)
	x.Requeue(files[0:2])
	x.Requeue(files[4:6])
	x.Requeue(files[2:4])
	if !slices.Equal(slices.Collect(x.Waiting()), files) {
		t.Error("the order changed")
	}
}

func TestDelayedFilesReturnInTheOrderOfTheirDeadlines(t *testing.T) {
	x := newFixture(4)
	a, b, c := &testFile{seq: 1}, &testFile{seq: 2}, &testFile{seq: 3}
	x.Delay(a, epoch.Add(2*time.Second))
	x.Delay(b, epoch.Add(time.Second))
	x.Delay(c, epoch.Add(time.Second))
	x.Advance(epoch.Add(time.Second))
	if got := x.dispatch(epoch); len(got) != 1 || !slices.Equal(got[0].Files, []*testFile{b, c}) {
		t.Errorf("started %q, want the two files that are due", describe(got))
	}
	if f, until, ok := x.FirstDelayed(); !ok || f != a || !until.Equal(epoch.Add(2*time.Second)) {
		t.Errorf("FirstDelayed() = %v, %v, %t", f, until, ok)
	}
}

func TestBorrowIgnoresTheLimitAndIsNotMeasured(t *testing.T) {
	x := newFixture(1)
	x.add(1, small)
	x.dispatch(epoch)
	r, ok := x.Borrow([]*testFile{{size: small}, {size: small}}, unlimited)
	if !ok || x.FilesInFlight() != 3 {
		t.Fatalf("ok = %t, %d files in flight, want 3", ok, x.FilesInFlight())
	}
	if x.Finish(epoch, r, Result{Files: 2}); x.FilesInFlight() != 1 || x.Pace() != minPace {
		t.Errorf("%d files in flight and a pace of %d, want 1 and %d", x.FilesInFlight(), x.Pace(), minPace)
	}
	if _, ok := x.Borrow([]*testFile{{size: MaxBufferedSize + 1}}, 0); ok {
		t.Error("a second batch started without a free descriptor")
	}
}
