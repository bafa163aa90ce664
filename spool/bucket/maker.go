package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// Maker collects entries and writes one file for each time slice that has entries. Create it with
// Open. It is safe for concurrent use.
//
// The wall clock at the time of Put determines an entry's slot. A slice ends when its slot ends,
// when an entry of another slot arrives (even an earlier one, if the clock was set back), when Put
// exceeds MaxPending, and at Close. One slot can therefore produce several files. While the first
// file exists, the second gets ~2 before the suffix, and so on. No file is ever replaced.
//
// A failed write is retried with a backoff of up to 30 s, and does not block other slices. A
// Maker without entries runs no timer.
type Maker struct {
	cfg  Config
	lock *os.File // the stage's lock file; nil if the Maker uses no stage

	loop  sync.WaitGroup
	close func() error // runs closeOnce at most once

	// mu guards the fields below. It is held while a record is written to the journal, because
	// records must be in the order of the entries, and a slice must not end after an entry is in
	// the journal but before it is in slice.entries.
	mu         sync.Mutex
	timer      *time.Timer   // wakes writeLoop to check for due slices
	current    *slice        // the slice that receives entries; nil if there is none
	waiting    []*slice      // unwritten slices, including current, oldest first
	pending    int64         // memory used by the waiting slices, in bytes
	seq        uint64        // seq of the newest slice
	spaceFreed chan struct{} // closed when pending decreases
	closed     bool
}

// entryOverhead is the memory charged per entry in addition to its bytes, so that the number of
// empty entries is bounded too.
const entryOverhead = 32

// Open returns a new Maker. It first recovers what an earlier Maker with the same Dir and Prefix
// left unwritten after a kill or a failed Close. Journals become files as if their slices had just
// ended.
//
// Errors: any from Config.Validate; ErrLocked; spool.ErrUnsafe if .bucket or the stage is not a
// directory; others if Dir is missing or not writable. A full disk is an error only for the first
// Open in Dir, which has to create the stage. A later Open succeeds, because space may become free
// before the slices are retried.
func Open(cfg Config) (*Maker, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	m := &Maker{cfg: cfg.withDefaults(), timer: time.NewTimer(0), spaceFreed: make(chan struct{})}
	m.close = sync.OnceValue(m.closeOnce)
	if cfg.Write == nil || m.cfg.Journal {
		if err := m.openStage(); err != nil {
			return nil, spool.ErrorAt("open", filepath.Clean(cfg.Dir), errors.Join(err, m.unlock()))
		}
	}
	m.loop.Go(m.writeLoop)
	return m, nil
}

// Put adds a copy of entry, which may be empty. With a journal, a nil error means that the entry
// survives a SIGKILL. Put blocks only for the write to the journal.
//
// Errors: ErrFull, ErrTooLarge, ErrClosed, or an error from writing the journal. After an error the
// entry was not accepted.
func (m *Maker) Put(entry []byte) error {
	_, err := m.put(entry)
	return err
}

