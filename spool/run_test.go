package spool

import (
	"errors"
	"strings"
	"testing"
)

func copiedJob(name string) Arrival {
	return Arrival{Name: name, From: "nas", Position: Position{Run: 2, Seq: 0x10}, Confirmed: &Tally{}}
}

func mustRun(t *testing.T, o Origin, sentAs, inboxPath string) (Run, string) {
	t.Helper()
	run, original := NewRun("n1"+WorkerTag+"videos"+o.TagLine(sentAs, "")+SenderTag+"farm-1", inboxPath)
	if run.IsAnonymous {
		t.Fatalf("%+v has no run", o)
	}
	return run, original
}

// Nodes of different versions must agree on these values.
func TestRunHasAFixedForm(t *testing.T) {
	run, _ := mustRun(t, NewOrigin(copiedJob("Films/Amélie.mkv"), "_member", ID{Spool: SpoolID{1}}), "Films/Amélie.mkv", "Films/Amélie.mkv")
	run.ID = "0123456789abcdef"
	run.Results = 3
	run.Name = SumOfName("Films/Amélie.mp4")
	const released = "3e08d9bba82ddfab94b54fcf20cf46e5;00000000000000000000000000000000;2.10.0;1;bmFz;RmlsbXMvQW3DqWxpZS5ta3Y;" +
		"videos;0123456789abcdef;3;0;f8e23a50062a2b57;;"
	const want = released + ";;;;1;;0;0;0"
	if got := run.String(); got != want {
		t.Errorf("got %s", got)
	}
	const wantIDs = "75a09286c8c3fe03409e976db2715f7a 13a42a4b3e907ea6a8cdb569fdc06819"
	if got := string(run.Owner()) + " " + string(run.Onward("a.wav", ID{}).Branch); got != wantIDs {
		t.Errorf("the owner and a branch are %s", got)
	}
	if parsed, err := ParseRun(want + ";a later field"); err != nil || *parsed != run {
		t.Errorf("parsed %+v, %v", parsed, err)
	}
	unspread := run
	unspread.Spread = SpreadUnknown
	unspread.MayBeSplit = true
	if parsed, err := ParseRun(released); err != nil || *parsed != unspread || parsed.String() != released {
		t.Errorf("parsed the form of 0.12.0 as %+v, %v", parsed, err)
	}
	for _, change := range [][2]string{{";3;0;", ";0;1;"}, {";3;0;", ";1000001;0;"}, {";3;0;", ";1;0;"}, {"2.10.0", "2.10"}, {run.ID, "../x"}} {
		if _, err := ParseRun(strings.Replace(want, change[0], change[1], 1)); !errors.Is(err, ErrID) {
			t.Errorf("%q: got %v", change, err)
		}
	}
}

func TestOriginSeparatesInputsAndOrdersVersions(t *testing.T) {
	id := ID{Spool: SpoolID{1}, Seq: 7}
	first := NewOrigin(copiedJob("a"), "nas", id)
	later := copiedJob("a")
	later.Position = Position{Run: 3, Seq: 1} // the clock was set back
	if next := NewOrigin(later, "nas", id); next.Input != first.Input || next.Version.Compare(first.Version) <= 0 {
		t.Errorf("a later version of a copied file is %+v, after %+v", next, first)
	}
	if moved := NewOrigin(copiedJob("a"), "nas", ID{Spool: id.Spool, Seq: 8}); moved != first {
		t.Errorf("a move has changed %+v to %+v", first, moved)
	}
	for what, other := range map[string]Origin{
		"path":   NewOrigin(copiedJob("b"), "nas", id),
		"sender": NewOrigin(copiedJob("a"), "shop", id),
		"outbox": NewOrigin(copiedJob("a"), "nas", ID{Spool: SpoolID{2}}),
	} {
		if other.Input == first.Input {
			t.Errorf("another %s is the same input", what)
		}
	}
	sent := copiedJob("a")
	sent.Confirmed = nil
	later.Confirmed = nil
	original, resent := NewOrigin(sent, "nas", id), NewOrigin(sent, "nas", ID{Spool: id.Spool, Seq: 8})
	if NewOrigin(later, "nas", id).Input == original.Input {
		t.Error("two files of an outbox are the same input")
	}
	if resent.Input != original.Input || resent.Version.Compare(original.Version) <= 0 {
		t.Errorf("a resend is %+v, after %+v", resent, original)
	}
}

