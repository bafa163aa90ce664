package outbox

import (
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// mustQueueOldFile queues a file that was written an hour ago.
func mustQueueOldFile(t *testing.T, content string, queues ...string) (*Outbox, []Item) {
	t.Helper()
	d := newOutboxDir(t)
	d.moveIn("a", content)
	written := time.Now().Add(-time.Hour)
	want(t, "touch", os.Chtimes(d.join("a"), written, written), nil)
	o := d.mustOpen(mode(intake.Rename))
	return o, mustPickWith(t, o, len(queues), func(intake.File) intake.File { return routeTo(queues...) })
}

func mustOpenItem(t *testing.T, it Item) *File {
	t.Helper()
	f, err := it.queue.Open(it)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// mustSend reads a part of a file as a transfer does.
func mustSend(t *testing.T, h Hasher, offset, size int) {
	t.Helper()
	if _, err := io.Copy(io.Discard, io.NewSectionReader(h, int64(offset), int64(size))); err != nil {
		t.Fatal(err)
	}
}

func wantSeal(t *testing.T, it Item, content string) {
	t.Helper()
	r, err := it.queue.recordOf(it)
	if err != nil || r == nil || r.sum != sha256.Sum256([]byte(content)) {
		t.Errorf("the seal is %v, %v; want the digest of the content", r, err)
	}
}

func wantSum(t *testing.T, h Hasher, content string) {
	t.Helper()
	if sum, err := h.Sum(); err != nil || sum != spool.Digest(sha256.Sum256([]byte(content))) {
		t.Errorf("the transfer's digest is %v, %v; want the digest of the content", sum, err)
	}
}

// The test damages each part after it was hashed, so hashing it again would give another digest.
func TestSealerAndTransferHashEachByteOnce(t *testing.T) {
	for name, c := range map[string]struct{ size, sent int }{
		"hashed before it is sent": {longTransfer, longTransfer},
		"hashed while it is sent":  {2*largeFile + 10, 100_001},
	} {
		t.Run(name, func(t *testing.T) {
			content := strings.Repeat("x", c.size)
			o, items := mustQueueOldFile(t, content, testQueue)
			it := items[0]
			f := mustOpenItem(t, it)
			h := f.NewHasher()
			mustSend(t, h, 0, c.sent)
			corrupt(t, it, "y"+content[1:])
			sealAt(t, o, sealDelayMoving)
			wantSeal(t, it, content)

			corrupt(t, it, content[1:]+"y")
			mustSend(t, h, c.sent, c.size-c.sent)
			wantSum(t, h, content)
			want(t, "close", f.Close(), nil)
			wantCorrupt(t, "at the next attempt", it)
			want(t, "hashes left", len(o.sealing.hashes.files), 0)
		})
	}
}

func TestHashOfASharedFileOutlastsTheQueueThatComputedIt(t *testing.T) {
	content := strings.Repeat("x", longTransfer)
	o, items := mustQueueOldFile(t, content, testQueue, "c@y")
	if !items[0].Shared() {
		t.Skip("the file system has no queue links")
	}
	fast := mustOpenItem(t, items[0])
	mustOpenItem(t, items[1])
	wantSum(t, fast.NewHasher(), content)
	want(t, "close", fast.Close(), nil)
	mustFinishIn(t, items[0].queue, items[0])
	corrupt(t, items[1], "y"+content[1:])
	sealAt(t, o, sealDelayMoving)
	wantSeal(t, items[1], content)
}

func TestSealIgnoresTheHashOfAnEarlierVersion(t *testing.T) {
	content := strings.Repeat("x", longTransfer)
	o, items := mustQueueOldFile(t, content, testQueue)
	it := items[0]
	h := mustOpenItem(t, it).NewHasher()
	mustSend(t, h, 0, 10)
	modified := it
	modified.MTime = it.MTime.Add(time.Minute)
	corrupt(t, modified, "y"+content[1:])
	sealAt(t, o, sealDelayMoving)
	wantSeal(t, modified, "y"+content[1:])
	if _, err := h.Sum(); !errors.Is(err, ErrChanged) {
		t.Errorf("the transfer ends with %v, want ErrChanged", err)
	}
}

func TestSealIncludesAWriteInTheTickOfTheModificationTime(t *testing.T) {
	content := strings.Repeat("x", longTransfer)
	d := newOutboxDir(t)
	d.moveIn("a", content)
	written := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // when the clock of a bubble starts
	want(t, "touch", os.Chtimes(d.join("a"), written, written), nil)
	o := d.mustOpen(mode(intake.Rename))
	it := mustPick(t, o, 1)[0]
	h := mustOpenItem(t, it).NewHasher()
	synctest.Test(t, func(t *testing.T) { mustSend(t, h, 0, 10) })
	corrupt(t, it, "y"+content[1:])
	sealAt(t, o, sealDelayMoving)
	wantSeal(t, it, "y"+content[1:])
}

func TestHasherAcceptsRepeatedAndSkippedReads(t *testing.T) {
	content := strings.Repeat("0123456789", 1000)
	_, items := mustQueueOldFile(t, content, testQueue)
	h := mustOpenItem(t, items[0]).NewHasher()
	mustSend(t, h, 0, 103)
	mustSend(t, h, 0, 57)
	mustSend(t, h, 57, 200)
	mustSend(t, h, 5000, 77)
	wantSum(t, h, content)
}
