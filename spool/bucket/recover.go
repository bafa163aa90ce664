package bucket

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Names that the Maker reserves. Outboxes ignore names that begin with a dot.
const (
	stateDir = ".bucket"
	lockName = "lock"
)

func (m *Maker) stageName() string { return "=" + m.cfg.Prefix }
func (m *Maker) stagePath() string { return filepath.Join(m.cfg.Dir, stateDir, m.stageName()) }

// openDirs opens the directory and its stage. The caller closes both.
func (m *Maker) openDirs(create bool) (dir, stage disk.Dir, err error) {
	if dir, err = m.cfg.open(m.cfg.Dir); err != nil {
		return nil, nil, err
	}
	stage, err = m.openStageIn(dir, create)
	if err != nil {
		if stage != nil { // the sync or the close of its parent has failed
			err = errors.Join(err, stage.Close())
		}
		return nil, nil, errors.Join(err, dir.Close())
	}
	return dir, stage, nil
}

// openStageIn opens the stage below dir. If create is set, it creates the missing directories.
func (m *Maker) openStageIn(dir disk.Dir, create bool) (stage disk.Dir, err error) {
	state, err := dir.Sub(stateDir, create)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	stage, err = state.Sub(m.stageName(), create)
	if err != nil {
		return nil, err
	}
	if !create {
		return stage, nil
	}
	return stage, state.Sync() // makes the stage's directory entry durable
}

// openStage locks the stage and recovers its content.
func (m *Maker) openStage() (err error) {
	m.cfg.Dir, err = filepath.Abs(m.cfg.Dir) // independent of later changes of the working directory
	if err != nil {
		return err
	}
	dir, stage, err := m.openDirs(true)
	if err != nil {
		return err
	}
	defer func() {
		_ = dir.Close()
		_ = stage.Close()
	}()
	m.lock, err = disk.LockFile(stage.Path(), lockName)
	if errors.Is(err, spool.ErrLocked) {
		return ErrLocked
	}
	if err != nil {
		return err
	}
	// Make the renames of a killed process durable before relying on them.
	if err := errors.Join(dir.Sync(), stage.Sync()); err != nil {
		return err
	}
	found := make(map[uint64]*slice) // by seq
	err = disk.Each(stage, func(e disk.Entry) error {
		s := &slice{}
		suffix := filepath.Ext(e.Name)
		_, _ = fmt.Sscanf(e.Name, "%d.%d.%d", &s.slot.day, &s.slot.n, &s.seq)
		switch {
		case strings.HasPrefix(e.Name, disk.NewPrefix):
			return stage.Remove(e.Name)
		case e.Name != s.file(suffix):
			return nil // the lock, or an unrelated file
		case suffix == suffixPart:
			return stage.Remove(e.Name)
		case found[s.seq] != nil:
			s = found[s.seq]
		}
		found[s.seq] = s
		s.journaled = s.journaled || suffix == suffixJournal
		s.whole = s.whole || suffix == suffixWhole
		return nil
	})
	if err != nil {
		return err
	}
	for _, seq := range slices.Sorted(maps.Keys(found)) {
		m.seq = seq // new slices continue after the highest
		if err := m.requeue(stage, found[seq]); err != nil {
			return err
		}
	}
	return nil
}

// requeue queues a recovered slice. It loads the entries from the journal unless a .whole file
// exists.
func (m *Maker) requeue(stage disk.Dir, s *slice) error {
	if s.journaled && !s.whole {
		data, err := disk.ReadSmall(stage, s.file(suffixJournal), math.MaxInt64-1)
		if err != nil {
			return err
		}
		s.entries, s.damaged = readJournal(data)
		if s.damaged {
			m.cfg.OnError(fmt.Errorf("%w: kept as %s; recovered the %d entries before the damage",
				ErrJournal, filepath.Join(stage.Path(), s.file(suffixDamaged)), len(s.entries)))
		}
	}
	for _, e := range s.entries {
		s.bytes += int64(len(e)) + entryOverhead
	}
	m.pending += s.bytes
	if s.journaled || s.whole {
		m.waiting = append(m.waiting, s)
	}
	return nil
}
