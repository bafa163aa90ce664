package inbox

import (
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

// sendPieces sends the results of a chain whose first pool has split a job at one of several workers. Each piece is
// name=content. It returns the last receipt.
func sendPieces(t *testing.T, in *Inbox, worker string, retry uint64, pieces ...string) (receipt spool.Receipt) {
	t.Helper()
	job := spool.Arrival{
		Name:      "a.mov",
		Position:  spool.Position{Run: 1, Seq: 2},
		Confirmed: &spool.Tally{},
		Collector: worker,
		Retry:     retry,
	}
	split := runOfJob(spool.NewOrigin(job, memberOwner, spool.ID{Seq: spool.FirstTimedSeq | 1}), "").run
	for _, piece := range pieces {
		name, content, _ := strings.Cut(piece, "=")
		receipt = runOfJob(split.Onward(name, spool.ID{}), content, name+".ts").mustSend(t, in)
	}
	return receipt
}

func TestRetryAtOneOfSeveralWorkersReplacesOnlyItsOwnFailedRun(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	sendPieces(t, in, "w1", 0, "0=shared", "1=wrong", "2=wrong")
	sendPieces(t, in, "w2", 0, "0=shared", "3=other")
	wantTree(t, dir, "0.ts=shared 1.ts=wrong 2.ts=wrong 3.ts=other")

	sendPieces(t, in, "w1", 10, "1=right", "3=other")
	wantTree(t, dir, "0.ts=shared 1.ts=right 3.ts=other")
	want(t, "a late piece of the failed run is superseded", sendPieces(t, in, "w1", 0, "4=wrong").Superseded, true)

	sendPieces(t, in, "w2", 20, "1=right")
	wantTree(t, dir, "1.ts=right 3.ts=other")
}

func TestRetryKeepsTheResultsThatItMakesAgain(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	sendPieces(t, in, "w1", 0, "0=same", "1=same", "2=wrong")
	sendPieces(t, in, "w1", 10, "0=same", "1=same")
	wantTree(t, dir, "0.ts=same 1.ts=same")
}

func TestRetryInAnyLaneReplacesTheOneRunOfAnInboxWithResults(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	sendPieces(t, in, "w1", 0, "0=wrong", "1=wrong")
	sendPieces(t, in, "w1", 10, "0=right")
	wantTree(t, dir, "0.ts=right")
}

func TestLatePiecesOfADeletedOriginalDoNotMixWithItsSuccessor(t *testing.T) {
	avi := newTestRun("film.avi", 1, "").run
	mkv := newTestRun("film.mkv", 5, "").with(func(r *spool.Run) { r.Deleted = r.Deleted.With("film.avi") }).run
	for _, order := range []string{"avi:0 mkv:0 avi:1", "mkv:0 avi:0 avi:1", "mkv:0 avi:1 avi:0", "avi:1 mkv:0 avi:0 avi:2"} {
		t.Run(order, func(t *testing.T) {
			dir := t.TempDir()
			in := mustInbox(t, dir)
			for piece := range strings.FieldsSeq(order) {
				format, name, _ := strings.Cut(piece, ":")
				split := map[string]spool.Run{"avi": avi, "mkv": mkv}[format]
				runOfJob(split.Onward(name, spool.ID{}), format, name+".ts").mustSend(t, in)
			}
			wantTree(t, dir, "0.ts=mkv")
		})
	}
}
