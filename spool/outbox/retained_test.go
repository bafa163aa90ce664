package outbox

import (
	"crypto/sha256"
	"errors"
	"path"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// mustPickEach claims files one after another, so that their ids ascend.
func mustPickEach(t *testing.T, d outboxDir, o *Outbox, admit func(intake.File) intake.File, names ...string) (items []Item) {
	t.Helper()
	for _, name := range names {
		d.write(name, name)
		o.Rescan()
		items = append(items, mustPickWith(t, o, 1, admit)...)
	}
	return items
}

func TestRetainedFileIsNoBacklogButHoldsTheWatermark(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename))
	mustPickEach(t, d, o, admitAll, "earlier")
	mustClose(t, o)
	o = d.mustOpen(mode(intake.Rename))
	items := append(mustTake(t, o), mustPickEach(t, d, o, admitAll, "a", "b")...)
	q := mustQueue(t, o, testQueue)
	files := q.Retain(items)
	want(t, "backlog", q.Depth(), Depth{})
	want(t, "empty", q.Empty(), false)
	want(t, "retained", o.Stats().Retained, 3)

	for i, it := range items {
		want(t, it.Name+" is settled while it is retained", isSettled(q, it), false)
		for _, later := range items[i+1:] {
			want(t, later.Name+" is settled", isSettled(q, later), false)
		}
		mustFinishIn(t, q, q.ItemOf(&files[i]))
		want(t, it.Name+" is settled after Finish", isSettled(q, it), true)
	}
	want(t, "empty", q.Empty(), true)
}

func TestReleasedFilesReturnInOrderAndKeepTheirFlag(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename), func(c *Config) { c.Limits = Limits{Names: 2, Items: 1, Chunk: 2, Read: 100} })
	items := mustPickEach(t, d, o, admitAll, "a", "b", "c", "d", "e", "f", "g")
	q := mustQueue(t, o, testQueue)
	files := q.Retain(items[:4])
	q.Return(items[4:]...)
	waiting := mustTake(t, o)
	want(t, "a scan skips retained files", itemNames(waiting), []string{"e", "f", "g"})
	q.Return(waiting...)

	q.Release([]*RetainedFile{&files[3], &files[0], &files[2]})
	want(t, "counts", q.Delivered(), Delivered{Retained: 1, Released: 3})
	var order string
	for _, it := range mustTake(t, o) {
		order += it.Name + map[bool]string{true: "?"}[it.Released]
		mustFinishIn(t, q, it)
	}
	want(t, "order", order, "a?c?d?efg")
	want(t, "counts", q.Delivered(), Delivered{Retained: 1})
}

func TestRetainedFileThatHasChangedIsNotRemoved(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename))
	items := mustPickEach(t, d, o, admitAll, "a")
	q := mustQueue(t, o, testQueue)
	files := q.Retain(items)
	d.write(".relay/queues/"+testQueue+"/"+items[0].fileName(), "other content")
	errs, err := q.Finish(t.Context(), []Item{q.ItemOf(&files[0])})
	if err != nil || !errors.Is(errs[0], ErrDiffers) {
		t.Fatalf("Finish = %v, %v, want ErrDiffers", errs, err)
	}
	want(t, "backlog", q.Len(), 1)
	want(t, "counts", q.Delivered(), Delivered{})
}

func TestBoundOfRetainedFilesLastsAsLongAsItsQueue(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename))
	reopen := func() (retained []bool) {
		t.Helper()
		mustClose(t, o)
		o = d.mustOpen(mode(intake.Rename))
		q, items := mustQueue(t, o, testQueue), mustTake(t, o)
		for _, it := range items {
			retained = append(retained, q.RetainedEarlier(it))
		}
		q.Return(items...)
		return retained
	}
	o.ids.now = func() time.Time { return time.Now().Add(-time.Hour) }
	first := mustPickEach(t, d, o, admitAll, "retained")[0]
	o.ids.now = time.Now
	mustPickEach(t, d, o, admitAll, "unsent")
	want(t, "without a bound", reopen(), []bool{false, false})

	mustQueue(t, o, testQueue).RecordRetained(first.ID.Seq)
	want(t, "with a bound", reopen(), []bool{true, false})

	d.write(path.Join(relayName, retainedName, testQueue), "1 1 00000000\n")
	want(t, "with a damaged bound", reopen(), []bool{true, true})

	errs, err := mustQueue(t, o, testQueue).Finish(t.Context(), mustTake(t, o))
	if err := errors.Join(append(errs, err)...); err != nil {
		t.Fatal(err)
	}
	reopen()
	want(t, "bounds of empty queues", d.names(relayName, retainedName), []string(nil))
}

