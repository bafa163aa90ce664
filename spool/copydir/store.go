package copydir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Names below an outbox; see the package comment.
const (
	stateName = ".copy"
	stageName = "stage"
	logName   = ledger.LogName
	// LogPath is the path of the log in its outbox. A copy of the file is usable even if it is made during a write.
	LogPath = stateName + "/" + logName
)

// store is the locked state directory in an outbox.
type store struct {
	*connector.Outbox
	withheld  disk.Dir
	lock      *os.File
	outboxDir string

	hasSyncAll   *bool // nil until it is tested
	checkedModes map[fs.FileMode]bool
}

func openStore(open func(string) (disk.Dir, error), outboxDir string) (*store, error) {
	dirs, err := connector.OpenOutbox(open, outboxDir, stateName, stageName)
	if err != nil {
		return nil, err
	}
	lock, err := connector.Lock(dirs.Parent)
	if err != nil {
		return nil, errors.Join(err, dirs.Close())
	}
	withheld, err := connector.DurableSub(dirs.Parent, withheldName)
	if err != nil {
		return nil, errors.Join(err, dirs.Close(), disk.Unlock(lock))
	}
	return &store{Outbox: dirs, withheld: withheld, lock: lock, outboxDir: outboxDir, checkedModes: map[fs.FileMode]bool{}}, nil
}

func (s *store) close() error { return errors.Join(s.withheld.Close(), s.Close(), disk.Unlock(s.lock)) }

// canSyncAll reports whether one sync can make all staged files durable. The first call tries it.
func (s *store) canSyncAll() bool {
	if s.hasSyncAll == nil {
		s.hasSyncAll = new(s.Stage.SyncAll() == nil)
	}
	return *s.hasSyncAll
}

// canClone reports whether the outbox's file system can make a reflink of a file.
func (s *store) canClone(original disk.File) bool {
	const name = largePrefix + "probe"
	f, err := s.Parent.Create(name, 0o600)
	if err != nil {
		return false
	}
	isClone := disk.Clone(f, original)
	_ = errors.Join(f.Close(), s.Parent.Remove(name)) // or the next recovery does
	return isClone
}

// checkMode rejects a file system that gives all files the same mode. It examines one copy of each mode.
func (s *store) checkMode(staged disk.File, mode fs.FileMode) error {
	if s.checkedModes[mode] {
		return nil
	}
	st, err := staged.Stat()
	if err != nil {
		return err
	}
	if spool.IsExecutable(st.Mode) != spool.IsExecutable(mode) {
		return fmt.Errorf("`tree` needs the executable bit, which the file system of %s does not store; move the staging area to another disk", s.outboxDir)
	}
	s.checkedModes[mode] = true
	return nil
}

// clearStage removes the staged files and returns their number. The files that step P3 has recorded become owed first.
func (s *store) clearStage(l *ledger.Ledger) (int, error) {
	left := map[string]bool{}
	err := disk.Each(s.Stage, func(e disk.Entry) error {
		left[e.Name] = true
		return nil
	})
	if err != nil || len(left) == 0 {
		return 0, err
	}
	for targets, names := range l.Staged() {
		for _, name := range names {
			if left[name] {
				l.Owe(keyOfStaged(name), targets.List())
			}
		}
	}
	if err := l.Commit(); err != nil {
		return 0, err
	}
	for name := range left {
		if err := s.Stage.Remove(name); err != nil {
			return 0, err
		}
	}
	return len(left), s.Stage.Sync() // a name that returned after a power cut would be owed again
}

func stagedName(batch string, e ledger.Entry, r ledger.Record) string {
	return fmt.Sprintf("%s.%d.%x", batch, e.Seq, r.Key[:])
}

func keyOfStaged(name string) (key ledger.Sum) {
	_ = key.UnmarshalText([]byte(name[strings.LastIndexByte(name, '.')+1:])) // no record has the zero key
	return key
}
