package inbox

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func withSubdirectories(c *Config) { c.Subdirectories = true }
func withReplace(c *Config)        { c.OnConflict = ConflictReplace }

// movedRun returns a new run of the moved file with the given seq.
func movedRun(input string, seq uint64, text string, names ...string) testRun {
	job := spool.Arrival{Name: input, From: "shop", Position: spool.Position{Run: 1, Seq: seq}}
	return runOfJob(spool.NewOrigin(job, memberOwner, spool.ID{Seq: seq}), text, names...)
}

func (r testRun) with(change func(*spool.Run)) testRun {
	change(&r.run)
	return r
}

func resent(r *spool.Run) {
	r.Version.Resend += 100
	r.Resent += 100
}

func retried(r *spool.Run)    { r.Version.Resend += 100 }
func inPreviews(r *spool.Run) { r.Pool = "previews" }
func inModeAll(r *spool.Run)  { r.Spread = spool.SpreadAll }
func unretained(r *spool.Run) { r.IsRetained = false }

// wantRejected sends a run, and requires that its last result gets an error with the given text.
func (r testRun) wantRejected(t *testing.T, in *Inbox, wanted error, text string) {
	t.Helper()
	last := len(r.names) - 1
	for i := range last {
		r.mustSend(t, in, i)
	}
	_, err := r.send(in, last)
	wantErr(t, r.text, err, wanted)
	want(t, fmt.Sprintf("%q has %q", err, text), strings.Contains(fmt.Sprint(err), text), true)
}

func TestEveryInboxPublishesARunWholeAndOnce(t *testing.T) {
	for what, c := range map[string]struct {
		setting func(*Config)
		files   string
	}{
		"default":   {func(*Config) {}, "p10=new p2=new"},
		"tree":      {func(c *Config) { c.Tree = true }, "p10=new p2=new"},
		"replace":   {withReplace, "p10=new p2=new"},
		"by-sender": {func(c *Config) { c.BySender = true }, "_unknown/p10=new _unknown/p2=new"},
		"suffix":    {func(c *Config) { c.OnConflict = ConflictSuffix }, "p1=old p10=old p10~2=new p2=old p2~2=new"},
		"numbered": {
			func(c *Config) { c.Numbered = true },
			"000000000001.p1=old 000000000002.p2=old 000000000003.p10=old 000000000004.p2=new 000000000005.p10=new",
		},
	} {
		t.Run(what, func(t *testing.T) {
			dir := t.TempDir()
			in := mustInbox(t, dir, c.setting)
			old := newTestRun("a.pdf", 1, "old", "p1", "p2", "p10")
			old.mustSend(t, in, 0, 1)
			wantTree(t, dir, "")
			old.mustSend(t, in, 2)
			mustClose(t, in)
			in = mustInbox(t, dir, c.setting)
			want(t, "a repeat", newTestRun("a.pdf", 1, "repeat", "p1", "p2").mustSend(t, in).Duplicate, true)
			receipt := newTestRun("a.pdf", 2, "new", "p2", "p10").mustSend(t, in)
			wantTree(t, dir, c.files)
			want(t, "the file of the receipt", entriesOf(t, dir)[receipt.PublishedAs]+strings.TrimLeft(receipt.Name, "p"), "new10")
		})
	}
}

func TestOnlyIdenticalResultsOfModeAllAreRepeats(t *testing.T) {
	for _, newRun := range []func(string, uint64, string, ...string) testRun{newTestRun, movedRun} {
		dir := t.TempDir()
		in := mustInbox(t, dir, withSubdirectories)
		for _, text := range []string{"same", "same", "other", "other"} {
			newRun("a.json", 1, text, "a.txt").with(inModeAll).mustSend(t, in)
			several := newRun("b.json", 2, text, "b/1", "b/2").with(inModeAll)
			several.mustSend(t, in)
			several.mustSend(t, in) // the receipts were lost
		}
		wantTree(t, dir, "a.txt=same a~2.txt=other b/1=same b/2=same b~2/1=other b~2/2=other")
		want(t, "stage", relayEntries(t, dir, stageDir), []string{})

		newRun("a.json", 1, "new", "a.txt").with(inModeAll).with(resent).mustSend(t, in)
		newRun("b.json", 2, "new", "b/1").with(inModeAll).with(resent).mustSend(t, in)
		wantTree(t, dir, "a.txt=new b/1=new")
	}
}

