package delivery

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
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
	"github.com/bucket-relay/bucket-relay/spool/disk"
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

func TestStagedFileIsOfferedWithTheDigestOfItsOriginal(t *testing.T) {
	dir := t.TempDir()
	ob, err := outbox.Open(t.Context(), outbox.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ob.Close() }()
	stagePath := t.TempDir()
	if err := os.WriteFile(filepath.Join(stagePath, "copy"), make([]byte, schedule.MaxSmallSize+1), 0o600); err != nil {
		t.Fatal(err)
	}
	stage, err := disk.Open(stagePath)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = stage.Close() }()
	original := spool.Digest{1}
	if err := ob.Enqueue(stage, []outbox.Staged{{Entry: "copy", Name: "f", To: []intake.Recipient{{Queue: "c@a"}}, Digest: &original}}); err != nil {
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
	o, release, err := newReader().open(t.Context(), files, newFile(items[0], time.Now()), hashStreamed)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if o.LateDigest != nil || o.Digest == nil || *o.Digest != original {
		t.Errorf("the offer has the digest %v, or hashes the copy again", o.Digest)
	}
	// The copy differs from that digest, so the collector rejects it. The retry must not take the copy's own digest.
	_, release, err = newReader().open(t.Context(), files, newFile(items[0], time.Now()), hashFirst)
	defer release()
	if !errors.Is(err, outbox.ErrCorrupt) {
		t.Errorf("the retry of a damaged copy has the error %v", err)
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

// The test damages a byte that the transfer has hashed. A sealer that hashed it again would record the damage as the
// file's content, and the next attempt would send it.
func TestSealContinuesTheHashOfALongTransfer(t *testing.T) {
	for name, mode := range map[string]hashMode{"hashed first": hashFirst, "hashed while it is sent": hashStreamed} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				dir, content := t.TempDir(), make([]byte, 1<<20)
				must(os.WriteFile(filepath.Join(dir, "f"), content, 0o600))
				ob, err := outbox.Open(t.Context(), outbox.Config{Dir: dir, Config: intake.Config{Ready: intake.Rename}})
				must(err)
				defer func() { must(ob.Close()) }()
				_, err = ob.Pick(t.Context(), 1, func(intake.File) intake.File { return intake.File{To: []intake.Recipient{{Queue: "c@a"}}} })
				must(err)
				files, err := ob.Queue("c@a")
				must(err)
				items, err := files.Dequeue(t.Context(), 1)
				must(err)
				item, r := items[0], newReader()

				o, release, err := r.open(t.Context(), files, newFile(item, time.Now()), mode)
				must(err)
				defer release()
				_, err = io.Copy(io.Discard, io.NewSectionReader(o.Body, 0, o.Size/2))
				must(err)
				paths, err := filepath.Glob(filepath.Join(dir, ".relay", "*", "*", item.ID.FileName(item.Name)))
				must(err)
				must(os.WriteFile(paths[0], append([]byte{1}, content[1:]...), 0))
				must(os.Chtimes(paths[0], item.MTime, item.MTime))

				ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
				defer cancel()
				ob.SealLoop(ctx)

				if mode == hashStreamed {
					if sum, err := o.LateDigest(); err != nil || sum != sha256.Sum256(content) {
						t.Errorf("the transfer ends with the digest %v, %v", sum, err)
					}
				}
				_, releaseNext, err := r.open(t.Context(), files, newFile(item, time.Now()), hashFirst) // as every retry
				defer releaseNext()
				if !errors.Is(err, outbox.ErrCorrupt) {
					t.Errorf("the next attempt gets %v, want ErrCorrupt", err)
				}
			})
		})
	}
}
