package inbox

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// S3, S4 and S5 are four syncs, one after the other. A small file that comes alone to an idle
// inbox waits for the time of one: it goes into the spare, an empty file in stage/ whose name is
// durable already, and its row is written ahead meanwhile. The row is committed between S7 and S8.
//
// Such a row says "published, if the spare is gone". So nothing but the rename into the inbox may
// remove the spare while a row can count, and no new one is made before the row is committed.
// While the spare is there the row promises nothing: the file stays in memory, and can take the
// usual way at any time.
//
//	Gone ── renewSpare ─▶ Ready ── fillSpare ─▶ Used ── publishSpare ─▶ Moving ── commit ─▶ Gone
//	                                              └── dropSpare ─▶ Gone    ├── recovery ─▶ Gone
//	                                                                       └── the rename is refused ─▶ Used

const (
	// spareName is that of a file without a key, which every release removes at a start.
	spareName = plainPrefix + "00000000000000000000000000000001"
	// spareBytes is the largest file that goes into the spare.
	spareBytes = 64 << 10
	// idleAfter is how long after its last group an inbox is idle. A busier one
	// has no use for two syncs more with each file.
	idleAfter = 5 * time.Millisecond
	// lookLasts is how long the spare may wait for its sender before the inbox is looked for again. In
	// a group, syncs that take as long lie between that look and the rename.
	lookLasts = time.Millisecond
)

type spareState uint8

const (
	spareGone   spareState = iota // no row counts; a file of that name is a leftover
	spareReady                    // empty, and durable
	spareUsed                     // it may have bytes, and a row; it was not published
	spareMoving                   // it may be published, and only its row can tell
)

// spare is what the publisher knows of the spare file.
type spare struct {
	state  spareState // guarded by turn, like the next three
	wanted bool       // a file came that has used it, or could have
	warned bool       // the log has told of a failure
	filled time.Time  // when the holder got it
	// holder is whose bytes and row are durable, until it ends or a transaction voids the row.
	holder atomic.Pointer[staging]
	// stale says that a stage file was removed since the spare was made. A power cut could
	// bring it back, and recovery would take it for the file of a row with its key.
	stale atomic.Bool
}

// mayUseSpare reports whether a file is one for the spare. Without a reserve the commit may find no
// room, and it is better to refuse the file than to leave it in doubt.
func (s *staging) mayUseSpare() bool {
	return s.whole.Alone && s.whole.Size > 0 && s.whole.Size <= spareBytes && s.in.cfg.ReserveBytes >= 0
}

// fillSpare is S2 to S5 for the whole text of a file, and reports whether they were taken.
func (p *publisher) fillSpare(s *staging, text []byte) bool {
	if !p.turn.TryLock() {
		return false
	}
	defer p.turn.Unlock()
	in := p.in
	if time.Since(p.lastGroup) < in.cfg.seams.idleAfter || in.index.trouble() != nil {
		return false
	}
	p.spare.wanted = true
	if p.spare.state != spareReady || p.spare.stale.Load() {
		return false
	}
	if _, err := in.dirs.stage.Stat(s.key.stageName()); !errors.Is(err, fs.ErrNotExist) {
		return false // a part, which the usual way replaces
	}
	r, names := s.rowOf(int64(len(text)), sha256.Sum256(text)), newNames(in)
	names.look = true
	if names.choose(&r) != nil {
		return false
	}
	if !p.syncSpare(s, text, r) {
		_ = p.dropSpare() // else with the next one
		return false
	}
	disk.Crash(disk.PointSpareFilled)
	s.row, s.text, s.n = r, bytes.Clone(text), r.size
	p.spare.holder.Store(s)
	return true
}

// syncSpare writes bytes and row side by side, looks meanwhile whether the inbox is in its place, and
// reports whether all is well.
func (p *publisher) syncSpare(s *staging, text []byte, r row) bool {
	p.spare.state = spareUsed
	f, err := p.in.dirs.openSpare()
	if err != nil {
		return false // a job that removes old files has taken it
	}
	var rowErr, moved error
	var ahead sync.WaitGroup
	ahead.Go(func() { rowErr, moved = p.in.writeAhead(r), p.in.dirs.inPlace() })
	err = errors.Join(s.writeSpare(f, text), f.Close())
	ahead.Wait()
	p.spare.filled = time.Now()
	if err != nil || rowErr != nil && !errors.Is(rowErr, fs.ErrNotExist) {
		p.spareFailed(errors.Join(err, rowErr))
	}
	return errors.Join(err, rowErr, moved) == nil
}

