package outbox

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func withSubdirectories(c *Config) { c.Subdirectories = true }

// tree lists the files of the outbox recursively, except for .relay.
func (d outboxDir) tree() (files []string) {
	d.t.Helper()
	err := filepath.WalkDir(d.path, func(path string, de os.DirEntry, err error) error {
		if err == nil && de.Name() == relayName {
			return filepath.SkipDir
		}
		if err == nil && !de.IsDir() {
			rel, _ := filepath.Rel(d.path, path)
			files = append(files, filepath.ToSlash(rel))
		}
		return err
	})
	if err != nil {
		d.t.Fatal(err)
	}
	return files
}

func TestQueuedFileKeepsItsSubdirectoryPath(t *testing.T) {
	t.Parallel()
	d := newOutboxDir(t)
	d.mkdir("2026", "12")
	d.write("2026/12/100%.json", "text")
	o := d.mustOpen(withSubdirectories)
	items := mustPick(t, o, 1)
	if items[0].Name != "2026/12/100%.json" {
		t.Fatalf("got %q", items[0].Name)
	}
	entries := d.names(relayName, queuesName, testQueue)
	if len(entries) != 1 || !strings.HasSuffix(entries[0], "..2026%12%100%..json") {
		t.Errorf("the queue contains %s", entries)
	}
	mustClose(t, o)

	o = d.mustOpen(withSubdirectories) // a restart reads the names from the disk
	items = mustPick(t, o, 1)
	q := mustQueue(t, o, testQueue)
	f, err := q.Open(items[0])
	if err != nil || items[0].Name != "2026/12/100%.json" {
		t.Fatalf("after a restart: %q, %v", items[0].Name, err)
	}
	_ = f.Close()
	var found []string
	if err := o.Find(t.Context(), ParseQuery("2026/12/100%.json"), func(p QueuedFile) error {
		found = append(found, p.Name)
		return nil
	}); err != nil || len(found) != 1 {
		t.Errorf("Find by name: %s, %v", found, err)
	}
}

func TestSubdirectoryFileIsDeadLetteredAndRetried(t *testing.T) {
	t.Parallel()
	d := newOutboxDir(t)
	d.mkdir("sub")
	d.write("sub/a.json", "text")
	o := d.mustOpen(withSubdirectories)
	q := mustQueue(t, o, testQueue)
	if left, err := q.DeadLetter(t.Context(), mustPick(t, o, 1), []Reason{{Code: "test", Reason: "why"}}); err != nil || len(left) > 0 {
		t.Fatal(left, err)
	}
	mustClose(t, o)
	o = d.mustOpen(withSubdirectories)
	var dead []Dead
	if err := o.DeadLetters().Find(t.Context(), ParseQuery("sub/a.json"), func(one Dead) error {
		dead = append(dead, one)
		return nil
	}); err != nil || len(dead) != 1 || dead[0].Name != "sub/a.json" || dead[0].Reason.Code != "test" {
		t.Fatalf("dead letters %+v, %v", dead, err)
	}
	if n, err := o.DeadLetters().Retry(t.Context(), AllDead, func(Dead) bool { return true }); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	if items := mustPick(t, o, 1); items[0].Name != "sub/a.json" {
		t.Errorf("retried as %q", items[0].Name)
	}
}

// A queued file returns to its directory, which is recreated if necessary.
func TestUnpackPutsFilesBackIntoTheirDirectories(t *testing.T) {
	t.Parallel()
	for _, ready := range []intake.Readiness{intake.Auto, intake.DoneFile} {
		d := newOutboxDir(t)
		names := []string{"a/b/one", "c/two", "d/three"}
		for _, name := range names {
			d.mkdir(filepath.Dir(name))
			d.write(name, name)
			d.write(name+".done", "")
		}
		o := d.mustOpen(withSubdirectories, mode(intake.DoneFile))
		mustPick(t, o, len(names))
		mustClose(t, o)
		d.remove("a", "b")
		d.remove("a")
		d.remove("d")
		d.write("d", "a file has the name")
		got, err := Unpack(t.Context(), Config{Dir: d.path, Config: intake.Config{Ready: ready}})
		if err != nil || got.Files != 3 || got.Renamed != 1 {
			t.Errorf("%+v, %v", got, err)
		}
		want := []string{"a/b/one", "c/two", "d", "three"}
		if ready == intake.DoneFile {
			want = []string{"a/b/one", "a/b/one.done", "c/two", "c/two.done", "d", "three", "three.done"}
		}
		if got := d.tree(); !slices.Equal(got, want) {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestFileWithWriterIsPutBackInItsSubdirectory(t *testing.T) {
	needWriterDetection(t)
	t.Parallel()
	d := newOutboxDir(t)
	o := d.mustOpen(withSubdirectories, watched)
	d.mkdir("sub")
	mustPickNothing(t, o)
	d.write(".making", "half")
	f := d.openForWriting(".making", os.O_APPEND)
	d.rename(".making", "sub/a.json")
	mustStay(t, o, "sub/a.json", intake.HasWriter)
	appendTo(t, f, ", whole")
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if items := mustPick(t, o, 1); items[0].Size != int64(len("half, whole")) {
		t.Errorf("unexpected result: %+v", items[0])
	}
}

func TestArchiveKeepsSubdirectories(t *testing.T) {
	t.Parallel()
	d, archive := newOutboxDir(t), outboxDir{t, disktest.MemDir(t)}
	d.mkdir("sub")
	d.mkdir("file")
	d.write("sub/a.json", "one")
	d.write("file/b.json", "two")
	archive.write("file", "has the name of a directory")
	o := d.mustOpen(withSubdirectories, func(c *Config) { c.Archive = archive.path })
	items := mustPick(t, o, 2)
	q := mustQueue(t, o, testQueue)
	errs, err := q.Finish(t.Context(), items)
	if err != nil || errs[0] != nil || errs[1] != nil {
		t.Fatal(errs, err)
	}
	got := archive.tree()
	if len(got) != 3 || !slices.Contains(got, "sub/a.json") || !strings.HasSuffix(got[0], "..file%b.json") {
		t.Errorf("archived %s", got)
	}
}

// After a crash, a regular file may have replaced the directory of a claimed .done file.
func TestDoneRecordIsDroppedIfItsDirectoryBecameAFile(t *testing.T) {
	t.Parallel()
	d := newOutboxDir(t)
	mustClose(t, d.mustOpen(mode(intake.DoneFile), withSubdirectories))
	d.write("a", "a file")
	d.write(filepath.Join(relayName, "done", spool.ID{Epoch: 1, Seq: 1}.FileName("a/b")), "")
	o := d.mustOpen(mode(intake.DoneFile), withSubdirectories)
	want(t, "records", d.names(relayName, "done"), []string(nil))
	mustStay(t, o, "a", intake.AwaitsDoneFile)
}
