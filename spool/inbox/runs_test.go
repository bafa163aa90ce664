package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func withResults(c *Config) { c.Results = true }

// testRun is one run of a job, as its worker sends it. Each result's content names the run.
type testRun struct {
	run   spool.Run
	text  string
	names []string // the last is the run's last result
	seq   uint64   // of the first result
}

var testRunSeq atomic.Uint64

// newTestRun returns a new run of a version of a copied file.
func newTestRun(input string, version uint64, text string, names ...string) testRun {
	job := spool.Arrival{Name: input, From: "nas", Position: spool.Position{Run: 1, Seq: version}, Confirmed: &spool.Tally{}}
	return runOfJob(spool.NewOrigin(job, memberOwner, spool.ID{}), text, names...)
}

func runOfJob(origin spool.Origin, text string, names ...string) testRun {
	seq := testRunSeq.Add(10_000)
	run := spool.Run{Origin: origin, Pool: "videos", ID: fmt.Sprintf("%016x", seq), Results: len(names), IsRetained: true}
	return testRun{run: run, text: text, names: names, seq: seq}
}

func (r testRun) arrival(i int) spool.Arrival {
	a := arrival(testID(r.seq+uint64(i)), r.names[i], r.text)
	run := r.run
	run.IsLast = i == len(r.names)-1
	run.Name = spool.SumOfName(r.names[i])
	a.Run = &run
	a.MTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	return a
}

func (r testRun) send(in *Inbox, i int) (spool.Receipt, error) {
	receipt, err := put(in, r.arrival(i), r.text)
	if d, ok := errors.AsType[*spool.DeliveredError](err); ok {
		return d.Receipt, nil
	}
	return receipt, err
}

// mustSend sends the results with the given indexes, or all results, and returns the last receipt.
func (r testRun) mustSend(t testing.TB, in *Inbox, indexes ...int) (receipt spool.Receipt) {
	t.Helper()
	for i := range r.names {
		if len(indexes) > 0 && !slices.Contains(indexes, i) {
			continue
		}
		var err error
		if receipt, err = r.send(in, i); err != nil {
			t.Fatalf("%s of %s: %v", r.names[i], r.text, err)
		}
	}
	return receipt
}

// sendTogether publishes arrivals in one batch.
func sendTogether(in *Inbox, texts []string, arrivals []spool.Arrival) []spool.Result {
	results := make([]spool.Result, len(arrivals))
	var stagings []spool.Staging
	var indexes []int
	for i, a := range arrivals {
		s, err := in.Begin(a)
		if err == nil {
			_, _ = s.Write([]byte(texts[i])) // PublishAll returns the error
			stagings = append(stagings, s)
			indexes = append(indexes, i)
		}
		results[i].Err = err
	}
	for i, result := range in.PublishAll(stagings) {
		results[indexes[i]] = result
	}
	return results
}

// entriesOf returns the content of each file below an inbox, and "" for each empty directory.
func entriesOf(t testing.TB, dir string) map[string]string {
	t.Helper()
	entries := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if name == relayDir {
			return fs.SkipDir
		}
		delete(entries, filepath.ToSlash(filepath.Dir(name))+"/")
		if e.IsDir() {
			entries[name+"/"] = ""
			return nil
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		entries[name] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return entries
}

func wantTree(t testing.TB, dir, wanted string) {
	t.Helper()
	entries := entriesOf(t, dir)
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		lines = append(lines, name+"="+entries[name])
	}
	want(t, "entries", strings.Join(lines, " "), wanted)
}

func countRecords(t testing.TB, in *Inbox) (n int) {
	t.Helper()
	for _, bucket := range [][]byte{bucketRuns, bucketHeld, bucketLanes, bucketInputs, bucketOutputs, bucketResults} {
		err := in.ledger.Load().eachChunk(bucket, "", func(chunk []rawRecord) error { n += len(chunk); return nil })
		wantErr(t, "records", err, nil)
	}
	return n
}