// PutWait is like Put but waits instead of returning ErrFull. If ctx ends or the Maker is closed,
// it returns the context's cause or ErrClosed, and the entry was not accepted.
func (m *Maker) PutWait(ctx context.Context, entry []byte) error {
	for {
		spaceFreed, err := m.put(entry)
		if !errors.Is(err, ErrFull) {
			return err
		}
		select {
		case <-spaceFreed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// put implements Put. With ErrFull it returns a channel that is closed when memory has been freed.
func (m *Maker) put(entry []byte) (spaceFreed <-chan struct{}, err error) {
	need := int64(len(entry)) + entryOverhead
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.closed:
		return nil, ErrClosed
	case need > m.cfg.MaxPending || int64(len(entry)) > math.MaxUint32: // the limit of a record's length field
		return nil, fmt.Errorf("%w: it needs %d bytes, but the buffer for unwritten entries holds only %d", ErrTooLarge, need, m.cfg.MaxPending)
	case m.pending+need > m.cfg.MaxPending:
		m.endLocked() // otherwise no memory would be freed before the slot ends
		return m.spaceFreed, ErrFull
	}
	s, err := m.currentLocked(time.Now())
	if err == nil && s.journal != nil {
		if _, err = s.journal.Write(encodeRecord(entry)); err != nil {
			m.endLocked() // no record may follow a partial record
		}
	}
	if err != nil {
		return nil, fmt.Errorf("journal of slice %s: %w", s.slot, err)
	}
	s.entries = append(s.entries, bytes.Clone(entry))
	s.bytes += need
	m.pending += need
	return nil, nil
}

// currentLocked returns the slice for the given time, and starts it if needed.
func (m *Maker) currentLocked(now time.Time) (*slice, error) {
	at := slotAt(m.cfg.Unit, now)
	if m.current != nil && m.current.slot == at {
		return m.current, nil
	}
	m.endLocked()
	m.seq++
	s := &slice{slot: at, seq: m.seq}
	if m.cfg.Journal {
		if err := m.beginJournal(s); err != nil {
			return s, err
		}
	}
	// Compute the remaining time from the wall clock, but keep the monotonic reading in the
	// deadline. Setting the wall clock back must not delay the slice.
	s.due = now.Add(at.end(m.cfg.Unit).Sub(now))
	m.current = s
	m.waiting = append(m.waiting, s)
	m.timer.Reset(0)
	return s, nil
}

// endLocked makes the current slice, if there is one, due.
func (m *Maker) endLocked() {
	s := m.current
	if s == nil {
		return
	}
	if s.journal != nil {
		_ = s.journal.Close() // the kernel already has the data
	}
	m.current = nil
	s.due = time.Now()
	m.timer.Reset(0)
}

// writeLoop writes each slice when it is due, until Close.
func (m *Maker) writeLoop() {
	for s := m.next(); s != nil; s = m.next() {
		if err := m.write(s); err != nil {
			delay := s.backoff.Next(retry.Work)
			s.due = time.Now().Add(delay)
			m.cfg.OnError(fmt.Errorf("%w; retrying in %s", err, delay.Round(time.Millisecond)))
			continue
		}
		m.removeWritten(s)
	}
}

// next waits for a slice that is due, and ends it if it is the current one. It returns nil after
// Close, which writes the remaining slices itself and returns their errors.
func (m *Maker) next() *slice {
	m.mu.Lock()
	defer m.mu.Unlock()
	for !m.closed {
		if len(m.waiting) > 0 {
			s := slices.MinFunc(m.waiting, func(a, b *slice) int { return a.due.Compare(b.due) })
			left := time.Until(s.due)
			if left <= 0 {
				if s == m.current {
					m.endLocked()
				}
				return s
			}
			m.timer.Reset(left)
		}
		m.mu.Unlock()
		<-m.timer.C
		m.mu.Lock()
	}
	return nil
}

// removeWritten removes a written slice from the list and wakes callers of PutWait.
func (m *Maker) removeWritten(s *slice) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waiting = slices.DeleteFunc(m.waiting, func(e *slice) bool { return e == s })
	m.pending -= s.bytes
	if !m.closed {
		close(m.spaceFreed)
		m.spaceFreed = make(chan struct{})
	}
}

// Close ends the current slice and makes one last attempt to write all waiting slices. The error
// describes what could not be written and why. With a journal, the next Open recovers those entries.
// Without it, they are lost. If the only error is ErrUnsynced, everything is published. Later calls
// return the same error.
func (m *Maker) Close() error { return m.close() }

func (m *Maker) closeOnce() error {
	m.mu.Lock()
	m.closed = true
	m.endLocked()
	close(m.spaceFreed) // waiting PutWait calls return ErrClosed
	m.timer.Reset(0)
	m.mu.Unlock()
	m.loop.Wait()
	var failed []error
	var kept, lost int
	for _, s := range m.waiting {
		failed = append(failed, m.write(s))
		switch {
		case s.journaled || s.whole:
			kept++
		case !s.unsynced:
			lost += len(s.entries)
		}
	}
	if kept > 0 {
		failed = append(failed, fmt.Errorf("slices kept in %s for the next start: %d", m.stagePath(), kept))
	}
	if lost > 0 {
		failed = append(failed, fmt.Errorf("entries lost: %d", lost))
	}
	return errors.Join(append(failed, m.unlock())...)
}

func (m *Maker) unlock() error {
	if m.lock == nil {
		return nil
	}
	return disk.Unlock(m.lock)
}
