package expect

import (
	"fmt"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
)

// sent describes a file of shop-1. All such files have the same name and content.
type sent struct {
	written, claimed string // written is empty in a record of version 0.5.0
	epoch            uint64
	flagged          bool
}

func (n *fakeNetwork) record(m *fakeMember, at string, f sent) {
	n.skipTo(at)
	d := httpapi.Delivery{Time: time.Now(), Name: "sales.csv", SHA256: "ab", Cluster: "sales", Sender: "shop-1", PossibleDuplicate: f.flagged}
	if f.claimed != "" {
		d.ID = spool.ID{Epoch: f.epoch, Seq: 2 * uint64(utc(f.claimed).UnixMicro())}.String()
	}
	if f.written != "" {
		d.Modified = new(utc(f.written))
	}
	m.records = append(m.records, d)
}

// forBothKindsOfRules runs a test in which n1 and n2 collect, and the file of shop-1 is overdue on 5 July from 07:00 on.
func forBothKindsOfRules(t *testing.T, name string, test func(*fakeNetwork)) {
	for kind, rule := range map[string]config.Expectation{"window": nightly, "every": steady} {
		rule.From = []string{"shop-1"}
		t.Run(name+"/"+kind, func(t *testing.T) {
			simulate(t, rule, "07-01 00:00", func(n *fakeNetwork) {
				n.table.Clusters["sales"] = fsm.Cluster{Collectors: []fsm.Collector{{Node: "n1"}, {Node: "n2"}}}
				test(n)
			})
		})
	}
}

func TestOnlyTheFirstArrivalOfAFileCounts(t *testing.T) {
	const written, claimed, now = "07-01 00:30", "07-01 01:00", "07-05 08:00"
	original := sent{written: written, claimed: claimed}
	for _, c := range []struct {
		name          string
		first, second sent
		want          string
	}{
		{"refill", original, sent{written, claimed, 0, true}, "missing shop-1"},
		{"refill without the flag, or copy for a second collector", original, original, "missing shop-1"},
		{"copy at a stand-in", original, sent{written, claimed, 9, true}, "missing shop-1"},
		{"resend", original, sent{written: written, claimed: now}, "missing shop-1"},
		{"moved copy", original, sent{written, now, 0, true}, "missing shop-1"},
		{"repeat of send --wait", sent{written: written}, sent{written: written, flagged: true}, "missing shop-1"},
		{"stand-in of version 0.5.0", sent{claimed: claimed}, sent{"", claimed, 9, true}, "missing shop-1"},
		{"resend after an upgrade", sent{claimed: claimed}, sent{written: written, claimed: now}, "missing shop-1"},

		{"new file with the same content", original, sent{written: now, claimed: now}, "ok"},
		{"late file", original, sent{written: "07-02 00:30", claimed: "07-02 01:00"}, "ok"},
		{"late and flagged file", original, sent{"07-02 00:30", "07-02 01:00", 9, true}, "ok"},
		{"late file after an upgrade", sent{claimed: claimed}, sent{written: "07-02 00:30", claimed: "07-02 01:00"}, "ok"},
		{"file with an older modification time", original, sent{written: "01-01 00:00", claimed: now}, "ok"},
		{"another send of the same file", sent{written: written}, sent{written: written}, "ok"},
	} {
		forBothKindsOfRules(t, c.name, func(n *fakeNetwork) {
			n.record(n.n2, claimed, c.first)
			n.want("07-05 07:00", "missing shop-1")
			n.record(n.n1, now, c.second)
			if got := n.want(now, c.want); c.want != "ok" {
				n.wantCondition(got, "stuck", "only files that had arrived before came again from shop-1")
				n.wantCondition(got, "stuck", "only with a new modification time")
			}
			before := n.n2.served
			if n.wantRunning("07-05 08:01", c.want); n.n2.served != before {
				n.t.Error("the old records were read again")
			}
			n.record(n.n1, "07-05 08:02", sent{written: "07-04 00:00", claimed: "07-04 00:00"})
			n.want("07-05 08:02", "ok")
		})
	}
}

func TestRepeatDoesNotPostponeTheDeadline(t *testing.T) {
	forBothKindsOfRules(t, "resend", func(n *fakeNetwork) {
		n.record(n.n2, "07-01 21:50", sent{written: "07-01 21:45", claimed: "07-01 21:50"})
		n.record(n.n2, "07-01 22:01", sent{written: "07-01 21:45", claimed: "07-01 22:01"})
		if n.rule.Every > 0 {
			n.want("07-01 22:04", "ok")
			n.want("07-01 22:06", "missing shop-1")
		}
		n.want("07-02 06:00", "missing shop-1")
	})
}

func TestLateFileCountsAlthoughItsSenderHasConfirmedItAgain(t *testing.T) {
	forBothKindsOfRules(t, "restart", func(n *fakeNetwork) {
		late := sent{written: "07-01 00:30", claimed: "07-01 01:00"}
		n.record(n.n2, "07-05 08:00", late)
		n.record(n.n1, "07-05 08:01", late)
		n.n1.records[0].Repeated = true
		n.want("07-05 08:01", "ok")
	})
}

