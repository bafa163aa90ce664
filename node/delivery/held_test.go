package delivery

import (
	"bytes"
	"crypto/sha256"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Of what is under way only files up to schedule.MaxBufferedSize are in memory. Larger ones are
// hashed, and then read again by whoever sends them.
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
		items, err := files.Take(t.Context(), 1)
		if err != nil || len(items) != 1 {
			t.Fatal(items, err)
		}
		var r reader
		o, release, err := r.open(t.Context(), files, newFile(items[0], time.Now()), false)
		if err != nil {
			t.Fatal(err)
		}
		if _, inMemory := o.Body.(*bytes.Reader); inMemory != held {
			t.Errorf("%d bytes: in memory %v, want %v", size, inMemory, held)
		}
		// The buffer that it was hashed in may be another file's by now.
		lent := r.buffers.get(max(size, 1))
		if !held {
			clear(*lent)
		}
		for range 2 { // a request may be sent twice
			body, err := io.ReadAll(io.NewSectionReader(o.Body, 0, o.Size))
			if err != nil || !bytes.Equal(body, content) || *o.Digest != sha256.Sum256(body) {
				t.Errorf("%d bytes: not the file's, or not the digest's: %v", size, err)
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
