package sending

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestOutboxHasTheStatusOfItsWorstIssue(t *testing.T) {
	t.Parallel()
	queue := func(name string, files int, c spool.Condition) delivery.QueueStatus {
		return delivery.QueueStatus{Name: name, HasDirectory: true, Depth: outbox.Depth{Files: files}, Condition: c}
	}
	unreachable := spool.Waiting("", "is unreachable", "start a")
	idle, waiting, stuck := queue("c@a", 0, unreachable), queue("c@a", 1, unreachable), queue("c@b", 1, spool.Stuck("", "is gone", "start b"))
	for name, c := range map[string]struct {
		snapshot Status
		claims   spool.Condition
		status   spool.Status
		reason   string
	}{
		"empty":                    {status: "ok"},
		"idle queue":               {snapshot: Status{Queues: []delivery.QueueStatus{idle}}, status: "ok"},
		"waiting queue":            {snapshot: Status{Queues: []delivery.QueueStatus{waiting}}, status: "waiting", reason: "c@a: is unreachable"},
		"waiting and stuck queues": {snapshot: Status{Queues: []delivery.QueueStatus{waiting, stuck}}, status: "stuck", reason: "c@b: is gone"},
		"claims fail":              {claims: spool.Stuck("", "outbox is gone", "restore it"), status: "stuck", reason: "outbox is gone"},
		"full disk":                {snapshot: Status{Stats: outbox.Stats{Full: true}}, status: "stuck", reason: "disk is full"},
		"dead letters":             {snapshot: Status{Stats: outbox.Stats{Dead: 1}}, status: "stuck", reason: "dead letters"},
		"files being written":      {snapshot: Status{unclaimed: []Unclaimed{{Condition: spool.Condition{Reason: "changed"}}}}, status: "ok"},
		"files without a rule":     {snapshot: Status{unclaimed: []Unclaimed{{Condition: spool.Stuck("", "no rule", "add one")}}}, status: "stuck", reason: "no rule"},
		"rejected entry":           {snapshot: Status{unclaimed: []Unclaimed{{Condition: spool.Stuck("", "is a FIFO", "move it")}}}, status: "stuck", reason: "is a FIFO"},
	} {
		got := health.Worst(c.snapshot.issues(c.claims)).ForSpool()
		if got.Status != c.status || !strings.Contains(got.Reason, c.reason) || (got.Remedy == "") != got.OK() {
			t.Errorf("%s: got %+v, want %s (%s)", name, got, c.status, c.reason)
		}
	}
}

func TestStatusOfUnclaimedFilesDependsOnTheirReason(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, c := range []struct {
		why    intake.Reason
		at     time.Time
		status spool.Status
	}{
		{intake.Ignored, now.Add(-time.Hour), "ok"},
		{intake.Scheduled, now.Add(-time.Hour), "ok"},
		{intake.HasWriter, now, "ok"},
		{intake.HasWriter, now.Add(-time.Hour), "waiting"},
		{intake.NoRule, now, "stuck"},
		{intake.Unclaimable(syscall.ENOSPC), now, "stuck"},
		{intake.Unreadable(syscall.EACCES), now, "stuck"},
		{intake.Foreign, time.Time{}, "stuck"},
	} {
		if w := unclaimedCondition(c.why, c.at); w.Status != c.status || (w.Remedy == "") != (c.status == "ok") {
			t.Errorf("%s: %s (%s), want %s", c.why.Text, w.Status, w.Remedy, c.status)
		}
	}
}

func TestRewordingKeepsTheCausesOfIssues(t *testing.T) {
	t.Parallel()
	causes := func(wording string) (all []string) {
		queue := delivery.QueueStatus{Name: "c@a", HasDirectory: true}
		queue.Depth.Files = 1
		queue.Condition = spool.Stuck(spool.CodeBlocked, wording, message.Format("%s %s", wording, message.Run("queue skip", message.Queue("c@a"))))
		files := unclaimedSteps{}.describe(map[intake.Reason]intake.Count{intake.Unrouted(wording): {N: 1, Sample: wording}})
		for _, issue := range (Status{Name: "out", Queues: []delivery.QueueStatus{queue}, unclaimed: files}).issues(spool.Condition{}) {
			all = append(all, issue.Cause)
		}
		return all
	}
	if before, after := causes("one wording"), causes("another"); len(before) != 2 || !slices.Equal(before, after) {
		t.Errorf("got %q and then %q", before, after)
	}
}