// withClock returns a setting for the inbox's clock, and a function that advances that clock.
func withClock() (setting func(*Config), advance func(time.Duration)) {
	var ahead atomic.Int64
	setting = func(c *Config) { c.seams.now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) } }
	return setting, func(d time.Duration) { ahead.Add(int64(d)) }
}

func TestRunAppearsOnlyWhenItIsComplete(t *testing.T) {
	dir := t.TempDir()
	var published []string
	record := func(c *Config) {
		c.Published = func(all []Publication) {
			for _, p := range all {
				published = append(published, p.PublishedAs+" of "+p.Run.First.Path)
			}
		}
	}
	in := mustInbox(t, dir, withResults, record)
	r := newTestRun("a.mov", 1, "A", "a/0.ts", "a/1.ts", "a.m3u8")
	r.mustSend(t, in, 0, 0)
	r.mustSend(t, in, 0) // a lost receipt must not count twice
	_, err := r.send(in, 2)
	wantErr(t, "the last result", err, spool.ErrRunIncomplete)
	mustClose(t, in)
	in = mustInbox(t, dir, withResults, record)
	r.mustSend(t, in, 1)
	wantTree(t, dir, "")
	in.checkDisk()
	want(t, "held results", in.Stats().Incomplete.Results, 2)

	r.mustSend(t, in, 2)
	wantTree(t, dir, "a.m3u8=A a/0.ts=A a/1.ts=A")
	want(t, "publications", published, "[a.m3u8 of a.mov a/0.ts of a.mov a/1.ts of a.mov]")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	in.checkDisk()
	want(t, "incomplete runs", in.Stats().Incomplete, IncompleteRuns{})
}

func TestLastResultThatOvertakesAnUploadIsRejected(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	r := newTestRun("a.mov", 1, "A", "0.ts", "a.m3u8")
	slow, err := in.Begin(r.arrival(0))
	wantErr(t, "begin", err, nil)
	_, err = r.send(in, 1)
	wantErr(t, "the last result", err, spool.ErrRunIncomplete)
	wantErr(t, "drop", slow.Drop(), nil)
	wantTree(t, dir, "")
}

func TestRunOfAnotherWorkerReplacesAnIncompleteRun(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	killed := newTestRun("a.mov", 1, "killed", "1", "2", "3")
	killed.mustSend(t, in, 0)
	newTestRun("a.mov", 1, "whole", "1", "2", "3").mustSend(t, in)
	mustClose(t, in)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})

	in = mustInbox(t, dir, withResults)
	want(t, "duplicate", killed.mustSend(t, in, 1, 2).Duplicate, true)
	wantTree(t, dir, "1=whole 2=whole 3=whole")
}

