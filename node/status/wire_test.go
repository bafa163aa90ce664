package status

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestQueuesAppearInTheRightLists(t *testing.T) {
	t.Parallel()
	oneFile := outbox.Depth{Files: 1}
	for name, c := range map[string]struct {
		queue             delivery.QueueStatus
		isTarget, isQueue bool
	}{
		"unused collector":               {delivery.QueueStatus{Collector: "a", Routed: true}, true, false},
		"used collector":                 {delivery.QueueStatus{Collector: "a", Routed: true, HasDirectory: true}, true, true},
		"collector that no rule selects": {delivery.QueueStatus{Collector: "a"}, false, false},
		"removed collector":              {delivery.QueueStatus{Collector: "a", Routed: true, HasDirectory: true, State: delivery.StateGone}, false, false},
		"removed collector with files":   {delivery.QueueStatus{Collector: "a", HasDirectory: true, State: delivery.StateGone, Depth: oneFile}, true, true},
		"unassigned":                     {delivery.QueueStatus{HasDirectory: true, Depth: oneFile}, false, true},
	} {
		s := sending.Status{Queues: []delivery.QueueStatus{c.queue}}
		targets, queues := targetsOf(display.View{}, s), queuesOf(display.View{}, s)
		if targets == nil || (len(targets) == 1) != c.isTarget || (len(queues) == 1) != c.isQueue {
			t.Errorf("%s: got targets %+v and queues %+v", name, targets, queues)
		}
	}
}

func TestTargetAndQueueHaveTheSameCondition(t *testing.T) {
	t.Parallel()
	want := spool.Stuck("", "reason", "remedy")
	want.Since = time.Date(2026, 5, 4, 10, 0, 0, 0, time.UTC)
	s := sending.Status{Queues: []delivery.QueueStatus{{Collector: "a", Routed: true, HasDirectory: true, Condition: want}}}
	if target, queue := targetsOf(display.View{}, s)[0].Condition(), queuesOf(display.View{}, s)[0].Condition(); target != want || queue != want {
		t.Errorf("got target %+v and queue %+v, want %+v", target, queue, want)
	}
}

func TestOutboxListsTheUnassignedQueuesThatHoldFiles(t *testing.T) {
	queues := []delivery.QueueStatus{{Name: "a@", Cluster: "a"}, {Name: "b@", Cluster: "b"}, {Name: "b@x", Cluster: "b", Collector: "x"}}
	for i := range queues {
		queues[i].HasDirectory, queues[i].Depth.Files = true, i
	}
	if got := outboxSpool(display.View{}, sending.Status{Queues: queues}, health.Issue{}).Pools; len(got) != 1 || got[0].Queue != "b@" || got[0].Files != 1 {
		t.Errorf("got %+v, want only b@", got)
	}
}

func TestFailureOfAReloadKeepsItsCauseWhenAnotherEnds(t *testing.T) {
	var s State
	failures := []health.Failure{{Cause: "inbox a"}, {Cause: "inbox b"}}
	s.SetFailures(failures)
	before := s.issues(health.Subject{}, "")
	s.SetFailures(failures[1:])
	if after := s.issues(health.Subject{}, ""); after[0].Cause != before[1].Cause || after[0].Cause == before[0].Cause {
		t.Errorf("got %+v and then %+v", before, after)
	}
}

func TestUnusableCacheOfVersionsIsANote(t *testing.T) {
	var s sending.Status
	s.Stats.Versions.Fault = "permission denied"
	if notes := outboxSpool(display.View{}, s, health.Issue{}).Notes; len(notes) != 1 || !strings.Contains(notes[0], "previous versions (permission denied)") {
		t.Errorf("got %q", notes)
	}
}
