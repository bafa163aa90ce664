package each

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const recordVersion = 1

// sentRecord is a file in sent/. Its name is the fingerprint of the input.
type sentRecord struct {
	Version int    `json:"version"`
	Input   string `json:"input"` // the path in the inbox
	Progress
}

// sentRecords stores the Progress of deliveries. It is safe for concurrent use.
type sentRecords struct {
	dir  disk.Dir // sent/; nil without a destination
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

func (s *sentRecords) read(fingerprint string) (rec sentRecord, err error) {
	text, err := disk.ReadSmall(s.dir, fingerprint, 1<<16)
	if err == nil && !json.Valid(text) { // a crash has interrupted its creation, so nothing relies on it
		return rec, cmp.Or(s.remove(fingerprint), fs.ErrNotExist)
	}
	if err == nil && (json.Unmarshal(text, &rec) != nil || rec.Version != recordVersion) {
		err = fmt.Errorf("%s/%s has a format that this version of bucket-relay does not support: %.60q", s.dir.Path(), fingerprint, text)
	}
	return rec, err
}

// load returns the saved Progress, or zero. It writes an existing record again, because a killed process
// may have synced neither its content nor its name.
func (s *sentRecords) load(fingerprint string) (Progress, error) {
	rec, err := s.read(fingerprint)
	if errors.Is(err, fs.ErrNotExist) {
		return Progress{}, nil
	}
	if err != nil {
		return Progress{}, err
	}
	return rec.Progress, s.save(fingerprint, rec.Input, rec.Progress)
}

// save durably writes a record, or removes it if p is zero.
func (s *sentRecords) save(fingerprint, input string, p Progress) error {
	if p == (Progress{}) {
		return errors.Join(s.remove(fingerprint), s.dir.Sync())
	}
	text, err := json.Marshal(sentRecord{recordVersion, input, p})
	if err != nil {
		return err
	}
	text = append(text, '\n')
	switch err := disk.CreateFile(s.dir, fingerprint, text, 0o640); { // cheaper than ReplaceFile
	case errors.Is(err, fs.ErrExist):
		return disk.ReplaceFile(s.dir, fingerprint, text, 0o640)
	case err != nil:
		return err
	}
	return s.dir.Sync()
}

// remove removes a record. If a crash undoes that, the next start removes it as an orphan.
func (s *sentRecords) remove(fingerprint string) error {
	return disk.RemoveIfExists(s.dir, fingerprint)
}

// removeOrphanedRecords removes the records whose files are done or were removed, with their traces
// on the server. A failure on the server is reported, and the next start tries again.
func (r *runner) removeOrphanedRecords() error {
	sent := &r.store.sent
	var dead map[string]bool // read before the inbox, to which `dead retry` may move a file
	return disk.Each(sent.dir, func(e disk.Entry) (err error) {
		if strings.HasPrefix(e.Name, disk.NewPrefix) {
			return sent.remove(e.Name)
		}
		if dead == nil {
			if dead, err = r.deadInputs(); err != nil {
				return err
			}
		}
		rec, err := sent.read(e.Name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || dead[rec.Input] {
			return err
		}
		if waiting, err := r.isWaiting(rec.Input); waiting || err != nil {
			return err
		}
		if err := r.cfg.To.Abandon(r.ctx, rec.Progress); err != nil {
			r.reportError(fmt.Errorf("cannot remove the unfinished upload of %q: %w", rec.Input, err))
			return nil
		}
		return sent.remove(e.Name)
	})
}

// deadInputs returns the paths of the dead letters that keep their records.
func (r *runner) deadInputs() (map[string]bool, error) {
	paths := map[string]bool{}
	return paths, DeadLetters{r.cfg.Inbox}.Each(r.ctx, func(d Dead) error {
		paths[d.Name] = paths[d.Name] || d.Code != string(InDoubt)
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
