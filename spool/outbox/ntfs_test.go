package outbox

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// mustOpenOnNTFS opens the outbox under the rules of Windows, without events.
func (d outboxDir) mustOpenOnNTFS(change ...func(*Config)) (*Outbox, *disktest.NTFS) {
	d.t.Helper()
	n := disktest.NewNTFS(disk.Open)
	return d.mustOpen(append(change, func(c *Config) { c.OpenDir = n.Open })...), n
}

// pickFor follows the signals of the outbox for a period of simulated time, and returns the files that it has claimed.
func pickFor(t *testing.T, o *Outbox, period time.Duration) (items []Item) {
	t.Helper()
	for end := time.After(period); ; {
		more, err := o.Pick(t.Context(), 256, admitAll)
		if err != nil {
			t.Fatal(err)
		}
		if items = append(items, mustTake(t, o)...); more {
			continue
		}
		select {
		case <-o.Wake():
		case <-end:
			return items
		}
	}
}

func TestOpenFileOnWindowsWaitsAloneAndLeavesSoonAfterItsClose(t *testing.T) {
	tier.Quick(t, "On Windows")
	held := 2 * time.Minute
	if onWindows { // each of the many retries is slow under Wine
		held = 12 * time.Second
	}
	for name, c := range map[string]struct {
		ready intake.Readiness
		use   disktest.Use
		why   intake.Reason
	}{
		"a writer that shares everything": {intake.Auto, disktest.Writes, intake.HasWriter},
		"a writer that shares nothing":    {intake.Auto, disktest.Writes | disktest.DeniesReading | disktest.DeniesDeletion, intake.HasWriter},
		"a reader":                        {intake.Auto, disktest.DeniesDeletion, intake.InUse},
		"a reader that shares nothing":    {intake.Rename, disktest.DeniesReading | disktest.DeniesDeletion, intake.InUse},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newOutboxDir(t)
				d.write("held", "text")
				d.write("other", "text")
				o, n := d.mustOpenOnNTFS(mode(c.ready), func(c *Config) { c.Settle = time.Second })
				release := n.Hold(t, d.join("held"), c.use)
				if items := pickFor(t, o, held); len(items) != 1 || items[0].Name != "other" {
					t.Fatalf("claimed %+v", items)
				}
				if st := o.Stats(); st.Waiting[c.why].N != 1 || len(st.Rejected)+len(st.Fallbacks) > 0 {
					t.Errorf("stats %+v", st)
				}
				release()
				if items := pickFor(t, o, 5*time.Second); len(items) != 1 {
					t.Errorf("claimed %+v after the close", items)
				}
				mustClose(t, o)
			})
		})
	}
}

func TestQueuesThatDifferOnlyInCaseAreNotMerged(t *testing.T) {
	o, _ := newOutboxDir(t).mustOpenOnNTFS()
	mustQueue(t, o, "files@")
	if _, err := o.Queue("Files@"); !errors.Is(err, ErrQueueName) {
		t.Errorf("got %v", err)
	}
}

func TestReadOnlyFileLeavesAnOutboxOnWindows(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a", "text")
	if err := os.Chmod(d.join("a"), 0o444); err != nil {
		t.Fatal(err)
	}
	o, _ := d.mustOpenOnNTFS()
	items := mustPick(t, o, 1)
	sealAt(t, o, time.Minute)
	want(t, "fallbacks", o.Stats().Fallbacks, []string(nil))
	errs, err := mustQueue(t, o, testQueue).Finish(t.Context(), items)
	if err := errors.Join(err, errs[0]); err != nil || len(d.names(relayName, queuesName, testQueue)) > 0 {
		t.Errorf("the file is still queued: %v", err)
	}
}

func routeToTwo(intake.File) intake.File { return routeTo("d@x", "d@y") }

