package sending

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func statusWith(queues ...delivery.QueueStatus) Status {
	s := newStatus(config.Uploader{}, "out", "/out")
	s.Queues = queues
	s.setQueues(message.Text.String, func(string) uint64 { return 0 })
	return s
}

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
		s := statusWith(c.queue)
		targets, queues := s.Targets, s.Listed
		if targets == nil || (len(targets) == 1) != c.isTarget || (len(queues) == 1) != c.isQueue {
			t.Errorf("%s: got targets %+v and queues %+v", name, targets, queues)
		}
	}
}

func TestTargetAndQueueHaveTheSameCondition(t *testing.T) {
	t.Parallel()
	want := spool.Stuck("", "reason", "remedy")
	want.Since = time.Date(2026, 5, 4, 10, 0, 0, 0, time.UTC)
	s := statusWith(delivery.QueueStatus{Collector: "a", Routed: true, HasDirectory: true, Condition: want})
	if target, queue := s.Targets[0].Condition(), s.Listed[0].Condition(); target != want || queue != want {
		t.Errorf("got target %+v and queue %+v, want %+v", target, queue, want)
	}
}

func TestOutboxListsTheUnassignedQueuesThatHoldFiles(t *testing.T) {
	queues := []delivery.QueueStatus{{Name: "a@", Cluster: "a"}, {Name: "b@", Cluster: "b"}, {Name: "b@x", Cluster: "b", Collector: "x"}}
	for i := range queues {
		queues[i].HasDirectory, queues[i].Depth.Files = true, i
	}
	if got := statusWith(queues...).Pools; len(got) != 1 || got[0].Queue != "b@" || got[0].Files != 1 {
		t.Errorf("got %+v, want only b@", got)
	}
}

func TestUnusableCacheOfVersionsIsANote(t *testing.T) {
	s := Status{Outbox: &httpapi.OutboxCounts{}}
	s.Stats.Versions.Fault = "permission denied"
	s.setNotes()
	if notes := s.Notes; len(notes) != 1 || !strings.Contains(notes[0], "previous versions (permission denied)") {
		t.Errorf("got %q", notes)
	}
}

func TestRateIsShownInAFittingUnit(t *testing.T) {
	for rate, want := range map[int64]string{1000: "1 KB/s", 64_500: "64.5 KB/s", 1e6: "1 MB/s"} {
		if got := rateText(rate); got != want {
			t.Errorf("rateText(%d) = %q, want %q", rate, got, want)
		}
	}
}
