package outbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func mustPosition(t *testing.T, it Item) spool.Position {
	t.Helper()
	f, err := it.queue.Open(it)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	return f.Position()
}

func TestPositionSurvivesNewIDsAndARestart(t *testing.T) {
	for name, renew := range map[string]func(*testing.T, *Outbox, Item){
		"move":                        func(t *testing.T, o *Outbox, it Item) { mustMove(t, it.queue, mustQueue(t, o, "c@other"), it) },
		"retry of a job in its queue": func(t *testing.T, _ *Outbox, it Item) { mustMove(t, it.queue, it.queue, it) },
		"fail-over through the unassigned queue": func(t *testing.T, o *Outbox, it Item) {
			unassigned := mustQueue(t, o, "c@")
			_, _, err := unassigned.Distribute(t.Context(), mustMove(t, it.queue, unassigned, it), mustQueue(t, o, "c@other"))
			want(t, "distribute", err, nil)
		},
		"reroute": func(t *testing.T, o *Outbox, it Item) {
			_, _, err := o.Reroute(t.Context(), it.queue, []Item{it}, func(intake.File) intake.File { return routeTo("d@x", "d@y") })
			want(t, "reroute", err, nil)
		},
		"retry": func(t *testing.T, o *Outbox, it Item) {
			_, err := it.queue.DeadLetter(t.Context(), []Item{it}, make([]Reason, 1))
			want(t, "dead letter", err, nil)
			_, err = o.dead.Retry(t.Context(), AllDead, func(Dead) bool { return true })
			want(t, "retry", err, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newOutboxDir(t)
			o := d.mustOpen()
			first := mustComplete(t, d, o, "a", "1")
			position := mustPosition(t, first)
			want(t, "exact", position.IsExact(), true)
			renew(t, o, first)
			mustClose(t, o)
			o = d.mustOpen()
			items := mustTake(t, o)
			want(t, "has a new id", items[0].ID != first.ID, true)
			for _, it := range items {
				want(t, "position", mustPosition(t, it), position)
				mustFinishIn(t, it.queue, it)
			}
			records, err := os.ReadDir(d.join(relayName + "/" + positionsName))
			if err != nil || len(records) > 0 {
				t.Errorf("the records %v remain: %v", records, err)
			}
			want(t, "the next run is later", mustPosition(t, mustComplete(t, d, o, "a", "2")).Run > position.Run, true)
		})
	}
}

func TestDistributionWritesNoPositionRecords(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen()
	it := mustComplete(t, d, o, "a", "1")
	_, _, err := it.queue.Distribute(t.Context(), []Item{it}, mustQueue(t, o, "c@other"))
	want(t, "distribute", err, nil)
	_, err = os.Stat(d.join(relayName + "/" + positionsName))
	want(t, "no records", os.IsNotExist(err), true)
}

func TestResentCopyIsNoNewVersion(t *testing.T) {
	for _, ordered := range []bool{true, false} {
		d := newOutboxDir(t)
		o := d.mustOpen(orderedInto(newOutboxDir(t)), func(c *Config) { c.Ordered = ordered })
		original := mustComplete(t, d, o, "a", "1")
		position := mustPosition(t, original)
		mustFinish(t, o, original)
		files := mustListArchive(t, o)
		if !ordered {
			position = spool.Position{Seq: spool.SeqAt(files[0].At)}
		}
		_, err := o.Resend(t.Context(), files, admitAll)
		want(t, "resend", err, nil)
		want(t, "position", mustPosition(t, mustTake(t, o)[0]), position)
	}
}

func TestRunNumbersRiseWhenTheClockIsSetBack(t *testing.T) {
	numbers := runNumbers{}
	numbers.add(1, time.Unix(2e9, 0))
	stored := string(numbers.appendLines(formatEpochs([]uint64{7, 1})))
	want(t, "epochs", parseEpochs(stored), []uint64{7, 1})
	numbers = parseRunNumbers(stored)
	numbers.add(2, time.Unix(0, 0))
	want(t, "numbers", numbers, runNumbers{1: 2e9, 2: 2e9 + 1})
}