// The first file of a run that goes to several queues is copied like every later one.
func TestFirstCopiesOnWindowsKeepTheirPosition(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a", "text")
	o, _ := d.mustOpenOnNTFS()
	first := mustPick(t, o, 1)[0]
	_, _, err := o.Reroute(t.Context(), first.queue, []Item{first}, routeToTwo)
	want(t, "error", err, nil)
	copies := mustTake(t, o)
	want(t, "copies", len(copies), 2)
	for _, it := range copies {
		want(t, "position in "+it.queue.name, o.positions.of(it.digestID()), first.key())
		mustFinishIn(t, it.queue, it)
	}
	want(t, "records", d.names(relayName, positionsName), []string(nil))
	want(t, "fallbacks", len(o.Stats().Fallbacks), 1)
}

func TestCopiesOnWindowsAreArchivedOnce(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	d.write("a", "text")
	o, _ := d.mustOpenOnNTFS(func(c *Config) { c.Archive = archive.path })
	copies := mustPickWith(t, o, 2, routeToTwo)
	mustFinishIn(t, copies[0].queue, copies[0])
	mustSetAside(t, copies[1].queue, Reason{Code: "x"}, copies[1])
	mustRetry(t, o, 1)
	retried := mustTake(t, o)[0]
	want(t, "text", mustReadIn(t, retried.queue, retried), "text")
	mustFinishIn(t, retried.queue, retried)
	want(t, "archive", archive.names(), []string{"a"})
}

// The second version has a suffix in the archive, so only a record identifies its resent copies.
func TestResentCopiesOnWindowsAreNotArchivedAgain(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	o, _ := d.mustOpenOnNTFS(inArchive(archive))
	for _, text := range []string{"1", "22"} {
		d.moveIn("a", text)
		o.Rescan()
		mustFinish(t, o, mustPick(t, o, 1)...)
	}
	before := archive.names()
	mustResend(t, o, mustListArchive(t, o), routeToTwo)
	copies := mustTake(t, o)
	want(t, "copies", len(copies), 4)
	for _, it := range copies {
		mustFinishIn(t, it.queue, it)
	}
	want(t, "archive", archive.names(), before)
	want(t, "records", d.names(relayName, resentName), []string(nil))
}

func TestQueueWithAColonWorksOnWindows(t *testing.T) {
	const queue = "c:1@node:2"
	d := newOutboxDir(t)
	d.write("a", "text")
	d.write("b", "text")
	o, _ := d.mustOpenOnNTFS()
	items := mustPickWith(t, o, 2, func(intake.File) intake.File { return routeTo(queue) })
	mustSetAside(t, items[0].queue, Reason{Code: "x"}, items[0])
	items[1].queue.RecordRetained(items[1].ID.Seq)
	mustClose(t, o)
	want(t, "stored queues", d.names(relayName, queuesName), []string{"c+1@node+2"})

	o, _ = d.mustOpenOnNTFS()
	want(t, "directories", o.checkDirs(), nil)
	want(t, "has retained files", mustQueue(t, o, queue).HasRetainedEarlier(), true)
	want(t, "the queue of the dead letter", mustListDead(t, o)[0].Queue, queue)
	mustRetry(t, o, 1)
	items = mustTake(t, o)
	want(t, "files", itemNames(items), []string{"a", "b"})
	mustFinishIn(t, mustQueue(t, o, queue), items...)
}

func TestSyncOfAFileThatHasJustLeftIsNoDiskError(t *testing.T) {
	d := newOutboxDir(t)
	d.write("a", "text")
	o, _ := d.mustOpenOnNTFS()
	it := mustPick(t, o, 1)[0]
	job := sealJob{it.unsealed(), it.queue}
	f, err := job.open()
	if err != nil {
		t.Fatal(err)
	}
	d.rename(filepath.Join(relayName, queuesName, testQueue, it.fileName()), ".delivered")
	if err := errors.Join(job.sync(f), f.Close()); err != nil {
		t.Error(err)
	}
}