func TestResultsOfMovedFilesAreMessages(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withSubdirectories)
	for i, text := range []string{"A", "A", "C"} {
		seq := uint64(10 * (i + 1))
		movedRun("scan.pdf", seq, text, "scan.txt").mustSend(t, in)
		movedRun("d/talk.mov", seq+1, text, "d/talk-0.ts", "d/talk.m3u8").mustSend(t, in)
	}
	wantTree(t, dir, "d/talk-0.ts=A d/talk.m3u8=A d/talk~2/talk-0.ts=A d/talk~2/talk.m3u8=A d/talk~3/talk-0.ts=C d/talk~3/talk.m3u8=C "+
		"scan.txt=A scan~2.txt=A scan~3.txt=C")

	movedRun("scan.pdf", 20, "B", "scan.txt").with(resent).mustSend(t, in)
	movedRun("d/talk.mov", 21, "B", "d/talk-1.ts", "d/talk.m3u8").with(resent).mustSend(t, in)
	wantTree(t, dir, "d/talk-0.ts=A d/talk.m3u8=A d/talk~2/talk-1.ts=B d/talk~2/talk.m3u8=B d/talk~3/talk-0.ts=C d/talk~3/talk.m3u8=C "+
		"scan.txt=A scan~2.txt=B scan~3.txt=C")
}

func TestReplaceLetsAMessageOverwriteAnother(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withReplace)
	for i, text := range []string{"A", "B"} {
		movedRun("state", uint64(10+i), text, "state").mustSend(t, in)
		movedRun("pair", uint64(20+i), text, "1", "2").mustSend(t, in)
	}
	movedRun("state", 10, "repeat", "state").mustSend(t, in)
	movedRun("pair", 19, "late", "1", "2").mustSend(t, in)
	wantTree(t, dir, "1=B 2=B state=B")

	movedRun("triple", 18, "late", "1", "2", "3").mustSend(t, in)
	wantTree(t, dir, "1=B 2=B 3=late state=B")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

func TestResultsOfAReleasedWorkerDoNotWaitForEachOther(t *testing.T) {
	released := func(r *spool.Run) {
		r.MayBeSplit = true
		r.Spread = spool.SpreadUnknown
		r.IsRetained = false
	}
	for _, newRun := range []func(string, uint64, string, ...string) testRun{newTestRun, movedRun} {
		dir := t.TempDir()
		in := mustInbox(t, dir)
		for range 2 {
			newRun("a.pdf", 1, "A", "1", "2", "3").with(released).mustSend(t, in, 0, 2) // another inbox has got the second result
		}
		wantTree(t, dir, "1=A 3=A")

		dir = t.TempDir()
		in = mustInbox(t, dir, withResults)
		newRun("a.pdf", 1, "lost", "1", "2").with(released).mustSend(t, in, 0)
		wantTree(t, dir, "")
		newRun("a.pdf", 1, "A", "1", "2").with(released).mustSend(t, in)
		want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	}
}

func TestOnlyTheSendersVersionsTakeNamesFromAnotherPool(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	movedRun("order", 1, "billed", "order").mustSend(t, in)
	movedRun("order", 1, "packed", "order").with(inPreviews).with(retried).mustSend(t, in)
	movedRun("scan", 2, "text", "scan").with(retried).mustSend(t, in)
	movedRun("scan", 2, "image", "scan").with(inPreviews).mustSend(t, in)
	newTestRun("a.mov", 1, "film", "log").mustSend(t, in)
	newTestRun("a.mov", 1, "preview", "log").with(inPreviews).with(retried).wantRejected(t, in, spool.ErrResultName, "in the pool videos")
	wantTree(t, dir, "log=film order=billed order~2=packed scan=text scan~2=image")

	addedInFront := movedRun("order", 1, "").with(resent).with(func(r *spool.Run) { r.Pool = "check" }).run
	runOfJob(addedInFront.Onward("order", spool.ID{}), "checked", "order").mustSend(t, in)
	addedBehind := newTestRun("a.mov", 1, "").with(retried).run
	runOfJob(addedBehind.Onward("a.mp4", spool.ID{}), "two stages", "log").mustSend(t, in)
	wantTree(t, dir, "log=two stages order=checked order~2=packed scan=text scan~2=image")
}