func orderedInto(archive outboxDir) func(*Config) {
	return func(c *Config) { c.Archive, c.Ordered, c.Ready = archive.path, true, intake.Rename }
}

// mustComplete claims a file whose modification time reveals nothing about its position.
func mustComplete(t *testing.T, d outboxDir, o *Outbox, name, text string) Item {
	t.Helper()
	d.moveIn(name, text)
	want(t, "chtimes", os.Chtimes(d.join(name), time.Unix(1e9, 0), time.Unix(1e9, 0)), nil)
	o.Rescan()
	return mustPick(t, o, 1)[0]
}

// archivedTexts returns the contents in the order of a resend. A question mark follows an approximate file.
func archivedTexts(t *testing.T, archive outboxDir, o *Outbox) (texts string) {
	t.Helper()
	for _, f := range mustListArchive(t, o) {
		text, err := os.ReadFile(archive.join(f.Path))
		want(t, "read", err, nil)
		if texts += string(text); f.Approximate {
			texts += "?"
		}
	}
	return texts
}

func TestOrderLineFormat(t *testing.T) {
	e := orderEntry{fileKey{0xab, 0xcc72403e35bbf}, fileKey{0xcd, 0xcc72403e35000}, 12, time.Unix(1, 2), "a b.csv"}
	const text = "file 00000000000000ab.cc72403e35bbf 00000000000000cd.cc72403e35000 12 1000000002 a b.csv"
	want(t, "line", string(appendOrderLine(nil, e.String())), "bcc3a2d5 "+text+"\n")
	got, ok := parseOrderEntry(text)
	want(t, "parsed", fmt.Sprint(got, ok), fmt.Sprint(e, true))
}

// Versions of one name have the same size and time, and enter the archive in reverse order.
func TestArchiveKeepsThePositionsOfFiles(t *testing.T) {
	for _, copies := range []bool{false, true} {
		d, archive := newOutboxDir(t), newOutboxDir(t)
		o := d.mustOpen(orderedInto(archive))
		o.archive.needsCopy = copies
		var items []Item
		for i, name := range []string{"z", "stock.csv", "stock.csv.md5", "stock.csv", "a", "stock.csv"} {
			items = append(items, mustComplete(t, d, o, name, fmt.Sprint(i)))
		}
		for _, it := range slices.Backward(items) {
			mustFinish(t, o, it)
		}
		want(t, "order", archivedTexts(t, archive, o), "012345")
		want(t, "order for a new outbox", archivedTexts(t, archive, newOutboxDir(t).mustOpen(orderedInto(archive))), "012345")
	}
}

func TestPositionsSurviveAClockThatIsSetBack(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	for run := range 3 {
		o := d.mustOpen(orderedInto(archive))
		o.ids.now = func() time.Time { return time.Now().AddDate(0, -run, 0) }
		mustFinish(t, o, mustComplete(t, d, o, fmt.Sprint(9-run), fmt.Sprint(run)))
		want(t, "order", archivedTexts(t, archive, o), "012"[:run+1])
		mustClose(t, o)
	}
}

func TestPositionFollowsAFileThatIsRoutedToSeveralQueues(t *testing.T) {
	for _, copies := range []bool{false, true} {
		d, archive := newOutboxDir(t), newOutboxDir(t)
		o := d.mustOpen(orderedInto(archive))
		o.claims.copier.needed = copies || o.links.unsupported
		first, second := mustComplete(t, d, o, "b", "1"), mustComplete(t, d, o, "a", "2")
		mustFinish(t, o, second)
		_, _, err := o.Reroute(t.Context(), first.queue, []Item{first}, func(intake.File) intake.File { return routeTo("d@x", "d@y") })
		want(t, "error", err, nil)
		for _, it := range mustTake(t, o) {
			mustFinishIn(t, it.queue, it)
		}
		want(t, "order", archivedTexts(t, archive, o), "12")
		want(t, "records", d.names(relayName, positionsName), []string(nil))
	}
}

