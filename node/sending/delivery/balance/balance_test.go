package balance

import (
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// busy returns a worker that runs one file, and needs pace for each.
func busy(unread int, pace time.Duration) Worker {
	return Worker{Unread: unread, Running: 1, Pace: pace, Horizon: time.Second}
}

func idle(pace time.Duration) Worker { return Worker{Pace: pace, Horizon: time.Second} }

func (w Worker) in(s State) Worker {
	w.State = s
	return w
}

func (w Worker) draining() Worker {
	w.IsDraining = true
	return w
}

func (w Worker) stalled(d time.Duration) Worker {
	w.Stall = d
	return w
}

func TestSharesLevelTheMostSuitableWorkers(t *testing.T) {
	for name, c := range map[string]struct {
		workers []Worker
		files   int
		want    []Share
	}{
		"one file":               {[]Worker{{Unread: 2}, {Running: 1}}, 1, []Share{{1, 1}, {0, 0}}},
		"a backlog":              {[]Worker{{Unread: 10}, {Unsent: 4}, {Unread: 99}}, 20, []Share{{1, 13}, {0, 7}, {2, 0}}},
		"a tie":                  {[]Worker{busy(0, 9).stalled(99), busy(0, 9), busy(0, 9).stalled(8)}, 1, []Share{{2, 1}, {1, 1}, {0, 1}}},
		"a failing worker":       {[]Worker{{State: Failing}, {Unread: 50}}, 5, []Share{{1, 5}}},
		"a trial":                {[]Worker{{State: OnTrial}, {Unread: 50}}, 5, []Share{{0, 1}, {1, 0}}},
		"a trial that has begun": {[]Worker{{State: OnTrial, Unsent: 1}, {Unread: 50}}, 5, []Share{{1, 5}}},
		"a local worker":         {[]Worker{{IsLocal: true}, {Unread: 50}}, 5, []Share{{1, 5}}},
		"only the local works":   {[]Worker{{IsLocal: true}, {State: Stopped}}, 5, []Share{{0, 5}}},
		"none works":             {[]Worker{{State: Failing}, {State: Stopped}}, 5, []Share{{1, 5}}},
	} {
		if got := Shares(c.workers, c.files); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// move is an Offer without its reach.
type move struct{ donor, files int }

func movesToFirst(workers []Worker) (moves []move) {
	for _, o := range Offers(workers, 0, 30*time.Second) {
		moves = append(moves, move{o.Donor, o.Files})
	}
	return moves
}

func TestOffersToTheFirstWorker(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	for name, c := range map[string]struct {
		workers []Worker
		want    []move
	}{
		"it has enough":                {[]Worker{busy(1, s), busy(100, s)}, nil},
		"it is about to run out":       {[]Worker{busy(0, s), busy(100, s)}, []move{{1, 1}}},
		"it is fast":                   {[]Worker{idle(125 * ms), busy(100, s)}, []move{{1, 8}}},
		"it is very fast":              {[]Worker{idle(time.Nanosecond), busy(9999, s)}, []move{{1, MaxMove}}},
		"it hangs":                     {[]Worker{busy(0, s).stalled(time.Hour), busy(100, s)}, nil},
		"it is stopped":                {[]Worker{idle(s).in(Stopped), busy(100, s)}, nil},
		"the gain is small":            {[]Worker{busy(0, time.Minute), busy(1, time.Minute)}, nil},
		"it is idle, though slower":    {[]Worker{idle(time.Hour), busy(1, time.Minute)}, []move{{1, 1}}},
		"the wait is a few files":      {[]Worker{idle(s), busy(2, s)}, nil},
		"the donor is nearly done":     {[]Worker{idle(ms), busy(100, ms)}, nil},
		"the donor is unsure":          {[]Worker{idle(s), busy(100, s).in(Unsure)}, nil},
		"lost files move as needed":    {[]Worker{idle(s), busy(9, s), busy(99, s), busy(5, s).in(Lost)}, []move{{3, 1}, {2, 1}, {1, 1}}},
		"lost files wait for a need":   {[]Worker{busy(9, s), busy(5, s).in(Lost)}, nil},
		"a drain does not wait":        {[]Worker{busy(9, s), busy(9, s), busy(40, s).draining()}, []move{{2, 20}}},
		"a begun file stays at first":  {[]Worker{idle(s), busy(0, s).in(Stopped)}, nil},
		"a begun file moves later":     {[]Worker{idle(s), busy(0, s).in(Abandoned)}, []move{{1, 1}}},
		"the last file is stalled":     {[]Worker{idle(s), busy(0, s).stalled(time.Minute)}, []move{{1, 1}}},
		"a drain ends with it":         {[]Worker{idle(s), busy(0, s).stalled(time.Minute).draining()}, []move{{1, 1}}},
		"the last file is a long job":  {[]Worker{idle(time.Minute), busy(0, s).stalled(time.Minute)}, nil},
		"no job's length is known yet": {[]Worker{idle(0), busy(0, 0).stalled(time.Minute)}, []move{{1, 1}}},
	} {
		if got := movesToFirst(c.workers); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestGaugeCountsOnlyTimeWithWork(t *testing.T) {
	var g Gauge
	now := time.Unix(1, 0)
	observe := func(after time.Duration, running, finished int) {
		now = now.Add(after)
		g.Observe(spool.Load{Running: running, Finished: finished, State: spool.ConsumerWorking}, now)
	}
	observe(0, 1, 500)
	observe(4*time.Second, 0, 502)
	observe(time.Hour, 1, 502)
	g.Expire()
	observe(time.Hour, 1, 503)
	observe(time.Second, 1, 0) // the worker has restarted
	if w := g.Worker(time.Minute); w.Pace != 2*time.Second || w.Stall != time.Second {
		t.Errorf("got %+v", w)
	}
}

func TestPortionIsAnEqualPartOfTheUnsentFiles(t *testing.T) {
	workers := []Worker{{Unsent: 10}, {Unread: 500}, {State: Stopped}}
	if got := Portion(workers, 0, 90); got != 40 {
		t.Errorf("got %d, want 40", got)
	}
}
