package balance

import (
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func (w Worker) withSlots(slots int) Worker {
	w.Slots = slots
	return w
}

func (w Worker) retrying(files int) Worker {
	w.Retrying = files
	return w
}

func (w Worker) delayed(d Delay) Worker {
	w.Delay = d
	return w
}

func TestSharesFollowTheSlots(t *testing.T) {
	for name, c := range map[string]struct {
		workers []Worker
		files   int
		want    []Share
	}{
		"a free slot":           {[]Worker{{Running: 1, Slots: 1}, {Running: 5, Slots: 8}}, 1, []Share{{1, 1}, {0, 0}}},
		"a backlog":             {[]Worker{{Slots: 1}, {Slots: 8}}, 90, []Share{{0, 10}, {1, 80}}},
		"an overtaken worker":   {[]Worker{{Running: 1, Delay: Overtaken}, {Unread: 50}}, 5, []Share{{1, 5}}},
		"it has a free slot":    {[]Worker{{Running: 1, Slots: 2, Delay: Overdue}, {Unread: 50}}, 9, []Share{{0, 1}, {1, 0}}},
		"only the local is due": {[]Worker{{Running: 1, Delay: Overdue}, {IsLocal: true}}, 5, []Share{{0, 5}}},
		"a long trial":          {[]Worker{{State: OnTrial, Running: 1, Slots: 4, Stall: time.Minute}, {Unread: 50}}, 5, []Share{{0, 3}, {1, 0}}},
	} {
		if got := Shares(c.workers, c.files); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestReachOfOffersToTheFirstWorker(t *testing.T) {
	const s, h = time.Second, time.Hour
	distant := func(w Worker) Worker {
		w.Horizon = 2 * time.Minute
		return w
	}
	for name, c := range map[string]struct {
		workers []Worker
		want    []Offer
	}{
		"it has free slots":          {[]Worker{busy(0, h).withSlots(4), busy(9, h)}, []Offer{{1, 3, Unread}}},
		"the donor has free slots":   {[]Worker{idle(h), busy(3, h).withSlots(4)}, nil},
		"long jobs beyond the LAN":   {[]Worker{distant(idle(h)), distant(busy(1, 5*time.Minute))}, []Offer{{1, 1, Unread}}},
		"it is in a long job":        {[]Worker{busy(0, h), busy(0, h).in(Lost)}, nil},
		"each runs a long job":       {[]Worker{idle(s), busy(0, s).withSlots(1).stalled(h)}, nil},
		"the donor's jobs are long":  {[]Worker{idle(0), busy(0, time.Minute).stalled(time.Minute)}, nil},
		"a healthy worker retries":   {[]Worker{idle(s), idle(s).retrying(3)}, nil},
		"a failing worker retries":   {[]Worker{busy(9, s), idle(s).retrying(3).in(Failing)}, []Offer{{1, 3, Retries}}},
		"its pause is over":          {[]Worker{idle(s), idle(s).retrying(1).in(OnTrial)}, []Offer{{1, 1, Retries}}},
		"its trial has arrived":      {[]Worker{idle(s), {Unread: 1, Retrying: 1, State: OnTrial, Horizon: s}}, nil},
		"a retry is no trial":        {[]Worker{idle(s).in(OnTrial), idle(s).retrying(3).in(Failing)}, nil},
		"a draining worker retries":  {[]Worker{idle(s), idle(s).retrying(1).draining()}, []Offer{{1, 1, Retries}}},
		"a drain keeps the reach":    {[]Worker{idle(s), busy(1, s).in(Abandoned).draining()}, []Offer{{1, 2, Begun}}},
		"lost files are overdue":     {[]Worker{busy(9, s), busy(4, s).in(Lost).delayed(Overdue)}, []Offer{{1, 5, All}}},
		"waiting files are overdue":  {[]Worker{busy(9, s), busy(5, s).delayed(Overdue)}, []Offer{{1, 5, Unread}}},
		"they are only overtaken":    {[]Worker{busy(9, s), busy(5, s).delayed(Overtaken)}, nil},
		"the last file is overdue":   {[]Worker{busy(9, s), busy(0, s).stalled(h).delayed(Overdue)}, []Offer{{1, 1, Stalled}}},
		"an overdue worker is busy":  {[]Worker{busy(0, s/10).delayed(Overdue), busy(90, s/10)}, nil},
		"it has a free slot again":   {[]Worker{idle(s / 10).delayed(Overdue), busy(90, s/10)}, []Offer{{1, 1, Unread}}},
		"the taker is overdue again": {[]Worker{busy(9, s).delayed(Overdue), busy(5, s).delayed(Overdue)}, nil},
	} {
		if got := Offers(c.workers, 0, 30*s); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestTakersWithAFreeSlotAndAConsumerChooseFirst(t *testing.T) {
	workers := []Worker{busy(0, time.Second), idle(0), idle(0).in(Stopped), idle(0).withSlots(1)}
	if got := Takers(workers); !slices.Equal(got, []int{3, 1, 0}) {
		t.Errorf("got %v", got)
	}
}

func TestSlotsThatBeginNoFileAreNotFree(t *testing.T) {
	var g Gauge
	now := time.Unix(1, 0)
	freeAfter := func(d time.Duration, unread, running int) int {
		now = now.Add(d)
		g.Observe(spool.Load{Unread: unread, Running: running, Slots: 8, State: spool.ConsumerWorking}, now)
		return g.Worker(time.Minute).FreeSlots()
	}
	got := []int{freeAfter(0, 0, 1), freeAfter(time.Hour, 2, 1), freeAfter(longWait, 2, 1), freeAfter(time.Second, 1, 2)}
	if want := []int{7, 5, 0, 5}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestStallIsForgottenWithTheNextFinishedFile(t *testing.T) {
	var g Gauge
	now := time.Unix(1, 0)
	hasStalledAfter := func(finished int) bool {
		now = now.Add(time.Hour)
		g.Observe(spool.Load{Finished: finished, State: spool.ConsumerWorking}, now)
		return g.Worker(time.Minute).HasStalled
	}
	before := hasStalledAfter(5)
	g.RecordStall()
	got := []bool{before, hasStalledAfter(5), hasStalledAfter(6)}
	if want := []bool{false, true, false}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The worker has 10 of the pool's 20 files, and finishes none.
func TestTurnEndsOnlyThroughLaterFiles(t *testing.T) {
	for name, c := range map[string]struct {
		state       State
		hasArrivals bool
		want        []Delay // after 15, 30 and 45 finished files
	}{
		"no file arrives":          {Stopped, false, []Delay{InTurn, InTurn, InTurn}},
		"no file arrives, is lost": {Lost, false, []Delay{Overtaken, Overtaken, Overtaken}},
		"files arrive":             {Stopped, true, []Delay{InTurn, Overtaken, Overdue}},
		"files arrive, is lost":    {Lost, true, []Delay{Overtaken, Overdue, Overdue}},
	} {
		var turn Turn
		var got []Delay
		pool := Progress{Unfinished: 20}
		for n := range 46 {
			delay := turn.Advance(c.state, Progress{Unfinished: 10}, pool)
			if n > 0 && n%15 == 0 {
				got = append(got, delay)
			}
			pool.Finished = 1
			if !c.hasArrivals {
				pool.Finished = min(1, pool.Unfinished-10)
				pool.Unfinished -= pool.Finished
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
		if delay := turn.Advance(Working, Progress{Finished: 10, Unfinished: 5}, pool); delay != InTurn {
			t.Errorf("%s: the worker has caught up, but has the delay %d", name, delay)
		}
	}
}
