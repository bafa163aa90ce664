package outbox

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// bodyStore is the directory shared/, which holds the bodies of shared files. It is safe for concurrent use.
//
// The queue links of a file are durable before its body enters the directory, and the body has durably left
// before the last queue link is removed. A queue link without a body is therefore stale.
type bodyStore struct {
	dir   disk.SyncedDir
	count atomic.Int64 // bodies in dir
	// linkMu is held while a queue checks and removes a queue link. Lock order: linkMu before Queue.mu.
	linkMu  sync.Mutex
	damaged sync.Map // the last *CorruptError of each body, by its name; see repair.go
}

// load counts the bodies of earlier runs.
func (s *bodyStore) load() error {
	return disk.Each(s.dir.Dir, func(e disk.Entry) error {
		if isBody(e.Name) {
			s.count.Add(1)
		}
		return nil
	})
}

// bodyName is the name of a file in shared/.
func bodyName(id spool.ID) string { return strings.TrimSuffix(id.FileName(""), ".") }

// isBody reports whether a name in shared/ is the name of a body.
func isBody(name string) bool {
	_, _, rest, ok := spool.CutFileName(name + ".x")
	return ok && rest == "x"
}

// copyInto copies a body into a queue. The copy is complete and durable before it gets its name.
func (s *bodyStore) copyInto(q *Queue, body, name string) error {
	src, err := s.dir.Open(body)
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }()
	part := body + partSuffix
	if err := disk.RemoveIfExists(s.dir, part); err != nil {
		return err
	}
	if err := copyFile(src, s.dir, part); err != nil {
		return errors.Join(err, disk.RemoveIfExists(s.dir, part))
	}
	return s.dir.Rename(part, q.dir.Dir, name)
}
