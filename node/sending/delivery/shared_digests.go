package delivery

import (
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// maxSharedDigests limits the files whose digests are remembered. A full table forgets a random file.
const maxSharedDigests = 4096

// sharedDigests lets the queues of a shared file hash it once. It is safe for concurrent use, and the zero value is ready.
type sharedDigests struct {
	mu    sync.Mutex
	files map[outbox.ContentID]*sharedDigest
}

type sharedDigest struct {
	mu  longlock.Mutex // held while the file is hashed
	sum *spool.Digest
}

// get returns the result of the first successful call of hash for the content.
func (s *sharedDigests) get(id outbox.ContentID, hash func() (*spool.Digest, error)) (*spool.Digest, error) {
	return s.entry(id).get(hash)
}

func (d *sharedDigest) get(hash func() (*spool.Digest, error)) (_ *spool.Digest, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.sum == nil {
		d.sum, err = hash()
	}
	return d.sum, err
}

func (s *sharedDigests) entry(id outbox.ContentID) *sharedDigest {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.files[id]; d != nil {
		return d
	}
	if s.files == nil {
		s.files = map[outbox.ContentID]*sharedDigest{}
	}
	for other := range s.files {
		if len(s.files) < maxSharedDigests {
			break
		}
		delete(s.files, other)
	}
	s.files[id] = &sharedDigest{}
	return s.files[id]
}
