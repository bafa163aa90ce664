package outbox

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestOriginalNamesAreRecovered(t *testing.T) {
	id := spool.ID{Epoch: 0xabc, Seq: uint64(time.Now().UnixMicro()) * 2}
	for _, name := range []string{"stock.csv", "a.tar.gz", "README", "2024.05.json", "a~2.csv", "eu/50%/a.csv", "v1.2/README"} {
		for _, at := range archiveNames(Item{ID: id, Name: name}) {
			if got := parseArchiveName(at); got.Name != name || got.Shortened {
				t.Errorf("%s is recovered as %+v, want %s", at, got, name)
			}
		}
	}
	for at, name := range map[string]string{
		"stock.csv~1f": "stock.csv", "README~00000000000abcde.2": "README", // version 0.2.0
		"README~2": "README~2", "a~20260101120000.csv": "a~20260101120000.csv", "a~202601011200.csv": "a~202601011200.csv", "a~1767225600000.csv": "a~1767225600000.csv",
	} {
		want(t, at, parseArchiveName(at).Name, name)
	}
}

func inArchive(dir outboxDir) func(*Config) { return func(c *Config) { c.Archive = dir.path } }

func mustListArchive(t *testing.T, o *Outbox) []Archived {
	t.Helper()
	files, err := o.Archived(t.Context(), time.Time{}, time.Time{}, func(string) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func mustResend(t *testing.T, o *Outbox, files []Archived, admit func(intake.File) intake.File) {
	t.Helper()
	errs, err := o.Resend(t.Context(), files, admit)
	want(t, "errors", append(errs, err), make([]error, len(files)+1))
}

// The versions are delivered out of order, and the name is so long that a suffix shortens it.
func TestResendQueuesVersionsInOrderAndLeavesTheArchiveUnchanged(t *testing.T) {
	name := strings.Repeat("n", 192) + ".csv"
	d, archive := newOutboxDir(t), newOutboxDir(t)
	o := d.mustOpen(inArchive(archive))
	var items []Item
	for _, text := range []string{"1", "2", "3"} {
		d.moveIn(name, text)
		o.Rescan()
		items = append(items, mustPick(t, o, 1)...)
	}
	for _, i := range []int{0, 2, 1} {
		mustFinish(t, o, items[i])
	}
	before := mustListArchive(t, o)
	mustResend(t, o, before, func(intake.File) intake.File { return routeTo("c@a", "c@b") })
	mustClose(t, o)
	o = d.mustOpen(inArchive(archive))
	for _, queue := range []string{"c@a", "c@b"} {
		q := mustQueue(t, o, queue)
		items, err := q.Dequeue(t.Context(), 10)
		want(t, "error", err, nil)
		texts := ""
		for _, it := range items {
			want(t, "name", it.Name, name)
			texts += mustReadIn(t, q, it)
		}
		want(t, "contents", texts, "123")
		mustFinishIn(t, q, items...)
	}
	want(t, "archive", fmt.Sprint(mustListArchive(t, o)), fmt.Sprint(before))
	if _, err := os.Stat(d.join(relayName, resentName)); err == nil {
		t.Error("the records were not removed")
	}
}

func TestResentFileIsArchivedIfItsOriginalIsGone(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	archive.write("a", "1")
	archive.write("b", "2")
	o := d.mustOpen(inArchive(archive))
	files := mustListArchive(t, o)
	archive.remove("b")
	errs, err := o.Resend(t.Context(), files, admitAll)
	if err != nil || errs[0] != nil || errs[1] == nil {
		t.Fatalf("%v, %v", errs, err)
	}
	archive.remove("a")
	mustFinish(t, o, mustTake(t, o)...)
	want(t, "archive", archive.names(), []string{"a"})
}

// The copy is then the only one with its content.
func TestResentFileIsArchivedIfItsOriginalWasReplaced(t *testing.T) {
	d, archive := newOutboxDir(t), newOutboxDir(t)
	archive.write("a", "1")
	o := d.mustOpen(inArchive(archive))
	mustResend(t, o, mustListArchive(t, o), admitAll)
	archive.write("a", "other")
	mustFinish(t, o, mustTake(t, o)...)
	want(t, "archived files", len(archive.names()), 2)
}

// The data file's name was taken, so the archive has its claim time, which is later than the
// modification time of its companion file.
func TestFilesArchivedInOneClockTickAreSortedByModificationTime(t *testing.T) {
	at := func(s int64) time.Time { return time.Unix(s, 0) }
	files := []Archived{
		{Name: "1.md5", At: at(9), modified: at(2), version: at(2)},
		{Name: "stock.csv", At: at(9), modified: at(1), version: at(3)},
	}
	sortArchived(files)
	want(t, "first file", files[0].Name, "stock.csv")
}
