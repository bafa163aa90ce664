package inbox

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestRunsFollowTheRuleForSpellings(t *testing.T) {
	for _, policy := range []Conflict{ConflictUpdate, ConflictReplace} {
		in := mustFoldingInbox(t, policy)
		newTestRun("guide.zip", 1, "1", "guide/Images/logo", "guide/Images/map", "guide/Text").mustSend(t, in)
		newTestRun("guide.zip", 2, "2", "guide/images/logo", "guide/images/map", "guide/text").mustSend(t, in)
		const published = "guide/images/logo=2 guide/images/map=2 guide/text=2"
		wantTree(t, in.cfg.Dir, published)
		newTestRun("Guide.tar", 3, "3", "Guide/index").wantRejected(t, in, spool.ErrResultName, "only in case")
		newTestRun("twins.zip", 4, "4", "A/1", "a/2").wantRejected(t, in, spool.ErrResultName, "only in case")
		wantTree(t, in.cfg.Dir, published)
	}
}

func TestMessageIsNotRemovedUnderItsOldSpelling(t *testing.T) {
	in := mustFoldingInbox(t, ConflictUpdate)
	movedRun("guide.zip", 1, "same", "Images/map").mustSend(t, in)
	mustRemove(t, in.cfg.Dir, "Images/map")
	movedRun("guide.zip", 1, "same", "images/map").with(resent).mustSend(t, in)
	wantTree(t, in.cfg.Dir, "Images/map=same")
}

func TestIdenticalFileIsAdoptedOnlyIfItIsAnOutput(t *testing.T) {
	dir := mustTagDir(t)
	in := mustInbox(t, dir)
	output := arrival(testID(1), "a.mp4", "same")
	output.IDSeed = spool.IDSeed(strings.Repeat("a", 32))
	_, err := put(in, output, "same")
	wantErr(t, "the output", err, nil)
	mustWrite(t, filepath.Join(dir, "b.mp4"), "same")
	newTestRun("a.mov", 1, "same", "a.mp4").mustSend(t, in)
	newTestRun("a.mov", 2, "new", "a.mp4").mustSend(t, in)
	newTestRun("b.mov", 1, "same", "b.mp4").wantRejected(t, in, spool.ErrResultName, "no recorded result")
	wantTree(t, dir, "a.mp4=new b.mp4=same")
}

// stageSpace is a directory whose disk has room for a number of bytes in stage/.
type stageSpace struct {
	disk.Dir
	room int64
}

func (d stageSpace) Unwrap() disk.Dir { return d.Dir }

func (d stageSpace) Space() (disk.Space, error) {
	space, err := d.Dir.Space()
	space.FreeBytes = d.room
	entries, _ := os.ReadDir(d.Path())
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			space.FreeBytes -= info.Size()
		}
	}
	return space, err
}

func TestFullInboxEvictsOnlyIdleRuns(t *testing.T) {
	dir := t.TempDir()
	clock, advance := withClock()
	in := mustInbox(t, dir, clock, func(c *Config) { c.ReserveBytes = -1 })
	in.dirs.stage = stageSpace{in.dirs.stage, 350}
	text := strings.Repeat("x", 100)
	abandoned, slow := newTestRun("a", 1, text, "a1", "a2", "a3"), newTestRun("b", 1, text, "b1", "b2", "b3")
	slow.mustSend(t, in, 0)
	upload, err := in.Begin(slow.arrival(1))
	wantErr(t, "begin", err, nil)
	abandoned.mustSend(t, in, 0)
	next := newTestRun("c", 1, text, "c1")
	_, err = next.send(in, 0)
	wantErr(t, "while no run is idle", err, spool.ErrFull)

	advance(runIdleTime)
	next.mustSend(t, in)
	_, err = abandoned.send(in, 1)
	wantErr(t, "a result of the evicted run", err, spool.ErrRunLost)
	wantErr(t, "drop", upload.Drop(), nil)
	slow.mustSend(t, in, 1, 2)
	want(t, "files", len(entriesOf(t, dir)), 4)
}

