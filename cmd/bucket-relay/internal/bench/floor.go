package bench

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// floor measures the same copy as limit, plus the work that any relay of this kind must do: it
// claims each file by renaming it into a queue, syncs the queue, and computes the digest twice, as
// the uploader and the collector do. Any time that the relay takes beyond the floor is spent on the
// producer, the network and the ledger.
func (m measurement) floor(ctx context.Context, dir string) error {
	m.step("floor")
	path := filepath.Join(dir, "queue")
	if err := os.Mkdir(path, 0o750); err != nil {
		return err
	}
	queue, err := disk.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = queue.Close() }()
	return m.withCopier(ctx, dir, func(c copier, _ string) error {
		outbox := c.src
		c.src = queue
		c.digests = true
		begin := time.Now()
		err := c.inParts(ctx, func(ctx context.Context, first, end int) error {
			for i := first; i < end; i++ {
				if err := outbox.Rename(nameOf(i), queue, nameOf(i)); err != nil {
					return err
				}
			}
			if err := queue.Sync(); err != nil {
				return err
			}
			return c.copy(ctx, first, end)
		})
		m.row.Floor = append(m.row.Floor, time.Since(begin).Seconds())
		return err
	})
}