// mustStoreReceipt claims a file whose content is its name, and stores its receipt.
func mustStoreReceipt(t *testing.T, d outboxDir, o *Outbox, name string) Item {
	t.Helper()
	it := mustPickEach(t, d, o, admitAll, name)[0]
	receipt := Receipt{Item: it, Size: it.Size, SHA256: sha256.Sum256([]byte(name))}
	if err := errors.Join(it.queue.SyncContent([]Item{it}), it.queue.RecordReceipts([]Receipt{receipt})); err != nil {
		t.Fatal(err)
	}
	return it
}

func TestReceiptReplacesASealButNotTheReverse(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename))
	it := mustPickEach(t, d, o, admitAll, "a")[0]
	seal, first, second := digestRecord{mtime: it.MTime.UnixNano()}, digestRecord{isReceipt: true, size: 1}, digestRecord{isReceipt: true, size: 2}
	for _, r := range []digestRecord{seal, first, seal, second} {
		if err := o.digests.put(map[digestID]digestRecord{it.digestID(): r}); err != nil {
			t.Fatal(err)
		}
	}
	if r, err := it.queue.recordOf(it); err != nil || r == nil || *r != first {
		t.Errorf("record %+v, %v, want the first receipt", r, err)
	}
}

func TestReceiptLeavesWithItsFile(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename))
	it := mustStoreReceipt(t, d, o, "a")
	want(t, "records", d.digestRecords(), 1)
	mustFinish(t, o, it.queue.ItemOf(&it.queue.Retain([]Item{it})[0]))
	want(t, "records", d.digestRecords(), 0)
}

func TestUnpackKeepsADifferingCopyOutOfTheOutbox(t *testing.T) {
	d := newOutboxDir(t)
	o := d.mustOpen(mode(intake.Rename))
	mustStoreReceipt(t, d, o, "intact")
	it := mustStoreReceipt(t, d, o, "differs")
	mustClose(t, o)
	d.write(path.Join(relayName, queuesName, testQueue, it.fileName()), "DIFFERS")
	got, err := Unpack(t.Context(), Config{Dir: d.path})
	if err != nil {
		t.Fatal(err)
	}
	want(t, "result", got, Unpacked{Files: 1, Dead: 1})
	want(t, "outbox", d.names(), []string{"intact"})
}

// Queue a has delivered a shared file. The file has then grown, and queue b has stored the receipt of that version.
func TestReceiptOfALaterVersionDoesNotSettleAnEarlierOne(t *testing.T) {
	skipOnWindows(t, "shared files, because each queue gets a copy")
	for _, wantErr := range []error{ErrChanged, ErrDiffers} {
		d := newOutboxDir(t)
		o := d.mustOpen(mode(intake.Rename))
		d.moveIn("f", "short")
		items := mustPickWith(t, o, 2, func(intake.File) intake.File { return routeTo("c@a", "c@b") })
		a, b := items[0], items[1]
		const later = "short, and more"
		d.write(path.Join(relayName, sharedName, a.body), later)
		if err := b.queue.RecordReceipts([]Receipt{{Item: b, Size: int64(len(later)), SHA256: sha256.Sum256([]byte(later))}}); err != nil {
			t.Fatal(err)
		}
		if errors.Is(wantErr, ErrDiffers) {
			a = a.queue.ItemOf(&a.queue.Retain([]Item{a})[0])
		}
		if errs, err := a.queue.Finish(t.Context(), []Item{a}); err != nil || !errors.Is(errs[0], wantErr) {
			t.Errorf("Finish = %v, %v, want %v", errs, err, wantErr)
		}
	}
}