func TestInboxBelowItsReserveEvictsWithoutAnUpload(t *testing.T) {
	dir := t.TempDir()
	clock, advance := withClock()
	in := mustInbox(t, dir, clock, func(c *Config) { c.ReserveBytes = 100 })
	newTestRun("a", 1, strings.Repeat("x", 100), "a1", "a2").mustSend(t, in, 0)
	advance(runIdleTime)
	in.checkDisk()
	want(t, "held results on a disk with space", in.Stats().Incomplete.Results, 1)
	_ = in.publisher.runBetweenGroups(func() error {
		in.dirs.stage = stageSpace{in.dirs.stage, 150}
		return nil
	})
	in.checkDisk()
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

// watchedReads is a directory that reports each file that is opened for reading.
type watchedReads struct {
	disk.Dir
	opened func(name string)
}

func (d watchedReads) Unwrap() disk.Dir { return d.Dir }

func (d watchedReads) Open(name string) (disk.File, error) {
	d.opened(name)
	return d.Dir.Open(name)
}

func TestHashingOldResultsBlocksNoOtherRun(t *testing.T) {
	dir := disktest.MemDir(t)
	var in *Inbox
	var reads atomic.Int32
	opened := func(name string) {
		if strings.HasPrefix(name, "a.") {
			reads.Add(1)
			newTestRun("b.mov", uint64(reads.Load()), "other", "b.mp4").mustSend(t, in) // it would hang if the publisher were reading
		}
	}
	in = mustInbox(t, dir, withResults, func(c *Config) {
		c.OpenDir = func(path string) (disk.Dir, error) {
			d, err := disk.Open(path)
			return watchedReads{d, opened}, err
		}
	})
	newTestRun("a.mov", 1, "1", "a.jpg", "a.mp4").mustSend(t, in)
	newTestRun("a.mov", 2, "2", "a.mp4").mustSend(t, in)
	wantTree(t, dir, "a.mp4=2 b.mp4=other")
	want(t, "reads", reads.Load(), 2)
}

func TestInboxForProcessedFilesTakesSingleResultsOnce(t *testing.T) {
	dir := mustTagDir(t)
	in := mustInbox(t, dir, acknowledgeProcessed)
	first, second := movedRun("a", 1, "A", "1", "2").with(inModeAll), movedRun("a", 1, "A", "1", "2").with(inModeAll)
	results := sendTogether(in, []string{"A", "A"}, []spool.Arrival{first.arrival(1), second.arrival(1)})
	want(t, "retained", results[0].Receipt.Retain && results[1].Receipt.Superseded, true)
	first.mustSend(t, in, 0)
	mustClose(t, in)
	in = mustInbox(t, dir, acknowledgeProcessed)
	second.mustSend(t, in, 0)
	movedRun("a", 1, "differs", "1", "2").with(inModeAll).mustSend(t, in, 0)
	wantTree(t, dir, "1=A 1~2=differs 2=A")
	wantStates(t, in, "the two copies", "pending, processed", first.arrival(0).Key, second.arrival(0).Key)
}

func TestRepeatAfterAFailOverIsDroppedOnlyIfTheFirstCopyIsProcessed(t *testing.T) {
	dir := mustTagDir(t)
	in := mustInbox(t, dir, acknowledgeProcessed)
	movedRun("a", 1, "A", "pending", "processed").mustSend(t, in)
	wantErr(t, "process", os.Remove(filepath.Join(dir, "processed")), nil)
	movedRun("a", 1, "B", "pending", "processed").mustSend(t, in)
	wantTree(t, dir, "pending=A pending~2=B")
}

func TestAnyFileHasAnOriginOnceEachServesTheInbox(t *testing.T) {
	var runs []spool.Run
	for _, position := range []spool.Position{{}, {Run: 1, Seq: 7}} { // only a sender's first request has it
		dir := mustTagDir(t)
		in := mustInbox(t, dir, func(c *Config) { c.Cluster = "orders" })
		runOf := func(seq uint64, name string) spool.Run {
			a := arrival(testID(seq), name, "text")
			a.Position = position
			_, err := put(in, a, "text")
			wantErr(t, name, err, nil)
			tag, _ := in.tags.tagAt(in.dirs.root, name, name)
			run, _ := spool.NewRun(tag, name)
			return run
		}
		want(t, "anonymous", runOf(1, "before").IsAnonymous, true)
		wantErr(t, "mkdir", os.Mkdir(filepath.Join(dir, relayDir, eachDir), 0o750), nil)
		runs = append(runs, runOf(spool.FirstTimedSeq+1, "after"))
	}
	if runs[0].Origin != runs[1].Origin || runs[0].Pool != "orders" || runs[0].Spread != spool.SpreadAll {
		t.Errorf("two inboxes in mode all have derived %+v", runs)
	}
}