func TestRemovalOfAnOldResultIsNotTheWorkOfAConsumer(t *testing.T) {
	in := mustInbox(t, t.TempDir())
	newTestRun("a.mov", 1, "1", "a.avi").mustSend(t, in)
	countFiles(in)
	newTestRun("a.mov", 2, "2", "a.mp4").mustSend(t, in)
	countFiles(in)
	want(t, "a consumer is behind", in.Stats().Behind(time.Now().Add(2*ReaderTime)), false)
}

func TestAnonymousRunIsPublishedWhole(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	for _, text := range []string{"A", "B"} {
		r := movedRun("a.pdf", 1, text, "a/1", "a/2").with(func(r *spool.Run) { r.IsAnonymous = true })
		r.mustSend(t, in, 0)
		want(t, "files before the last result", len(entriesOf(t, dir))%2, 0)
		r.mustSend(t, in, 1)
	}
	wantTree(t, dir, "a/1=A a/2=A a~2/1=B a~2/2=B")
}

func TestChangedResultIsOverwrittenOnlyWithReplace(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	old := newTestRun("a.wav", 1, "old", "a.txt")
	old.mustSend(t, in)
	movedRun("b.wav", 1, "old", "b.txt").mustSend(t, in)
	for _, name := range []string{"a.txt", "b.txt"} {
		mustWrite(t, filepath.Join(dir, name), "fix")
		wantErr(t, "keep the time", os.Chtimes(filepath.Join(dir, name), time.Time{}, old.arrival(0).MTime), nil)
	}
	corrected := newTestRun("a.wav", 2, "new", "a.txt")
	corrected.wantRejected(t, in, spool.ErrResultName, "was changed")
	movedRun("b.wav", 1, "new", "b.txt").with(resent).mustSend(t, in)
	mustClose(t, in)
	wantTree(t, dir, "a.txt=fix b.txt=fix b~2.txt=new")
	corrected.mustSend(t, mustInbox(t, dir, withReplace))
	wantTree(t, dir, "a.txt=new b.txt=fix b~2.txt=new")
}

func TestResultIsRecognizedByItsContent(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	newTestRun("a.mov", 1, "old", "a.jpg", "a.mp4").mustSend(t, in)
	for _, name := range []string{"a.jpg", "a.mp4"} { // as after tar: another inode and time, and no tag
		wantErr(t, "remove", os.Remove(filepath.Join(dir, name)), nil)
		mustWrite(t, filepath.Join(dir, name), "old")
	}
	newTestRun("a.mov", 2, "new", "a.mp4").mustSend(t, in)
	wantTree(t, dir, "a.mp4=new")
}

func TestFormerResultsAreAdoptedOnProof(t *testing.T) {
	dir := t.TempDir()
	calls := 0
	withHistory := func(c *Config) {
		c.FormerResults = func(visit func(FormerResult) error) (err error) {
			calls++
			for _, name := range []string{"a", "edited", "other", "taken"} {
				input := spool.Input{Sender: "nas", Path: name + ".mov"}
				err = errors.Join(err, visit(FormerResult{Path: name + ".mp4", Size: 3, Digest: sha256.Sum256([]byte("old")), Input: input}))
			}
			return err
		}
	}
	for name, text := range map[string]string{"a": "old", "edited": "fix", "other": "old", "unknown": "old"} {
		mustWrite(t, filepath.Join(dir, name+".mp4"), text)
	}
	in := mustInbox(t, dir, withHistory)
	newTestRun("first.mov", 1, "new", "first.mp4").mustSend(t, in)
	mustClose(t, in)
	in = mustInbox(t, dir, withHistory)
	newTestRun("a.mov", 1, "new", "a.mp4").mustSend(t, in)
	newTestRun("edited.mov", 1, "new", "edited.mp4").wantRejected(t, in, spool.ErrResultName, "was changed")
	newTestRun("other.nfo", 1, "new", "other.mp4").wantRejected(t, in, spool.ErrResultName, `"other.mov"`)
	newTestRun("unknown.mov", 1, "new", "unknown.mp4").wantRejected(t, in, spool.ErrResultName, "the option replace")
	wantTree(t, dir, "a.mp4=new edited.mp4=fix first.mp4=new other.mp4=old unknown.mp4=old")
	want(t, "searches of the history", calls, 1)
}

