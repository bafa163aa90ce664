package ledger

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

const name, first, second = "a", "c@first", "c@second"

// rig is a ledger in a temporary directory.
type rig struct {
	*Ledger
	t *testing.T
}

// newRig starts with the given log.
func newRig(t *testing.T, log []byte) *rig {
	r := &rig{t: t}
	dir, err := disk.Open(disktest.MemDir(t))
	r.must(err)
	r.must(os.WriteFile(filepath.Join(dir.Path(), LogName), log, 0o600))
	r.Ledger, err = Open(dir)
	r.must(err)
	t.Cleanup(func() { r.must(errors.Join(r.Close(), dir.Close())) })
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) restart() {
	r.must(errors.Join(r.Commit(), r.Close()))
	l, err := Open(r.dir)
	r.must(err)
	r.Ledger = l
}

// transitions returns the transitions of one file by their names, and some variants.
func (r *rig) transitions() map[string]func(Sum) {
	written := time.Now().Add(-time.Hour)
	old := disk.Stat{Size: 5, MTime: written, CTime: written}
	young := disk.Stat{Size: 5, MTime: time.Now(), CTime: time.Now()}
	recount := func(isWanted bool) {
		r.SetFeed(&Feed{FeedID: FeedID{Target: first}})
		r.must(r.Commit())
		r.must(r.RecountDue(r.t.Context(), func(Entry, Record) bool { return isWanted }))
	}
	s := r.Records()
	return map[string]func(Sum){
		"List": s.List, "Recognize": s.Recognize, "Examine": s.Examine, "Postpone": s.Postpone,
		"LeaveOut": s.LeaveOut, "Unmount": s.Unmount, "Unlist": s.Unlist,
		"Discard": r.Discard, "EndDiscard": r.EndDiscard, "ResendSkipped": r.ResendSkipped,
		"Vanish": r.Vanish, "Miss": r.Miss, "Excuse": r.Excuse, "Reappear": r.Reappear,
		"EndDamage": r.EndDamage, "Withdraw": r.Withdraw, "Forget": r.Forget,

		"EndPass":          func(Sum) { s.EndPass() },
		"AddVersion":       func(key Sum) { r.AddVersion(Entry{Name: name}, NewSighting(key, old, false)) },
		"AddVersion/young": func(key Sum) { r.AddVersion(Entry{Name: name}, NewSighting(key, young, false)) },
		"Confirm":          func(key Sum) { r.Confirm(NewSighting(key, old, false)) },
		"Confirm/young":    func(key Sum) { r.Confirm(NewSighting(key, young, false)) },
		"ChangeMode":       func(key Sum) { r.ChangeMode(key, true) },
		"Restamp":          func(key Sum) { r.Restamp(key, old) },
		"FinishRead":       func(key Sum) { r.FinishRead(key, SumOf("hello")) },
		"FinishEntry":      func(Sum) { r.FinishEntry(Entry{Name: name, Seq: 1}) },
		"RecountDue":       func(Sum) { recount(true) },
		"RecountDue/none":  func(Sum) { recount(false) },
		"Repeat":           func(key Sum) { r.Repeat(key, Entry{Name: name, To: []string{first}}) },
		"Owe":              func(key Sum) { r.Owe(key, []string{first}) },
		"Offer":            func(key Sum) { r.Offer(key, []string{first, second}, []string{first}) },
		"Offer/accepted":   func(key Sum) { r.Offer(key, []string{first}, nil) },
		"Offer/other":      func(key Sum) { r.Offer(key, []string{second}, nil) },
		"Reassign":         func(key Sum) { r.Reassign(key, first, []string{second}) },
		"FindDamage":       func(key Sum) { r.FindDamage(key, old, []string{first}) },
		"Backdate":         func(key Sum) { r.Backdate(key, written) },
		"EnsureRecord":     func(Sum) { r.EnsureRecord(WithheldCopy{Name: name, Version: 1, Size: 5}) },
	}
}

// apply runs transitions, and checks the totals after each. It commits before each, so that no transition relies on
// another to store the record.
func (r *rig) apply(steps string) {
	for step := range strings.FieldsSeq(steps) {
		r.must(r.Commit())
		r.transitions()[step](SumOf(name))
		var want [stateCount]Total
		for stored := range r.Records().All {
			want[stored.State()] = Total{Files: 1, Bytes: stored.Size}
		}
		if r.records.totals != want {
			r.t.Errorf("after %s, the totals are %v, want %v", step, r.records.totals, want)
		}
	}
}

// factsOf lists what holds for a record, sorted.
func factsOf(r Record) []string {
	holds := map[string]bool{
		"absent": r.AbsentAt != 0, "backdated": r.WasAbsentBefore(time.Now()), "damaged": r.IsDamaged(),
		"discarded": r.IsDiscarded(), "due": r.IsDue(), "executable": r.IsExecutable(), "listed": r.IsListed(),
		"missed": r.IsMissed, "owed": r.IsOwed(), "racy": r.IsRacy(), "read": r.IsRead, "skipped": r.IsSkipped,
		"unaccepted": !r.Unaccepted().IsEmpty(),
	}
	maps.DeleteFunc(holds, func(_ string, is bool) bool { return !is })
	return slices.Sorted(maps.Keys(holds))
}

