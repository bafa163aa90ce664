package delivery

import (
	"bytes"
	"crypto/sha256"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Only files up to MaxBufferedSize are in memory while in flight. Larger ones are hashed, and the link
// reads them again.
func TestLargerFilesOfABatchStayOnDisk(t *testing.T) {
	for size, held := range map[int64]bool{0: true, 1: true, schedule.MaxBufferedSize: true, schedule.MaxBufferedSize + 1: false, schedule.MaxSmallSize: false} {
		dir, content := t.TempDir(), make([]byte, size)
		for i := range content {
			content[i] = byte(rand.Uint32())
		}
		if err := os.WriteFile(filepath.Join(dir, "f"), content, 0o600); err != nil {
			t.Fatal(err)
		}
		ob, err := outbox.Open(t.Context(), outbox.Config{Dir: dir, Config: intake.Config{Ready: intake.Rename}})
		if err != nil {
			t.Fatal(err)
		}
		_, err = ob.Pick(t.Context(), 1, func(intake.File) intake.File {
			return intake.File{To: []intake.Recipient{{Queue: "c@a"}}}
		})
		if err != nil {
			t.Fatal(err)
		}
		files, err := ob.Queue("c@a")
		if err != nil {
			t.Fatal(err)
		}
		items, err := files.Dequeue(t.Context(), 1)
		if err != nil || len(items) != 1 {
			t.Fatal(items, err)
		}
		var r reader
		o, release, err := r.open(t.Context(), files, newFile(items[0], time.Now()), hashFirst)
		if err != nil {
			t.Fatal(err)
		}
		if _, inMemory := o.Body.(*bytes.Reader); inMemory != held {
			t.Errorf("%d bytes: in memory %v, want %v", size, inMemory, held)
		}
		// Another file may have reused the buffer that this one was hashed in.
		lent := r.buffers.get(max(size, 1))
		if !held {
			clear(*lent)
		}
		for range 2 { // a request may be sent twice
			body, err := io.ReadAll(io.NewSectionReader(o.Body, 0, o.Size))
			if err != nil || !bytes.Equal(body, content) || *o.Digest != sha256.Sum256(body) {
				t.Errorf("%d bytes: the body does not match the file or the digest: %v", size, err)
			}
		}
		release()
		if _, err := o.Body.ReadAt(make([]byte, 1), 0); !held && err == nil {
			t.Errorf("%d bytes: still open", size)
		}
		if err := ob.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOnlyAFirstAttemptIsHashedWhileItIsSent(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*file)
		want   bool
	}{
		{"first attempt", func(*file) {}, true},
		{"small enough to hash before", func(d *file) { d.item.Size-- }, false},
		{"second attempt", func(d *file) { d.attempts = 1 }, false},
		{"to be resumed", func(d *file) { d.resume = true }, false},
		{"digest known", func(d *file) { d.digest = &spool.Digest{} }, false},
	} {
		d := &file{item: outbox.Item{Size: minStreamedSize}}
		tc.change(d)
		if got := mayStream(d); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestBuffersHaveTheRequestedSizeAndKeepTheirClass(t *testing.T) {
	var b buffers
	for _, n := range []int64{0, 1, 1023, 1024, 1025, 100 << 10, schedule.MaxSmallSize - 1, schedule.MaxSmallSize} {
		p := b.get(n)
		if int64(len(*p)) != n || int64(cap(*p)) < n {
			t.Errorf("asked for %d, got %d of %d", n, len(*p), cap(*p))
		}
		if c := classOf(int64(cap(*p))); c != classOf(n) || c >= classCount {
			t.Errorf("taken from class %d, returned to %d", classOf(n), c)
		}
		b.put(p)
	}
}

func TestRequestsReleaseTheirDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.cfg.OpenFiles = NewOpenFiles(80)
		for i := range 50 {
			if err := os.WriteFile(filepath.Join(b.dir, strconv.Itoa(i)), make([]byte, schedule.MaxBufferedSize+1), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeUnreachable) })
		b.start()
		b.advance(time.Minute)
		b.net.setResponder(nil)
		b.advance(time.Hour)
		b.stop()
		if got, free := len(b.net.received("a")), b.cfg.OpenFiles.free; got != 50 || free != 20 {
			t.Errorf("%d of 50 files have arrived, and %d of 20 may be opened", got, free)
		}
	})
}