func TestNewerVersionTakesNamesOnAnyWayButRemovesOnlyOnItsOwn(t *testing.T) {
	for _, newRun := range []func(string, uint64, string, ...string) testRun{newTestRun, movedRun} {
		dir := t.TempDir()
		in := mustInbox(t, dir)
		newRun("a.mov", 1, "film", "a.mp4", "a.srt").mustSend(t, in)
		newRun("a.mov", 1, "preview", "a.jpg").with(inPreviews).mustSend(t, in)
		newRun("a.mov", 1, "preview 2", "a.png").with(inPreviews).with(resent).mustSend(t, in)
		wantTree(t, dir, "a.mp4=film a.png=preview 2 a.srt=film")

		first := newRun("a.mov", 1, "").with(resent).with(resent).run
		runOfJob(first.Onward("a.mp4", spool.ID{}), "two stages", "a.mp4").mustSend(t, in)
		late := newRun("a.mov", 1, "late", "a.mp4", "z").with(resent).mustSend(t, in)
		want(t, "superseded", late.Superseded, true)
		want(t, "the result", entriesOf(t, dir)["a.mp4"], "two stages")
		want(t, "the other pool's result", entriesOf(t, dir)["a.png"], "preview 2")
	}
}

func TestRetryIsANewRunThroughTheChain(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	job := spool.Arrival{Name: "a.mov", Position: spool.Position{Run: 1, Seq: 2}, Confirmed: &spool.Tally{}}
	for retry, pieces := range [][]string{{"0", "1", "2"}, {"0", "1"}} {
		job.Retry = uint64(10 * retry)
		split := runOfJob(spool.NewOrigin(job, memberOwner, spool.ID{}), "").run
		for _, piece := range pieces {
			runOfJob(split.Onward(piece, spool.ID{}), fmt.Sprint("run ", retry), piece+".ts").mustSend(t, in)
		}
	}
	wantTree(t, dir, "0.ts=run 1 1.ts=run 1")
}