func TestTransitions(t *testing.T) {
	reach := map[State]string{
		Unqueued:   "AddVersion",
		Copied:     "AddVersion FinishRead FinishEntry",
		Discarded:  "AddVersion FinishRead FinishEntry Discard",
		Unaccepted: "AddVersion Offer FinishEntry",
		Skipped:    "Recognize",
		Examined:   "AddVersion FinishRead FinishEntry Examine",
		Damaged:    "AddVersion FinishRead FinishEntry FindDamage Postpone",
		Unseen:     "AddVersion FinishRead FinishEntry Unlist",
		Absent:     "AddVersion FinishRead FinishEntry Unlist Vanish",
		Missed:     "AddVersion Unlist Miss Owe FinishEntry",
	}
	for _, c := range []struct {
		from  State
		steps string
		want  State
		facts string
	}{
		{Unrecorded, "AddVersion", Unqueued, "due"},
		{Unrecorded, "AddVersion/young", Unqueued, "due racy"},
		{Unrecorded, "AddVersion/young Confirm", Unqueued, "due"},
		{Unrecorded, "EnsureRecord", Unseen, ""},
		{Unrecorded, "List Recognize Confirm Owe Discard Miss", Unrecorded, ""},

		{Unqueued, "FinishRead", Unqueued, "due read"},
		{Unqueued, "FinishRead FinishEntry", Copied, "read"},
		{Unqueued, "AddVersion FinishEntry", Unqueued, "due"}, // the entry is superseded
		{Unqueued, "Owe FinishEntry", Unqueued, "owed"},
		{Unqueued, "Postpone Owe FinishEntry Repeat Confirm", Unqueued, "due"},
		{Unqueued, "RecountDue RecountDue/none", Copied, ""},
		{Unqueued, "Withdraw", Unrecorded, ""},

		{Copied, "List", Copied, "listed read"},
		{Copied, "List EndPass", Copied, "read"},
		{Copied, "List Unlist", Unseen, "read"},
		{Copied, "List LeaveOut", Unseen, "listed read"},
		{Copied, "Unmount", Unseen, "read"},
		{Copied, "Postpone", Examined, "read"},
		{Copied, "Repeat", Unqueued, "due read"},
		{Copied, "RecountDue", Unqueued, "due read"},
		{Copied, "Owe", Unqueued, "owed read"},
		{Copied, "ChangeMode", Copied, "executable read"},
		{Copied, "EnsureRecord Backdate", Copied, "read"},

		{Discarded, "Repeat FinishEntry", Discarded, "discarded read"},
		{Discarded, "Repeat EndDiscard", Unqueued, "due read"},
		{Discarded, "Unlist Vanish Examine Confirm", Discarded, "discarded read"},
		{Discarded, "Offer", Discarded, "discarded read unaccepted"},
		{Discarded, "AddVersion", Unqueued, "due"},

		{Unaccepted, "Reassign", Unqueued, "owed"},
		{Unaccepted, "Repeat Offer/accepted", Unqueued, "due"},
		{Unaccepted, "Offer/other", Unaccepted, "unaccepted"},

		{Skipped, "FinishRead", Skipped, "read skipped"},
		{Skipped, "Repeat ResendSkipped", Unqueued, "due skipped"},
		{Skipped, "FinishRead Repeat ResendSkipped", Unqueued, "due read"},
		{Skipped, "AddVersion", Unqueued, "due"},

		{Examined, "Confirm", Copied, "read"},
		{Examined, "Confirm/young", Copied, "racy read"},
		{Examined, "Recognize", Copied, "read"},
		{Examined, "Unmount", Examined, "read"},
		{Examined, "LeaveOut", Unseen, "read"},
		{Examined, "FindDamage", Damaged, "damaged read"},

		{Damaged, "EndDamage", Examined, "read"},
		{Damaged, "Restamp", Examined, "read"},
		{Damaged, "Confirm", Copied, "read"},
		{Damaged, "AddVersion", Unqueued, "due"},
		{Damaged, "Unlist Vanish", Absent, "absent damaged read"},

		{Unseen, "Recognize", Copied, "read"},
		{Unseen, "Postpone", Unseen, "read"},

		{Absent, "Reappear", Unseen, "read"},
		{Absent, "Backdate Vanish", Absent, "absent backdated read"},
		{Absent, "Backdate Miss", Missed, "absent missed read"},
		{Absent, "Forget", Unrecorded, ""},

		{Missed, "Excuse", Absent, "absent owed"},
		{Missed, "Reappear", Unseen, "owed"},
		{Missed, "Examine Repeat Confirm", Unqueued, "due"},
	} {
		t.Run(c.steps, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, mustFirstLog(t, c.from == Skipped))
				r.apply(reach[c.from])
				if got := r.Record(SumOf(name)).State(); got != c.from {
					t.Fatalf("starts in state %d, want %d", got, c.from)
				}
				r.apply(c.steps)
				got := r.Record(SumOf(name))
				if got.State() != c.want || !slices.Equal(factsOf(got), strings.Fields(c.facts)) {
					t.Errorf("got state %d with %q, want %d with %q", got.State(), factsOf(got), c.want, c.facts)
				}
				r.restart()
				got.flags &= flagDiscarded
				if loaded := r.Record(SumOf(name)); loaded != got {
					t.Errorf("a restart loads %+v, want %+v", loaded, got)
				}
			})
		})
	}
}

func mustFirstLog(t *testing.T, skips bool) []byte {
	t.Helper()
	var log bytes.Buffer
	var err error
	if skips {
		w := NewSkipWriter(&log)
		err = errors.Join(w.Skip(remote.Version{Name: name, Size: 5, ETag: "1"}), w.Flush())
	} else {
		err = WriteEmpty(&log)
	}
	if err != nil {
		t.Fatal(err)
	}
	return log.Bytes()
}

func TestUnchangedFileCostsNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, mustFirstLog(t, false))
		r.apply("AddVersion FinishRead")
		r.must(r.Commit())
		size := r.log.size
		r.apply("FinishEntry List Recognize EndPass Examine Confirm Postpone LeaveOut Unmount Unlist")
		r.must(r.Commit())
		if r.log.size != size {
			t.Errorf("the log has grown by %d bytes", r.log.size-size)
		}
	})
}