func TestOldFileWhoseFirstArrivalMayBeLost(t *testing.T) {
	for name, lose := range map[string]func(*fakeNetwork){
		"short history": func(n *fakeNetwork) {
			n.n2.node = httpapi.HistoryNode{Gap: "has a short history", Since: new(utc("07-02 00:00"))}
		},
		"removed member": func(n *fakeNetwork) { n.removals = map[string]time.Time{"n3": utc("07-02 00:00")} },
		"failed former collector": func(n *fakeNetwork) {
			n.collectAt("n1")
			n.removals, n.n2.failure = map[string]time.Time{"n2": utc("07-02 00:00")}, "is down"
		},
		"replaced machine": func(n *fakeNetwork) {
			n.n2.node = httpapi.HistoryNode{FromStart: true, Since: new(utc("07-02 00:00"))}
		},
		"failed member": func(n *fakeNetwork) { n.n2.failure = "is down" },
	} {
		for flagged, want := range map[bool]string{true: "unknown ?shop-1", false: "ok"} {
			forBothKindsOfRules(t, name, func(n *fakeNetwork) {
				lose(n)
				n.record(n.n1, "07-05 08:00", sent{"07-01 00:30", "07-01 01:00", 0, flagged})
				if name == "failed member" { // it may only be restarting
					n.wantRunning("07-05 08:00", "unknown ?shop-1")
				}
				n.wantRunning("07-05 08:02", want)
				if name == "failed member" {
					n.n2.failure = ""
					n.want("07-05 08:03", "ok")
				}
			})
		}
	}
}

func TestFlaggedFileCountsIfAFormerCollectorHasNoRecordOfIt(t *testing.T) {
	forBothKindsOfRules(t, "moved collector", func(n *fakeNetwork) {
		n.collectAt("n1")
		n.removals = map[string]time.Time{"n2": utc("07-02 00:00")}
		n.n2.node = httpapi.HistoryNode{Gap: "has a gap", Gaps: []httpapi.HistoryGap{{Until: new(utc("07-04 00:00"))}}}
		n.record(n.n1, "07-05 08:00", sent{"07-03 00:30", "07-03 01:00", 0, true})
		n.want("07-05 08:00", "ok")
	})
}

// recordMany records different files, each a microsecond after the other.
func (n *fakeNetwork) recordMany(count int, at string, f sent) {
	for i := range count {
		n.record(n.n2, at, f)
		d := &n.n2.records[len(n.n2.records)-1]
		d.Name, d.Time = fmt.Sprintf("sales-%d.csv", i), d.Time.Add(time.Duration(i)*time.Microsecond)
	}
}

func (n *fakeNetwork) wantFewCandidates() {
	n.t.Helper()
	if got := len(n.monitor.entries[0].files["shop-1"].candidates); got > 4*keptCandidates {
		n.t.Errorf("the rule keeps %d records", got)
	}
}

func TestManyOldFilesTakeBoundedMemory(t *testing.T) {
	const many = 15 * keptCandidates
	original, resent := sent{written: "07-01 00:30", claimed: "07-01 01:00"}, sent{written: "07-01 00:30", claimed: "07-05 08:00"}
	forBothKindsOfRules(t, "resend", func(n *fakeNetwork) {
		n.recordMany(many, "07-01 01:00", original)
		n.recordMany(many, "07-05 08:00", resent)
		n.want("07-05 08:01", "missing shop-1")
		n.wantFewCandidates()
		before := n.n2.requests
		if n.wantRunning("07-05 08:01", "missing shop-1"); n.n2.requests != before+1 {
			n.t.Error("the records that were dropped have caused another search")
		}
		n.record(n.n2, "07-05 08:02", sent{written: "01-01 00:00", claimed: "07-05 08:02"}) // the oldest file, but the last
		n.want("07-05 08:02", "ok")
	})
	forBothKindsOfRules(t, "late file before a resend", func(n *fakeNetwork) {
		n.recordMany(many, "07-01 01:00", original)
		n.record(n.n2, "07-05 07:59", sent{written: "07-02 00:30", claimed: "07-02 01:00"})
		n.recordMany(many, "07-05 08:00", resent)
		n.want("07-05 08:01", "ok")
		n.wantFewCandidates()
	})
	// A site with a send window delivers at night what it has picked up during the day. Both nights matter.
	rule := nightly
	rule.From = []string{"shop-1"}
	simulate(t, rule, "07-01 00:00", func(n *fakeNetwork) {
		n.recordMany(many, "07-03 22:00", sent{written: "07-03 12:00", claimed: "07-03 12:00"})
		n.recordMany(many, "07-04 22:00", sent{written: "07-04 12:00", claimed: "07-04 12:00"})
		n.want("07-05 06:00", "ok")
		n.wantFewCandidates()
	})
}