func TestDeletedOriginalGivesUpItsNames(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	follows := func(r *spool.Run) { r.Deleted = spool.PathSums("").With("film.avi") }
	newTestRun("film.avi", 1, "avi", "film.jpg", "film.mp4").mustSend(t, in)
	newTestRun("film.mkv", 5, "mkv", "film.mp4").wantRejected(t, in, spool.ErrResultName, `"film.avi"`)
	stranger := newTestRun("film.mkv", 5, "mkv", "film.mp4").with(follows).with(func(r *spool.Run) { r.First.Sender = "shop" })
	stranger.wantRejected(t, in, spool.ErrResultName, `"film.avi"`)

	newTestRun("film.mkv", 5, "mkv", "film.mp4").with(follows).mustSend(t, in)
	want(t, "the late job is superseded", newTestRun("film.avi", 3, "late", "film.jpg", "film.mp4").mustSend(t, in).Superseded, true)
	newTestRun("film.avi", 7, "restored", "film.mp4").wantRejected(t, in, spool.ErrResultName, `"film.mkv"`)
	wantTree(t, dir, "film.mp4=mkv")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

func TestOnlyASuccessorRemovesTheOtherResultsOfADeletedOriginal(t *testing.T) {
	follows := func(r *spool.Run) { r.Deleted = r.Deleted.With("m.txt") }
	for what, c := range map[string]struct {
		next  testRun
		files string
	}{
		"successor":      {newTestRun("m.md", 5, "new", "m.1"), "m.1=new m.3=edited m.jpg=old"},
		"no shared name": {newTestRun("m.md", 5, "new", "m.9"), "m.1=old m.2=old m.3=edited m.9=new m.jpg=old"},
		"another stem":   {newTestRun("n.txt", 5, "new", "m.1"), "m.1=new m.2=old m.3=edited m.jpg=old"},
		"another pool":   {newTestRun("m.md", 5, "new", "m.1").with(inPreviews), "m.1=new m.2=old m.3=edited m.jpg=old"},
	} {
		t.Run(what, func(t *testing.T) {
			dir := t.TempDir()
			in := mustInbox(t, dir)
			newTestRun("m.txt", 1, "old", "m.1", "m.2", "m.3").mustSend(t, in)
			newTestRun("m.txt", 1, "old", "m.jpg").with(inPreviews).mustSend(t, in)
			wantErr(t, "edit", os.WriteFile(filepath.Join(dir, "m.3"), []byte("edited"), 0o644), nil)
			c.next.with(follows).mustSend(t, in)
			wantTree(t, dir, c.files)
		})
	}
}

func TestRetryOfADeletedOriginalGivesWayToItsSuccessor(t *testing.T) {
	deleted := func() testRun { return newTestRun("film.avi", 1, "avi", "film.mp4").with(retried) }
	successor := func() testRun {
		return newTestRun("film.mkv", 5, "mkv", "film.mp4").with(func(r *spool.Run) { r.Deleted = r.Deleted.With("film.avi") })
	}
	for _, runs := range [][]testRun{{deleted(), successor()}, {successor(), deleted()}} {
		dir := t.TempDir()
		in := mustInbox(t, dir)
		for _, run := range runs {
			run.mustSend(t, in)
		}
		wantTree(t, dir, "film.mp4=mkv")
	}
}

func TestLateRunOfADeletedOriginalEndsItsIncompleteRuns(t *testing.T) {
	for _, names := range [][]string{{"film.mp4"}, {"film.jpg", "film.mp4"}} {
		dir := t.TempDir()
		in := mustInbox(t, dir)
		newTestRun("film.avi", 1, "killed", "film.jpg", "film.mp4").mustSend(t, in, 0)
		newTestRun("film.mkv", 5, "mkv", "film.mp4").with(func(r *spool.Run) { r.Deleted = r.Deleted.With("film.avi") }).mustSend(t, in)
		newTestRun("film.avi", 2, "late", names...).mustSend(t, in)
		wantTree(t, dir, "film.mp4=mkv")
		want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	}
}

func TestSuccessorEndsTheIncompleteRunsOfADeletedOriginal(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	newTestRun("film.avi", 1, "first", "film.mp4").mustSend(t, in)
	newTestRun("film.avi", 2, "killed", "film.jpg", "film.mp4").mustSend(t, in, 0)
	newTestRun("film.mkv", 5, "mkv", "film.mp4").with(func(r *spool.Run) { r.Deleted = r.Deleted.With("film.avi") }).mustSend(t, in)
	wantTree(t, dir, "film.mp4=mkv")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

func TestSenderThatHasLostItsOutboxKeepsItsNames(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir)
	from := func(outbox byte, source string) testRun {
		job := spool.Arrival{Name: "a.mov", From: "nas", Source: source, Position: spool.Position{Run: uint64(outbox), Seq: 1}}
		return runOfJob(spool.NewOrigin(job, memberOwner, spool.ID{Spool: spool.SpoolID{outbox}}), fmt.Sprint(outbox), "a.mp4")
	}
	from(1, "films").mustSend(t, in)
	from(2, "films").mustSend(t, in)
	from(3, "talks").wantRejected(t, in, spool.ErrResultName, "another directory")
	wantTree(t, dir, "a.mp4=2")
}

func TestOwnOldResultIsNoObstacle(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withSubdirectories)
	newTestRun("c.tar", 1, "1", "c/notes").mustSend(t, in)
	newTestRun("c.tar", 2, "2", "c/notes/deep/1", "c/notes/2").mustSend(t, in)
	wantTree(t, dir, "c/notes/2=2 c/notes/deep/1=2")

	mine := filepath.Join(dir, "c", "notes", "mine")
	mustWrite(t, mine, "user")
	newTestRun("c.tar", 3, "3", "c/notes").wantRejected(t, in, spool.ErrResultName, "a directory")
	wantTree(t, dir, "c/notes/2=2 c/notes/deep/1=2 c/notes/mine=user")
	wantErr(t, "remove", os.Remove(mine), nil)
	newTestRun("c.tar", 3, "3", "c/notes").mustSend(t, in)
	wantTree(t, dir, "c/notes=3")
	want(t, "records of the input, the job and its result", countRecords(t, in), 4)
}

