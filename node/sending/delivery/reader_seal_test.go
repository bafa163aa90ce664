package delivery

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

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
				_, releaseNext, err := r.open(t.Context(), files, newFile(item, time.Now()), mode)
				defer releaseNext()
				if !errors.Is(err, outbox.ErrCorrupt) {
					t.Errorf("the next attempt gets %v, want ErrCorrupt", err)
				}
			})
		})
	}
}
