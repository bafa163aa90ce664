package each

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// sentRecords stores the Progress of deliveries and locks their fingerprints. It is safe for concurrent use.
type sentRecords struct {
	sentLog
	busy sync.Map // locked fingerprints, each with a channel that unlock closes
}

// lock waits until no other attempt has the fingerprint. Two copies of a file would share a record.
func (s *sentRecords) lock(fingerprint string) {
	for {
		other, taken := s.busy.LoadOrStore(fingerprint, make(chan struct{}))
		if !taken {
			return
		}
		<-other.(chan struct{})
	}
}

func (s *sentRecords) unlock(fingerprint string) {
	if done, ok := s.busy.LoadAndDelete(fingerprint); ok {
		close(done.(chan struct{}))
	}
}

// removeOrphanedRecords removes the records whose files are done or were removed, with their traces
// on the server. A failure on the server is reported, and the next start tries again.
func (r *runner) removeOrphanedRecords() error {
	records := r.store.sent.all()
	if len(records) == 0 {
		return nil
	}
	dead, err := r.deadInputs() // read before the inbox, to which `dead retry` may move a file
	if err != nil {
		return err
	}
	for _, rec := range records {
		if dead[rec.Input] {
			continue
		}
		if err := r.removeIfOrphaned(rec); err != nil {
			return err
		}
	}
	return nil
}

func (r *runner) removeIfOrphaned(rec sentRecord) error {
	if waiting, err := r.isWaiting(rec.Input); waiting || err != nil {
		return err
	}
	if err := r.cfg.To.Abandon(r.ctx, rec.Progress); err != nil {
		r.reportError(fmt.Errorf("cannot remove the unfinished upload of %q: %w", rec.Input, err))
		return nil
	}
	return r.store.sent.remove(rec.Fingerprint)
}

// deadInputs returns the paths of the dead letters that keep their records.
func (r *runner) deadInputs() (map[string]bool, error) {
	paths := map[string]bool{}
	return paths, DeadLetters{Inbox: r.cfg.Inbox}.Each(r.ctx, func(d Dead) error {
		paths[d.Name] = paths[d.Name] || d.Code != string(remote.InDoubt)
		return nil
	})
}

// isWaiting reports whether a file with the path is in the inbox or in backoff.
func (r *runner) isWaiting(path string) (bool, error) {
	if _, err := r.store.root.Stat(path); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, spool.ErrUnsafe) {
		return true, err
	}
	found, err := Find(r.cfg.Inbox, path)
	return len(found) > 0, err
}