func TestRejectedRunTakesNoSpaceIfItsInputIsRetained(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, func(c *Config) { c.MaxFileBytes = 100 })
	mustWrite(t, filepath.Join(dir, "a.m3u8"), "mine")
	r := newTestRun("a.mov", 1, "A", "0.ts", "1.ts", "a.m3u8")
	r.wantRejected(t, in, spool.ErrResultName, "a.m3u8")
	_, err := r.send(in, 2)
	wantErr(t, "after a lost response", err, spool.ErrRunLost)

	r = newTestRun("b.mov", 1, "B", "small", "large", "last")
	r.mustSend(t, in, 0)
	large := r.arrival(1)
	large.Size = 101
	_, err = in.Begin(large)
	wantErr(t, "the large result", err, spool.ErrTooLarge)
	_, err = r.send(in, 2)
	wantErr(t, "the last result", err, spool.ErrRunLost)
	want(t, fmt.Sprintf("%q has the cause", err), strings.Contains(fmt.Sprint(err), "the limit is 100"), true)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	in.checkDisk()
	want(t, "status", in.Stats().Incomplete, IncompleteRuns{})
}

// mustMaintain lets the inbox examine its runs.
func mustMaintain(t *testing.T, in *Inbox) {
	t.Helper()
	wantErr(t, "maintain", in.publisher.runBetweenGroups(func() error { return in.runs.maintain(false) }), nil)
}

func TestOnlyCopyIsKeptAndReported(t *testing.T) {
	for cause, strand := range map[string]func(*Inbox, testRun, func(time.Duration)){
		"rejected": func(in *Inbox, r testRun, _ func(time.Duration)) { r.wantRejected(t, in, spool.ErrResultName, "") },
		"a week":   func(_ *Inbox, _ testRun, advance func(time.Duration)) { advance(runAge + time.Minute) },
		"the space": func(in *Inbox, _ testRun, advance func(time.Duration)) {
			advance(runIdleTime)
			want(t, "evicted", in.runs.evict(), false)
		},
	} {
		dir := t.TempDir()
		clock, advance := withClock()
		in := mustInbox(t, dir, clock)
		mustWrite(t, filepath.Join(dir, "2"), "mine")
		r := newTestRun("a.mov", 1, "A", "1", "2").with(unretained)
		r.mustSend(t, in, 0)
		mustMaintain(t, in)
		want(t, "at first", in.Stats().Incomplete.Stranded, StrandedRun{})
		strand(in, r, advance)
		mustMaintain(t, in)
		stranded := in.Stats().Incomplete.Stranded
		held, _ := filepath.Glob(stranded.Files)
		if !strings.Contains(stranded.Cause, cause) || len(held) != 1 {
			t.Fatalf("%s: the status is %+v, and its pattern matches %v", cause, stranded, held)
		}
		wantErr(t, "the remedy", os.Remove(held[0]), nil)
		mustMaintain(t, in)
		want(t, "after the remedy", in.Stats().Incomplete, IncompleteRuns{})
	}
}

func TestPublicationInProgressIsNoAlarm(t *testing.T) {
	var in *Inbox
	var during []IncompleteRuns
	in = mustInbox(t, t.TempDir(), func(c *Config) {
		c.seams.commit = func(write func() error) error {
			err := write()
			if in != nil {
				_, _ = in.runs.refresh()
				during = append(during, in.Stats().Incomplete)
			}
			return err
		}
	})
	newTestRun("a.mov", 1, "A", "a.mp4").mustSend(t, in)
	want(t, "the status after R3 and R5", during, []IncompleteRuns{{}, {}})
}

func TestNewerResultArrivesAgainIfAConsumerMayHaveRemovedItUnread(t *testing.T) {
	dir := t.TempDir()
	if lacksTags(dir) || onWindows {
		t.Skip("the file system has no extended attributes")
	}
	in := mustInbox(t, dir)
	newTestRun("a.mov", 1, "1", "a.jpg", "a.mp4").mustSend(t, in)
	newTestRun("a.mov", 2, "2", "a.jpg", "a.mp4").mustSend(t, in)
	newTestRun("a.mov", 3, "3", "a.mp4").mustSend(t, in)
	wantErr(t, "remove", os.Remove(filepath.Join(dir, "a.mp4")), nil)
	in.replacements.repeatAll(in.replacements.findRemoved())
	wantTree(t, dir, "a.mp4=3")
	newTestRun("a.mov", 4, "4", "a.mp4").mustSend(t, in)
	wantTree(t, dir, "a.mp4=4")
}
