package balance

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestAssign(t *testing.T) {
	idle := Worker{Slots: 1, Limit: 100}
	with := func(change func(*Worker)) Worker {
		w := idle
		change(&w)
		return w
	}
	busy := with(func(w *Worker) { w.Running = 1 })
	stopped := with(func(w *Worker) { w.State = Stopped })
	local := with(func(w *Worker) { w.IsLocal = true })
	fast := func(unread int) Worker {
		return Worker{Slots: 1, Limit: 33, Running: 1, Unread: unread, LastJob: 100 * time.Millisecond}
	}
	slow := Worker{Slots: 1, Limit: 2, Running: 1, LastJob: 5 * time.Second}
	for name, c := range map[string]struct {
		workers []Worker
		jobs    int
		want    string
	}{
		"slots get equally many jobs":        {[]Worker{idle, with(func(w *Worker) { w.Slots = 3 })}, 8, "[{0 2} {1 6}]"},
		"no share exceeds the room":          {[]Worker{{Limit: 4, Unread: 1, Running: 1, Unsent: 1}, {Limit: 1, Running: 1}}, 50, "[{0 1}]"},
		"a free slot comes first":            {[]Worker{busy, local}, 1, "[{1 1} {0 1}]"},
		"a local worker only fills slots":    {[]Worker{local, idle}, 20, "[{1 10} {0 1}]"},
		"a stopped worker gets nothing":      {[]Worker{stopped, {Limit: 1, Running: 1}}, 5, "[]"},
		"unless no worker has a consumer":    {[]Worker{stopped, with(func(w *Worker) { w.State = Failing })}, 5, "[{0 5}]"},
		"a trial is one job":                 {[]Worker{{Slots: 4, Limit: 8, State: OnTrial}}, 5, "[{0 1}]"},
		"a slow worker only fills slots":     {[]Worker{{Slots: 2, Limit: 8, Running: 1, IsSlow: true}}, 5, "[{0 1}]"},
		"a backlog waits for a large refill": {[]Worker{fast(20)}, 500, "[]"},
		"which is due at half of the spares": {[]Worker{fast(16)}, 500, "[{0 16}]"},
		"a few jobs do not wait":             {[]Worker{fast(20)}, 3, "[{0 3}]"},
		"the last jobs are divided evenly":   {[]Worker{{Slots: 1, Limit: 500, Unread: 100, LastJob: time.Millisecond}, fast(32)}, 40, "[]"},
		"a slow worker shares a backlog":     {[]Worker{fast(0), slow}, 500, "[{0 32} {1 1}]"},
		"but not its end":                    {[]Worker{fast(0), slow}, 20, "[{0 16}]"},
		"a draining worker gets no more job": {[]Worker{with(func(w *Worker) { w.IsDraining = true })}, 5, "[]"},
	} {
		if got := fmt.Sprint(Assign(c.workers, c.jobs)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestRecallFrom(t *testing.T) {
	idle := Worker{Slots: 1, Limit: 100, Idle: minIdle}
	busy := Worker{Slots: 1, Limit: 2, Running: 1}
	loaded := Worker{Slots: 1, Limit: 100, Running: 1, Unread: 10, Retrying: 2}
	with := func(change func(*Worker)) Worker {
		w := loaded
		change(&w)
		return w
	}
	in := func(s State) Worker { return with(func(w *Worker) { w.State = s }) }
	for name, c := range map[string]struct {
		from, other   Worker
		hasUnassigned bool
		want          Recall
	}{
		"an idle worker gets half":          {loaded, idle, false, Recall{Jobs: 5, MayRecur: true}},
		"a slot that has just become free":  {loaded, Worker{Slots: 1, Limit: 2}, false, Recall{MayRecur: true}},
		"unassigned jobs fill a free slot":  {loaded, idle, true, Recall{MayRecur: true}},
		"a job that is about to begin":      {Worker{Slots: 1, Limit: 2, Unread: 1}, idle, false, Recall{MayRecur: true}},
		"a slow worker beside a backlog":    {with(func(w *Worker) { w.IsSlow = true }), busy, true, Recall{Jobs: 10, MayRecur: true}},
		"a stopped worker":                  {in(Stopped), busy, true, Recall{Jobs: 10}},
		"an abandoned worker":               {in(Abandoned), busy, true, Recall{Jobs: math.MaxInt, Reach: Begun}},
		"a failing worker":                  {in(Failing), busy, true, Recall{Jobs: 12, Reach: Retries, MayRecur: true}},
		"a lost worker":                     {in(Lost), busy, true, Recall{Jobs: math.MaxInt, Reach: All}},
		"a lost worker without a successor": {in(Lost), in(Stopped), false, Recall{}},
		"a draining worker without one":     {with(func(w *Worker) { w.IsDraining = true }), in(Lost), false, Recall{Jobs: 12, Reach: Retries}},
		"a consumer that has never run":     {Worker{Limit: 2, Running: 1, Stall: time.Minute}, idle, false, Recall{Jobs: 1, IsStalled: true}},
		"a job as long as the others": {
			Worker{Limit: 2, Running: 1, Stall: time.Hour}, Worker{Limit: 2, Idle: minIdle, LastJob: time.Hour}, false, Recall{MayRecur: true},
		},
		"a silent worker": {in(Unsure), idle, false, Recall{}},
	} {
		demand := DemandOf([]Worker{c.from, c.other}, c.hasUnassigned, time.Minute)
		if got := demand.RecallFrom(c.from); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestWorkerGetsNoSpareJobUntilItKeepsUpAgain(t *testing.T) {
	hung := spool.Load{Slots: 1, Running: 1, Unread: 1, State: spool.ConsumerWorking}
	frozen := spool.Load{Slots: 1, Unread: 1, State: spool.ConsumerWorking}
	for name, c := range map[string]struct {
		load      spool.Load
		stall     time.Duration
		overtaken int
		want      bool
	}{
		"a long job beside equal workers": {hung, time.Hour, 8, false},
		"a short pause":                   {hung, time.Second, 1000, false},
		"an overtaken job":                {hung, minOvertakenStall, 9, true},
		"a frozen consumer":               {frozen, longWait, 0, true},
	} {
		var g Gauge
		now := time.Now()
		g.Observe(c.load, now)
		g.Observe(c.load, now.Add(c.stall))
		g.Overtake(c.overtaken, 4)
		isHeldUp := func() bool {
			w := g.Worker(now, time.Minute)
			return w.IsSlow || w.IsFrozen
		}
		if got := isHeldUp(); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
		for range 2 {
			c.load.Finished++
			g.Observe(c.load, now.Add(c.stall))
		}
		if isHeldUp() {
			t.Errorf("%s: the worker is still held up after a short job", name)
		}
	}
}