func TestDamagedOrderLogAffectsOnlyItsOwnFiles(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	o := d.mustOpen(orderedInto(archive))
	mustFinish(t, o, mustComplete(t, d, o, "a", "1"))
	segment := archive.join(orderLogName, archive.names(orderLogName)[0])
	st, err := os.Stat(segment)
	want(t, "truncate", errors.Join(err, os.Truncate(segment, st.Size()-2)), nil)
	mustFinish(t, o, mustComplete(t, d, o, "b", "2"))
	want(t, "zeros", os.Truncate(segment, 1<<20), nil)
	want(t, "order", archivedTexts(t, archive, o), "1?2")

	want(t, "remove", os.RemoveAll(archive.join(orderLogName)), nil)
	archive.write(orderLogName, "")
	mustFinish(t, o, mustComplete(t, d, o, "c", "3")) // the log cannot be written
	archive.remove(orderLogName)
	mustFinish(t, o, mustComplete(t, d, o, "d", "4"))
	want(t, "order", archivedTexts(t, archive, o), "1?2?3?4")
}

func TestSweepRemovesOldSegmentsOfTheOrderLog(t *testing.T) {
	needWriterDetection(t)
	d, archive := newOutboxDir(t), newOutboxDir(t)
	o := d.mustOpen(orderedInto(archive))
	mustFinish(t, o, mustComplete(t, d, o, "a", "1"))
	o.archive.order.started = time.Now().Add(-segmentPeriod)
	mustFinish(t, o, mustComplete(t, d, o, "b", "2"))
	archive.remove("a")
	archive.remove("b")
	for _, c := range []struct {
		ahead    time.Duration
		segments int
	}{{time.Hour, 2}, {segmentPeriod + time.Hour, 0}} {
		_, err := o.SweepArchive(t.Context(), time.Now().Add(c.ahead))
		want(t, "error", err, nil)
		want(t, "segments", len(archive.names(orderLogName)), c.segments)
	}
}

// Version 0.4.0 wrote the fixture: an ordered outbox has archived three files, and has queued them again for
// a collector that is offline.
func TestArchiveAndResendOfVersion040StillWork(t *testing.T) {
	needLinux(t)
	var entries []struct {
		Path, Content string
		Inode         uint64
		MTime         int64
	}
	text, err := os.ReadFile("testdata/resend-c8da719.json")
	if err := errors.Join(err, json.Unmarshal(text, &entries)); err != nil {
		t.Fatal(err)
	}
	root := newOutboxDir(t)
	for _, e := range entries {
		root.mkdir(path.Dir(e.Path))
		root.write(e.Path, e.Content)
		want(t, "chtimes", os.Chtimes(root.join(e.Path), time.Time{}, time.Unix(0, e.MTime)), nil)
	}
	d, archive := outboxDir{t, root.join("outbox")}, outboxDir{t, root.join("archive")}
	o := d.mustOpen(orderedInto(archive))
	resent := mustTake(t, o)
	for _, it := range resent { // the name of a record depends on the inode, which a fixture cannot keep
		for _, e := range entries {
			if filepath.Base(e.Path) == it.fileName() {
				was := resentRecord(it.Name, disk.Stat{Ino: e.Inode, Size: it.Size, MTime: it.MTime})
				d.rename(path.Join(relayName, resentName, was), path.Join(relayName, resentName, resentRecord(it.Name, it.stat)))
			}
		}
	}
	want(t, "queued", itemNames(resent), []string{"stock.csv", "stock.csv", "stock.csv.md5"})
	mustFinish(t, o, resent...)
	want(t, "records", d.names(relayName, resentName), []string(nil))
	d.moveIn("stock.csv", "4")
	o.Rescan()
	mustFinish(t, o, mustPick(t, o, 1)...)
	texts := archivedTexts(t, archive, o)
	want(t, "order", texts, "1?2?3?4")
}