func TestRepeatIsDroppedAfterTheConsumerHasTakenTheResults(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	newTestRun("a.mov", 1, "first", "a.mp4").mustSend(t, in)
	wantErr(t, "remove", os.Remove(filepath.Join(dir, "a.mp4")), nil)
	want(t, "duplicate", newTestRun("a.mov", 1, "second", "a.mp4").mustSend(t, in).Duplicate, true)

	withoutDigest := newTestRun("a.mov", 1, "third", "a.mp4").arrival(0)
	withoutDigest.Digest = nil
	receipt, err := put(in, withoutDigest, "third")
	want(t, "a large repeat", fmt.Sprint(receipt.Duplicate, err), "true <nil>")
	wantTree(t, dir, "")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

func TestNewerVersionReplacesAllUnchangedResults(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	old := newTestRun("a.mov", 2, "old", "edited", "gone/deep/1", "kept", "same")
	old.mustSend(t, in)
	edited := filepath.Join(dir, "edited")
	mustWrite(t, edited, "new")
	wantErr(t, "keep the time", os.Chtimes(edited, time.Time{}, old.arrival(0).MTime), nil)

	newTestRun("a.mov", 3, "corrected", "added", "same").mustSend(t, in)
	wantTree(t, dir, "added=corrected edited=new same=corrected")
	want(t, "records of the input, the job and two results", countRecords(t, in), 6)

	receipt := newTestRun("a.mov", 1, "oldest", "same", "other").mustSend(t, in)
	want(t, "superseded and harmless", receipt.Superseded && receipt.Harmless, true)
	wantTree(t, dir, "added=corrected edited=new same=corrected")
}

func TestResultNeverTakesTheNameOfAnotherFile(t *testing.T) {
	sameName := func(seq uint64) spool.Origin {
		return spool.NewOrigin(spool.Arrival{Name: "scan.pdf", Position: spool.Position{Run: 1, Seq: seq}}, memberOwner, spool.ID{Seq: seq})
	}
	otherPool := newTestRun("film.mkv", 1, "new", "early", "film.mp4")
	otherPool.run.Pool = "previews"
	for what, c := range map[string]struct {
		first, second testRun
		names         string
	}{
		"another path": {newTestRun("film.nfo", 1, "old", "film.mp4"), newTestRun("film.mkv", 2, "new", "film.mp4", "z"), `"film.nfo"`},
		"another pool": {newTestRun("film.mkv", 1, "old", "film.mp4"), otherPool, `"film.mkv" in the pool videos`},
		"an outbox":    {runOfJob(sameName(1), "old", "film.mp4"), runOfJob(sameName(2), "new", "film.mp4"), `another file that was sent as "scan.pdf"`},
	} {
		t.Run(what, func(t *testing.T) {
			dir := t.TempDir()
			in := mustInbox(t, dir, withResults, func(c *Config) { c.OnConflict = ConflictReplace })
			c.first.mustSend(t, in)
			c.second.run.IsRetained = false // the inbox then keeps the other results
			last := len(c.second.names) - 1
			for i := range last {
				c.second.mustSend(t, in, i)
			}
			_, err := c.second.send(in, last)
			wantErr(t, "the last result", err, spool.ErrResultName)
			for _, part := range []string{`"film.mp4" of "` + c.second.run.First.Path + `"`, c.names, "retry the job"} {
				want(t, fmt.Sprintf("%q has %s", err, part), strings.Contains(fmt.Sprint(err), part), true)
			}
			wantTree(t, dir, "film.mp4=old")

			wantErr(t, "remove", os.Remove(filepath.Join(dir, "film.mp4")), nil)
			c.second.mustSend(t, in, last)
			want(t, "results after the remedy", len(entriesOf(t, dir)), len(c.second.names))
		})
	}
}

func TestOnlyReplaceOverwritesAFileThatIsNoResult(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	newTestRun("a.mov", 1, "old", "a.mp4").mustSend(t, in)
	wantErr(t, "remove", os.Remove(filepath.Join(dir, "a.mp4")), nil)
	mustWrite(t, filepath.Join(dir, "a.mp4"), "an original")
	r := newTestRun("a.mov", 2, "new", "a.mp4")
	_, err := r.send(in, 0)
	wantErr(t, "result", err, spool.ErrResultName)
	wantTree(t, dir, "a.mp4=an original")
	mustClose(t, in)

	r.mustSend(t, mustInbox(t, dir, withResults, func(c *Config) { c.OnConflict = ConflictReplace }))
	wantTree(t, dir, "a.mp4=new")
}

func TestResultsOfOneBatchDoNotOverwriteEachOther(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	results := sendTogether(in, []string{"new", "old", "other", "plain"}, []spool.Arrival{
		newTestRun("a.mov", 2, "new", "a.mp4").arrival(0),
		newTestRun("a.mov", 1, "old", "old.mp4").arrival(0),
		newTestRun("a.nfo", 3, "other", "a.mp4").arrival(0),
		arrival(testID(1), "a.mp4", "plain"),
	})
	want(t, "superseded", results[1].Receipt.Superseded, true)
	wantErr(t, "another input", results[2].Err, spool.ErrResultName)
	wantTree(t, dir, "a.mp4=new a~2.mp4=plain")
}

func TestOrderedBatchEndsAtARejectedRun(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	mustWrite(t, filepath.Join(dir, "taken"), "mine")
	r := newTestRun("a", 1, "A", "1", "2")
	arrivals := []spool.Arrival{
		arrival(testID(1), "0", "A"), r.arrival(0), r.arrival(1), arrival(testID(2), "3", "A"),
		newTestRun("b", 1, "A", "taken").arrival(0), newTestRun("c", 1, "A", "4").arrival(0),
	}
	for i := range arrivals {
		arrivals[i].InOrder = true
	}
	results := sendTogether(in, slices.Repeat([]string{"A"}, len(arrivals)), arrivals)
	wantErr(t, "the result behind the rejected one", results[5].Err, spool.ErrBehind)
	wantTree(t, dir, "0=A 1=A 2=A 3=A taken=mine")
}

func TestSuffixFromTheWorkerIsRemoved(t *testing.T) {
	for what, setting := range map[string]func(*Config){"results": withResults, "replace": withReplace, "default": withSubdirectories} {
		dir := t.TempDir()
		a := newTestRun("a~1.mov", 1, "A", "a~1.mp4").arrival(0)
		a.Name = "a~1~2.mp4"
		_, err := put(mustInbox(t, dir, setting), a, "A")
		wantErr(t, what, err, nil)
		wantTree(t, dir, "a~1.mp4=A")
	}
}

func TestChainKeepsTheResultsOfOneVersion(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	part := func(version uint64, text, name string, results ...string) testRun {
		return runOfJob(newTestRun("a.mov", version, "", "").run.Onward(name, spool.ID{}), text, results...)
	}
	part(1, "old", "1.wav", "1.txt").mustSend(t, in)
	part(1, "old", "2.wav", "2.txt").mustSend(t, in)
	wantTree(t, dir, "1.txt=old 2.txt=old")
	_, err := part(1, "old", "3.wav", "2.txt").send(in, 0)
	wantErr(t, "another part", err, spool.ErrResultName)

	part(2, "new", "1.wav", "1.txt").mustSend(t, in)
	part(1, "old", "4.wav", "4.txt").mustSend(t, in)
	wantTree(t, dir, "1.txt=new")
	want(t, "records of the input, the job and its result", countRecords(t, in), 4)
}

func TestIncompleteRunExpiresAndItsJobFails(t *testing.T) {
	dir := t.TempDir()
	clock, advance := withClock()
	in := mustInbox(t, dir, withResults, clock)
	r := newTestRun("a.mov", 1, "A", "1", "2", "3")
	r.mustSend(t, in, 0)
	advance(runAge + time.Minute)
	in.checkDisk()
	mustPut(t, in, testID(1), "x", "makes the publisher work")
	mustPut(t, in, testID(2), "y", "and finish")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	want(t, "records", countRecords(t, in), 0)

	offerFor := func(d time.Duration) (err error) {
		for range d / maxOfferGap {
			_, err = r.send(in, 2)
			advance(maxOfferGap)
		}
		return err
	}
	wantErr(t, "at first", offerFor(runPatience), spool.ErrRunIncomplete)
	r.mustSend(t, in, 1)
	wantErr(t, "after another upload", offerFor(maxOfferGap), spool.ErrRunIncomplete)
	advance(30 * time.Minute)
	wantErr(t, "after the worker's absence", offerFor(maxOfferGap), spool.ErrRunIncomplete)
	wantErr(t, "in the end", offerFor(runPatience), spool.ErrRunLost)
}

func TestRunWithALostResultIsNotPublished(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	r := newTestRun("a.mov", 1, "A", "1", "2", "3")
	r.mustSend(t, in, 0, 1)
	wantErr(t, "remove", os.Remove(filepath.Join(dir, relayDir, stageDir, runPlan{Run: r.run}.key().heldName("1"))), nil)
	_, err := r.send(in, 2)
	wantErr(t, "the last result", err, spool.ErrRunLost)
	wantTree(t, dir, "")
}

func TestMovedInboxKnowsItsResults(t *testing.T) {
	former, dir := t.TempDir(), t.TempDir()
	in := mustInbox(t, former, withResults)
	newTestRun("a.mov", 1, "A", "a.mp4").mustSend(t, in)
	newTestRun("b.mov", 1, "B", "1", "2").mustSend(t, in, 0)
	mustClose(t, in)
	in, err := OpenMoved(t.Context(), Config{Dir: dir, Results: true}, former)
	if err != nil {
		t.Fatal(err)
	}
	defer mustClose(t, in)
	want(t, "duplicate", newTestRun("a.mov", 1, "again", "a.mp4").mustSend(t, in).Duplicate, true)
	want(t, "former stage", relayEntries(t, former, stageDir), []string{})
}

func TestRecordsOfTakenResultsAreForgotten(t *testing.T) {
	dir := t.TempDir()
	clock, advance := withClock()
	in := mustInbox(t, dir, withResults, clock)
	const inputs, recordsPerInput = 10, 4
	newTestRun("stays", 2, "A", "stays").mustSend(t, in)
	for round := range 3 {
		for i := range inputs {
			newTestRun(fmt.Sprint(round, i), 1, "A", "taken").mustSend(t, in)
			wantErr(t, "remove", os.Remove(filepath.Join(dir, "taken")), nil)
		}
		advance(runAge + time.Minute)
	}
	if n := countRecords(t, in); n > inputs*recordsPerInput {
		t.Errorf("%d records remain of %d inputs", n, 3*inputs)
	}
	want(t, "superseded", newTestRun("stays", 1, "older", "stays").mustSend(t, in).Superseded, true)
}

func TestRunOfSeveralChunks(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, withResults)
	for version, n := range []int{chunkRecords + 2, 3} {
		var names []string
		for i := range n {
			names = append(names, fmt.Sprintf("pages/%d", i))
		}
		r := newTestRun("a.pdf", uint64(version+1), "A", names...)
		for chunk := range slices.Chunk(names, 256) {
			var arrivals []spool.Arrival
			for _, name := range chunk {
				arrivals = append(arrivals, r.arrival(slices.Index(names, name)))
			}
			for _, result := range sendTogether(in, slices.Repeat([]string{"A"}, len(chunk)), arrivals) {
				wantErr(t, "result", result.Err, nil)
			}
		}
		want(t, "results", len(entriesOf(t, dir)), n)
		want(t, "records", countRecords(t, in), 2+2*n)
	}
}

func TestReplacePrefersTheNewerJobWhateverTheTimes(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, func(c *Config) { c.OnConflict = ConflictReplace })
	sendAt := func(r testRun, worker byte, mtime time.Time) spool.Receipt {
		a := r.arrival(0)
		a.Key = spool.ID{Spool: spool.SpoolID{worker}, Epoch: 1, Seq: r.seq}.String()
		a.MTime = mtime
		receipt, err := put(in, a, r.text)
		wantErr(t, r.text, err, nil)
		return receipt
	}
	sendAt(newTestRun("a.mov", 2, "final", "a.mp4"), 1, time.Now().Add(-2*time.Hour))
	receipt := sendAt(newTestRun("a.mov", 1, "draft", "a.mp4"), 2, time.Now().Add(-time.Hour))
	want(t, "superseded and harmless", receipt.Superseded && receipt.Harmless, true)
	wantTree(t, dir, "a.mp4=final")
	sendAt(newTestRun("a.mov", 3, "again", "a.mp4"), 2, time.Now().Add(-3*time.Hour))
	wantTree(t, dir, "a.mp4=again")
}
