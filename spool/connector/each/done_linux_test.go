package each

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// doneBench is the log done with its writer and its reader.
type doneBench struct {
	t      *testing.T
	store  *store
	reader DoneLog
}

func newDoneBench(t *testing.T) *doneBench {
	s, err := openStore(t.TempDir(), disk.Open)
	mustSucceed(t, err)
	t.Cleanup(func() { mustSucceed(t, s.close()) })
	return &doneBench{t: t, store: s}
}

// begin does what the start of a runner does.
func (b *doneBench) begin() {
	r := &runner{store: b.store, cfg: Config{OnError: func(err error) { b.t.Error(err) }}}
	mustSucceed(b.t, connector.WriteReport(b.store.each, servedFile, Tally{RecordsDone: r.beginDoneLog()}))
	b.store.isNew = false
}

func (b *doneBench) want(what string, f Absent, isOfCache, isDone bool) {
	b.t.Helper()
	unrecorded, err := b.reader.Unrecorded(b.store.root, []Absent{f}, isOfCache)
	mustSucceed(b.t, err)
	if got := len(unrecorded) == 0; got != isDone {
		b.t.Errorf("%s: done is %t, want %t", what, got, isDone)
	}
}

// absent returns a file that has arrived at a time relative to now.
func absent(name string, arrived time.Duration) Absent {
	return Absent{Path: name, ID: spool.NewTrackingID([]byte(name)), Arrived: time.Now().Add(arrived)}
}

// fill makes the log reach its limit.
func (b *doneBench) fill(prefix string) {
	var lines strings.Builder
	for i := 0; lines.Len() < maxDoneLogBytes; i++ {
		fmt.Fprintln(&lines, absent(fmt.Sprint(prefix, i), 0).ID)
	}
	mustSucceed(b.t, b.store.doneLog.add(b.store.each, lines.String(), false))
}

func TestOnlyARecordMeansDoneWhileTheInboxIsServed(t *testing.T) {
	b := newDoneBench(t)
	a := absent("a", -time.Hour)
	b.want("before the first runner", a, false, true)
	b.want("before the first runner of work", a, true, false)
	b.begin()
	b.want("without a record", a, false, false)
	b.begin()
	b.want("after a restart", a, false, false)
	mustSucceed(t, os.Truncate(filepath.Join(b.store.each.Path(), servedFile), 0))
	b.want("with a damaged tally", a, false, false)
	for i := range 10 { // the later ones are read without the earlier ones
		f := absent(fmt.Sprint(i), 0)
		b.want("before its record", f, false, false)
		mustSucceed(t, b.store.recordDone(f.ID))
		b.want("with its record", f, false, true)
	}
	mustSucceed(t, connector.WriteReport(b.store.each, servedFile, Tally{}))
	b.want("under an older runner", a, false, true)
	b.begin()
	b.want("an earlier file after an upgrade", a, false, true)
	b.want("a file of an older node", Absent{Path: a.Path, ID: a.ID}, false, true)
	b.want("an earlier file of work", a, true, false)
	b.want("a later file", absent("a", time.Hour), false, false)
}

func TestRecordOfAnUntaggedFileCoversNoLaterFileWithItsPath(t *testing.T) {
	b := newDoneBench(t)
	b.begin()
	mustSucceed(t, b.store.recordDone(substituteID("a")))
	b.want("the file", absent("a", -time.Hour), false, true)
	b.want("a later file", absent("a", time.Hour), false, false)
	b.want("another path", absent("b", -time.Hour), false, false)
}

func TestDroppedRecordsCauseNoRepeats(t *testing.T) {
	b := newDoneBench(t)
	b.begin()
	b.fill("first")
	b.want("in the log", absent("first0", -time.Hour), false, true)
	b.fill("second")
	b.want("in the old log", absent("first0", -time.Hour), false, true)
	b.want("in the new log", absent("second0", -time.Hour), false, true)
	b.want("a deleted file", absent("deleted", -time.Hour), false, false)
	b.fill("third")
	b.want("dropped", absent("first0", -time.Hour), false, true)
	b.want("a later deleted file", absent("deleted", time.Hour), false, false)
	if len(b.reader.until) > 2*maxDoneLogBytes/17+1 {
		t.Errorf("the reader remembers %d files", len(b.reader.until))
	}
}

// syncCounter counts the syncs of the files that are appended to.
type syncCounter struct {
	disk.Dir
	syncs *int
}

type countedFile struct {
	disk.File
	syncs *int
}

func (d syncCounter) Append(name string) (disk.File, error) {
	f, err := d.Dir.Append(name)
	return countedFile{f, d.syncs}, err
}

func (f countedFile) Sync() error {
	*f.syncs++
	return f.File.Sync()
}

// A power cut would otherwise repeat a file whose removal is durable, and with it its output.
func TestRecordOfASuccessIsDurable(t *testing.T) {
	b := newDoneBench(t)
	b.begin()
	syncs := 0
	mustSucceed(t, b.store.doneLog.log.close())
	b.store.each = syncCounter{b.store.each, &syncs}
	mustSucceed(t, b.store.recordDone(absent("a", 0).ID))
	if syncs != 1 {
		t.Errorf("the log was synced %d times", syncs)
	}
}

// The simulated disk fails the test if a file is synced again after a failed sync.
func TestDoneLogIsReplacedAfterAFailedSync(t *testing.T) {
	path, sim := disktest.MemDir(t), disktest.New(t)
	journal, err := sim.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	var w doneWriter
	firstErr := w.add(journal, "first", true)
	failOps(sim, "sync", syscall.EIO)
	if err := w.add(journal, "second", true); !errors.Is(err, syscall.EIO) {
		t.Errorf("the failed sync returned %v", err)
	}
	sim.FailWhen(nil)
	if err := errors.Join(firstErr, w.add(journal, "third", true), w.log.closeLocked(), journal.Close()); err != nil {
		t.Fatal(err)
	}
	cutPower(sim, path)
	text, err := os.ReadFile(filepath.Join(path, doneLogFile))
	if got := strings.Fields(string(text)); err != nil || !slices.Equal(got, []string{"first", "second", "third"}) {
		t.Errorf("after a power cut, the log has %q, %v", text, err)
	}
}

// Only the removal of inputs may free space, so the success stands. The sender then delivers the file again.
func TestFileWithoutSpaceForItsRecordIsNotDone(t *testing.T) {
	sim := disktest.New(t)
	s, err := openStore(disktest.MemDir(t), sim.Open)
	mustSucceed(t, err)
	t.Cleanup(func() { mustSucceed(t, s.close()) })
	b := &doneBench{t: t, store: s}
	b.begin()
	lost, next := absent("lost", 0), absent("next", 0)
	failOps(sim, "write", syscall.ENOSPC)
	mustSucceed(t, s.recordDone(lost.ID))
	sim.FailWhen(nil)
	mustSucceed(t, s.recordDone(next.ID))
	b.want("the file without a record", lost, false, false)
	b.want("the next file", next, false, true)
}