func TestRunInAChainKeepsTheFirstInput(t *testing.T) {
	first, original := mustRun(t, NewOrigin(copiedJob("d/a~1.mov"), "nas", ID{}), "d/a~1.mov", "d/a~1~2.mov")
	if original != "d/a~1.mov" || first.Via != (Input{}) {
		t.Errorf("the first run is %+v of %q", first, original)
	}
	second, _ := mustRun(t, first.Onward("a.wav", ID{}), "a.wav", "a.wav")
	if second.First != (Input{"nas", "d/a~1.mov"}) || second.Via != (Input{"farm-1", "a.wav"}) || second.Version != first.Version {
		t.Errorf("the second run is %+v", second)
	}
}

func TestLongPathFitsIntoASavedTag(t *testing.T) {
	job := copiedJob(strings.Repeat("文", 1300))
	job.From = strings.Repeat("n", 64)
	job.Source = "films"
	job.Deleted = PathSums("").With("a").With("b").With("c")
	run, _ := mustRun(t, NewOrigin(job, "nas", ID{}), job.Name, job.Name)
	if line := run.TagLine(job.Name, ""); len(line) > 480 || !strings.HasPrefix(run.First.Path, "…文") {
		t.Errorf("the line has %d bytes, and the path is %q", len(line), run.First.Path)
	}
}

func TestInputHasOneRootOnEveryWay(t *testing.T) {
	job := Arrival{Name: "order.json", Position: Position{Run: 2, Seq: 0x10}}
	first, _ := mustRun(t, NewOrigin(job, "nas", ID{Seq: 0x10}), "order.json", "order.json")
	second, _ := mustRun(t, first.Onward("order.json", ID{}), "order.json", "order.json")
	twin, original := mustRun(t, first.Onward("order.json", ID{}), "order.json", "order~2.json")
	if second.Root != first.Root || twin.Origin != second.Origin || twin.Via != second.Via || original != "order.json" {
		t.Errorf("after %+v, the runs are %+v and %+v of %q", first, second, twin, original)
	}
	job.Position.Run = 0 // the outbox has forgotten that start
	if late := NewOrigin(job, "nas", ID{Seq: 0x20}); late.Root != first.Root || late.Version.Compare(first.Version) <= 0 {
		t.Errorf("a late resend is %+v, after %+v", late, first.Origin)
	}
}

func TestRetryIsANewerVersionThanItsRunAndOlderThanACorrection(t *testing.T) {
	job := copiedJob("a")
	first := NewOrigin(job, "nas", ID{})
	job.Retry = 0x90
	retry := NewOrigin(job, "nas", ID{})
	job = copiedJob("a")
	job.Position.Seq += 2
	if retry.Version.Compare(first.Version) <= 0 || retry.Version.Compare(NewOrigin(job, "nas", ID{}).Version) >= 0 {
		t.Errorf("the retry of %v is %v", first.Version, retry.Version)
	}
}

func TestRunKeepsAllFieldsOfItsOrigin(t *testing.T) {
	job := copiedJob("film.mkv")
	job.Source = "films"
	job.Deleted = PathSums("").With("film.avi").With("film.avi").With("b").With("c").With("too many")
	first, _ := NewRun(NewOrigin(job, "nas", ID{Seq: FirstTimedSeq + 1}).TagLine(job.Name, "videos"), job.Name)
	run, _ := NewRun(first.Onward("1.ts", ID{}).TagLine("1.ts", "pieces"), "1.ts")
	run.Results = 2
	run.Name = SumOfName("1.mp4")
	run.IsRetained = true
	run.Resent = 0xabc
	if parsed := RunOf(RunTag + run.String()); parsed == nil || *parsed != run || first.Spread != SpreadAll || run.Spread != SpreadUnknown {
		t.Errorf("%+v is parsed as %+v, after %+v", run, parsed, first)
	}
	if run.Source == "" || !run.Deleted.Has("film.avi") || !run.Deleted.Has("c") || run.Deleted.Has("too many") {
		t.Errorf("the run is %+v", run)
	}
	for _, tag := range []string{run.PoolsLine(), RunTag + run.String()} {
		if !IsResultOf(tag, "videos") || !IsResultOf(tag, "pieces") || IsResultOf(tag, "previews") {
			t.Errorf("the tag %q names other pools", tag)
		}
	}
}

func TestAnonymousRunCannotClaimAnotherInput(t *testing.T) {
	victim, _ := mustRun(t, NewOrigin(copiedJob("a"), "nas", ID{}), "a", "a")
	forged := victim
	forged.IsAnonymous = true
	confined := forged.ConfinedTo(SpoolID{1})
	if confined.Root == victim.Root || confined.IsCopied || confined.Owner() == forged.ConfinedTo(SpoolID{2}).Owner() {
		t.Errorf("the confined run is %+v", confined)
	}
}
