package schedule

import (
	"testing"
	"time"
)

func TestPace(t *testing.T) {
	for _, c := range []struct {
		name       string
		pace, want int
		result     Result
	}{
		{"doubles after a fast request", 16, 32, Result{Took: time.Second, Files: 1}},
		{"stops at the files that can be in flight", 1500, 4 * MaxBatchFiles, Result{Files: 1}},
		{"is the measured rate after a slow request", 1000, 100, Result{Took: 2 * time.Second, Files: 200}},
		{"has a minimum", 1000, minPace, Result{Took: time.Minute, Files: 1}},
		{"ignores a failure", 1000, 1000, Result{Took: time.Minute, Failed: true}},
	} {
		x := newFixture(4)
		x.pace = c.pace
		x.add(200, small)
		if x.Finish(epoch, x.dispatch(epoch)[0], c.result); x.Pace() != c.want {
			t.Errorf("%s: %d, want %d", c.name, x.Pace(), c.want)
		}
	}
}

func TestToLoadAndCapacity(t *testing.T) {
	for _, c := range []struct{ maxLoaded, files, delayed, load, capacity int }{
		{256, 0, 0, 256, minPace},
		{256, 10, 0, 246, minPace - 10},
		{256, 128, 0, 128, 0},
		{256, 129, 0, 0, 0},
		{4096, 3072, 0, 1024, 0},
		{4096, 3073, 0, 0, 0},
		{256, 1000, 1000, 256, minPace},
		{256, 9 * 256, 9 * 256, 0, minPace},
	} {
		x := newFixture(4)
		x.SetMaxLoaded(c.maxLoaded)
		for range c.delayed {
			x.Delay(&testFile{}, epoch)
		}
		if load, capacity := x.ToLoad(c.files), x.Capacity(c.files); load != c.load || capacity != c.capacity {
			t.Errorf("%+v: ToLoad = %d, Capacity = %d", c, load, capacity)
		}
	}
}

func TestNeedsTrialFile(t *testing.T) {
	x := newFixture(4)
	x.add(1, small)
	x.dispatch(epoch)
	x.Fail(epoch, Failure{})
	due := x.Health().Until
	want := func(when string, now time.Time, alone, want bool) {
		t.Helper()
		if got := x.NeedsTrialFile(now, alone); got != want {
			t.Errorf("%s: %t, want %t", when, got, want)
		}
	}
	want("with a request in flight", due, false, false)
	want("with a request in flight and no healthy queue", due, true, true)
	x.finish(0)
	want("during the backoff", epoch, true, false)
	want("after the backoff", due, false, true)
	x.Add(&testFile{suspect: true})
	want("with only a suspect file", due, false, true)
	x.add(1, large)
	want("with a suitable file", due, false, false)
}
