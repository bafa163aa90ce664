package delivery

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestDeliveriesAreCountedPerCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		dead := b.unreachable("b")
		b.start()
		b.drop(numbered("f", 3)...)
		b.advance(time.Second)
		if at, want := b.status("a").Totals.Delivered, uint64(3); at != want {
			t.Errorf("delivered to a: %d, want %d", at, want)
		}
		if at := b.status("b").Totals.Delivered; at != 0 {
			t.Errorf("delivered to b, which refuses: %d, want 0", at)
		}
		dead.Store(false)
		b.advance(2 * time.Minute)
		if at := b.status("b").Totals.Delivered; at != 3 {
			t.Errorf("delivered to b after it came back: %d, want 3", at)
		}
		b.stop()
	})
}

func TestTotals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.net.delay = 0
		b.net.setResponder(func(to string, o link.Offer, _ bool) error {
			switch {
			case to == "b" && o.Name == "f1":
				return failWith(link.Permanent, "too-large")
			case to == "b" && o.Name == "f2":
				return failWith(link.Permanent, "What a\ncode")
			}
			return nil
		})
		b.start()
		b.drop("f1", "f2", "f3")
		b.advance(time.Minute)
		got := b.up.Totals()
		if want := map[string]uint64{"too-large": 1, codeOther: 1}; !maps.Equal(got.Failures, want) || got.DeadLetters != 2 {
			t.Errorf("failures %v, %d dead letters; want %v and 2", got.Failures, got.DeadLetters, want)
		}
		if x, y := b.status("a"), b.status("b"); x.Totals.Delivered != 3 || y.Totals.Delivered != 1 || y.Totals.DeliveredBytes == 0 || x.Totals.DeliveredBytes != 3*y.Totals.DeliveredBytes {
			t.Errorf("delivered: %+v, %+v", x, y)
		}
		var want spool.DeliveryTimes
		for range 4 {
			want.Add(0)
		}
		if got.Times != want {
			t.Errorf("times: %v, want %v", got.Times, want)
		}
		b.stop()
	})
}

// A collector can return arbitrary codes.
func TestFailureCodesAreBounded(t *testing.T) {
	var a Totals
	for i := range 1000 {
		a.countFailure(fmt.Sprintf("code-%d", i), 1)
	}
	a.countFailure(link.CodeCanceled, 1)
	if len(a.Failures) != maxCodes+1 || a.Failures[codeOther] != 1000-maxCodes {
		t.Errorf("%d codes, %d others", len(a.Failures), a.Failures[codeOther])
	}
}

func TestReasonNamesTheCollectorAndItsNode(t *testing.T) {
	refused := &link.Error{Outcome: link.Refused, Code: link.CodeUnreachable, Detail: "connection refused", Address: "10.0.0.7:10089"}
	for _, c := range []struct {
		node string
		err  error
		want string
	}{
		{"id-1", refused, "inbox invoices on depot-lyon is unreachable at 10.0.0.7:10089 (connection refused)"},
		{"id-2", refused, "inbox invoices is unreachable at 10.0.0.7:10089 (connection refused)"},
		{"id-1", &link.Error{Outcome: link.Refused, Status: 507, Code: "full", Detail: "the disk is full"},
			"delivery to inbox invoices on depot-lyon failed: the disk is full (full)"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cl := cluster("c", fsm.ModeAll, "invoices")
			cl.Collectors[0].Node = c.node
			b := newFixture(t, to("c"), cl)
			b.cfg.NodeName = func(id string) string { return map[string]string{"id-1": "depot-lyon"}[id] }
			b.failing(map[string]error{"invoices": c.err})
			b.start()
			b.drop("f")
			b.advance(time.Second)
			if got := b.status("invoices").Condition.Reason; got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestStatusReportsAFailingFileAtAHealthyCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
			if o.Name == "bad" {
				return failWith(link.Refused, "full")
			}
			return nil
		})
		b.start()
		b.drop("bad")
		for _, f := range numbered("f", 60) {
			b.drop(f)
			b.advance(time.Second)
		}
		if st := b.status("a"); st.Condition.Status != spool.StatusWaiting || st.Condition.Reason == "" {
			t.Errorf("reported as %q (%s)", st.Condition.Status, st.Condition.Reason)
		}
		b.stop()
	})
}

func TestStatusReportsAnUnreadableFile(t *testing.T) {
	q := newIdleQueue()
	q.dir = &queueDir{}
	q.schedule.Delay(&file{item: outbox.Item{Name: "secret"}, code: codeUnreadable, reason: "permission denied"}, time.Now())
	if c := (diagnosis{q, 1}).condition(); c.Status != spool.StatusStuck || !strings.Contains(c.Reason, "secret") || c.Remedy == "" {
		t.Errorf("reported as %+v", c)
	}
}

// After its files have failed over, a collector gets no request that could show its recovery.
func TestIdleCollectorLeavesBackoffOnceItResponds(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
		for _, failure := range []error{failWith(link.Unknown, link.CodeStalled), failWith(link.Transient, link.CodeCut), failWith(link.Refused, "full")} {
			synctest.Test(t, func(t *testing.T) {
				cl := cluster("c", mode, "a", "b")
				cl.FailoverAfter = 5 * time.Second
				b := newFixture(t, to("c"), cl)
				b.failing(map[string]error{"a": failure})
				b.start()
				b.drop(numbered("f", 20)...)
				b.advance(8 * time.Second)
				if st := b.status("a"); st.State != StateBackoff || st.Depth.Files > 0 {
					t.Fatalf("%s, %v: after the failover: %+v", mode, failure, st)
				}
				b.failing(nil)
				b.advance(45 * time.Second)
				if st := b.status("a"); st.State != StateOK || !st.Condition.OK() {
					t.Errorf("%s, %v: state %s: %s", mode, failure, st.State, st.Condition.Reason)
				}
			})
		}
	}
}

func TestFileStatusReportsAPausedCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.start()
		paused := b.r
		paused.Paused = func(fsm.ClusterName, fsm.CollectorID) spool.Condition { return spool.Waiting("", "paused", "resume") }
		b.up.SetRoutes(paused)
		b.drop("f")
		b.advance(time.Second)
		if c := b.up.FileStatus("c@a", spool.ID{}).Condition; c.Reason != "paused" || c.Remedy != "resume" {
			t.Errorf("got %+v, want the pause", c)
		}
	})
}

func TestRemedyForAFullInboxIsToFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.failing(map[string]error{"a": failWith(link.Refused, link.CodeFull)})
		b.start()
		b.drop("f")
		b.advance(time.Second)
		if got := b.status("a").Condition.Remedy; !strings.Contains(got, "free space") {
			t.Errorf("got %q", got)
		}
	})
}

func TestUnassignedQueueNamesAFullInbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		full := failWith(link.Refused, link.CodeFull)
		b.failing(map[string]error{"a": full, "b": full})
		b.start()
		b.drop(numbered("f", 200)...)
		b.advance(time.Minute)
		const unassigned = ""
		if got := b.status(unassigned).Condition; !strings.Contains(got.Reason, "inbox a") || !strings.Contains(got.Remedy, "free space") {
			t.Errorf("got %+v", got)
		}
	})
}