// openSpare goes by the name: what was removed while the inbox was idle must not get a row.
func (d *dirs) openSpare() (disk.File, error) {
	f, err := d.stage.Append(spareName)
	if err != nil {
		return nil, err
	}
	if st := f.Opened(); st.Size != 0 || st.Links > 1 { // a backup by hard links would get the bytes, too
		return nil, errors.Join(fs.ErrExist, f.Close())
	}
	return f, nil
}

func (s *staging) writeSpare(f disk.File, text []byte) error {
	if _, err := f.Write(text); err != nil {
		return err
	}
	if err := s.setAttributes(f); err != nil {
		return err
	}
	if s.whole.MTime.IsZero() { // the time of the last access is that of the spare
		if err := f.SetTimes(time.Now()); err != nil {
			return err
		}
	}
	return f.Sync()
}

// spareFailed tells of what refuses nobody: once, until the spare has served again. A second
// error of the disk itself stops the inbox.
func (p *publisher) spareFailed(err error) {
	if !disk.IsFull(err) && !p.spare.warned {
		p.spare.warned = true
		p.in.log.Warn("spare file can't be used, files go on without it", "err", err, "remedy", "check the disk of the inbox")
	}
	if errors.Is(err, syscall.EIO) {
		p.syncFailed(err)
	}
}

// publishSpare is S6 to S8 for the file in the spare. It reports whether the file has its
// answer; if not, it is not in the inbox.
func (p *publisher) publishSpare(s *staging) bool {
	p.turn.Lock()
	defer p.turn.Unlock()
	defer passPanicOn()
	if p.spare.holder.Load() != s || p.in.index.trouble() != nil {
		return false
	}
	if time.Since(p.spare.filled) > lookLasts && p.in.dirs.inPlace() != nil {
		return false
	}
	p.spare.holder.Store(nil)
	p.spare.state = spareMoving
	group, now := []*staging{s}, p.in.cfg.seams.now()
	stays, err := p.in.renameOne(spareName, s.row)
	if stays {
		p.spare.state = spareUsed
		return false
	}
	if err == nil {
		err = p.answer(group, now, true)
	}
	if err != nil {
		p.inDoubt(group, err)
	} else {
		p.spare.state, p.spare.warned = spareGone, false
	}
	p.lastGroup = time.Now()
	return true
}

// passPanicOn makes a panic end the process, as a panic in the publisher's goroutine does. Otherwise
// net/http would recover it, and the inbox would continue with a file in an unknown state.
func passPanicOn() {
	if broken := recover(); broken != nil {
		go func(text string) { panic(text) }(fmt.Sprintf("%v\n%s", broken, debug.Stack()))
		select {} // with the turn
	}
}

// leaveSpare gives a file that is in memory a stage file of its own.
func (s *staging) leaveSpare() error {
	if s.err = s.create(); s.err != nil {
		return s.err
	}
	if _, err := s.store(s.text); err != nil {
		s.err = diskError(err)
	}
	return s.err
}

// renewSpare makes a spare if one is wanted and none is ready or in use. After a failure the next
// file that wants one has it tried again.
func (p *publisher) renewSpare() {
	sp := &p.spare
	if sp.holder.Load() != nil || !sp.wanted || sp.state == spareReady && !sp.stale.Load() {
		return
	}
	sp.wanted = false
	if err := p.makeSpare(); err != nil {
		p.spareFailed(err)
	}
}

func (p *publisher) makeSpare() error {
	d := p.in.dirs
	if p.spare.state != spareGone {
		if err := p.dropSpare(); err != nil {
			return err
		}
	}
	p.spare.state = spareUsed // what is half made is dropped
	p.spare.stale.Store(false)
	if err := d.createAhead(); err != nil {
		return err
	}
	// Without a journal its name is not durable before it is itself.
	if err := disk.CreateFile(d.stage, spareName, nil, stageMode(p.in.cfg.FileMode)); err != nil {
		return err
	}
	disk.Crash(disk.PointSpareMade)
	if err := d.stage.Sync(); err != nil {
		return err
	}
	p.spare.state = spareReady
	return nil
}

// dropSpare removes the row for good, and then the spare. A row is not left lying that is of no more
// use: a job that removes old files could take the spare, which has the time of its source.
func (p *publisher) dropSpare() error {
	p.spare.holder.Store(nil)
	p.spare.state = spareUsed
	if err := p.in.dirs.dropAhead(); err != nil {
		return err
	}
	if err := disk.RemoveIfThere(p.in.dirs.stage, spareName); err != nil {
		return err
	}
	p.spare.state = spareGone
	return nil
}
