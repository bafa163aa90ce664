package store

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/bucket-relay/bucket-relay/spool/await"
)

// Store is a Disk whose writes are monitored. It is safe for concurrent use.
//
// Raft handles errors of the log store, but panics on errors of the stable store. A failed stable
// write therefore ends the calling goroutine, which is raft's main loop. This stops the raft
// server, and the failed callback informs the rest of the process.
type Store struct {
	Disk
	guard         guard
	speed         speed
	stop          sync.Once     // for StopWaiting
	bootstrapping atomic.Bool   // see Bootstrap
	voteTerm      atomic.Uint64 // of the vote that raft is storing; see storeVote
}

// New returns a Store that monitors d. It calls withdraw(true) when the node must leave raft, and
// withdraw(false) when the node may rejoin. It calls failed once, with an ErrDisk, when the store
// becomes permanently unwritable. The callbacks must not block or call the store.
func New(d Disk, withdraw func(withdrawn bool), failed func(error)) *Store {
	return &Store{Disk: d, guard: guard{withdraw: withdraw, failed: failed, stopped: make(chan struct{}), lastGood: time.Now()}}
}

// Problem describes what is wrong with the disk. It returns "" if the disk is healthy.
func (s *Store) Problem() string { return s.guard.problem() }

// Err returns an ErrDisk once the store is permanently unwritable, and nil before.
func (s *Store) Err() error {
	s.guard.mu.Lock()
	defer s.guard.mu.Unlock()
	return s.guard.poison
}

// The times for which a disk may be idle before it is probed. A probe costs 16 to 46 KiB of writes on ext4.
const (
	// LeaderProbeInterval applies while a hung disk would hold up other voters.
	LeaderProbeInterval = 6 * time.Second
	// ProbeInterval applies otherwise. Any write of raft detects a hung disk sooner.
	ProbeInterval = 10 * time.Minute
)

// ProbeLoop probes the idle disk. It returns when ctx ends or the disk fails.
func (s *Store) ProbeLoop(ctx context.Context, leadsOthers func() bool) {
	for await.Sleep(ctx, LeaderProbeInterval-s.guard.idle()%LeaderProbeInterval) {
		interval := ProbeInterval
		if leadsOthers() {
			interval = LeaderProbeInterval
		}
		if s.guard.idle() < interval {
			continue
		}
		if err := s.guard.do(ctx, "probe", s.speed.timed(1, s.Disk.Probe)); err != nil {
			return
		}
	}
}

// StopWaiting fails the writes that are waiting for free space. Call it before Close.
func (s *Store) StopWaiting() { s.stop.Do(func() { close(s.guard.stopped) }) }

// Close implements Disk. A hung or failed disk is left open until the process exits, because
// closing it could block.
func (s *Store) Close() error {
	if s.Problem() != "" {
		return nil
	}
	return s.Disk.Close()
}

// KeyTerm is the name under which raft stores the current term.
const KeyTerm = "CurrentTerm"

// Bootstrap calls the given function, which bootstraps raft. During the call, the store reports the
// term as zero if the log is empty.
//
// Raft does not bootstrap a server that has a term, and it writes the term before the first entry.
// A crash between these writes would leave a term without a log, and prevent bootstrap forever. The
// same state arises if this node votes for a server that is then lost before it sends an entry.
//
// Raft then sets the term to 1, which can lower it. "Bootstrap after a vote" in ../DESIGN.md explains why that is safe.
func (s *Store) Bootstrap(do func() error) error {
	s.bootstrapping.Store(true)
	defer s.bootstrapping.Store(false)
	return do()
}

// GetUint64 implements raft.StableStore.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	if s.bootstrapping.Load() && string(key) == KeyTerm {
		if last, err := s.LastIndex(); err != nil || last == 0 {
			return 0, err
		}
	}
	return s.Disk.GetUint64(key)
}

// StoreLog implements raft.LogStore.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	return s.write("write to the log", func() error { return s.Disk.StoreLogs(logs) })
}

// DeleteRange implements raft.LogStore.
func (s *Store) DeleteRange(from, to uint64) error {
	return s.write("truncate the log", func() error { return s.Disk.DeleteRange(from, to) })
}

// Set implements raft.StableStore.
func (s *Store) Set(key, value []byte) error {
	if string(key) == keyVoteCandidate {
		return s.storeVote(value)
	}
	return s.mustDo(func() error { return s.Disk.Set(key, value) })
}

// SetUint64 implements raft.StableStore. It skips a write of the current term. Raft makes that write
// at each start, which would then have to wait for a full disk.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if string(key) == keyVoteTerm {
		s.voteTerm.Store(value) // storeVote writes it
		return nil
	}
	if string(key) == KeyTerm {
		if stored, err := s.Disk.GetUint64(key); stored == value && (err == nil || errors.Is(err, raftboltdb.ErrKeyNotFound)) {
			return nil
		}
	}
	return s.mustDo(func() error { return s.Disk.SetUint64(key, value) })
}

// write monitors and measures one transaction.
func (s *Store) write(what string, transaction func() error) error {
	return s.guard.do(context.Background(), what, s.speed.timed(syncsPerWrite, transaction))
}

func (s *Store) mustDo(write func() error) error {
	if err := s.write("write the term or the vote", write); err != nil {
		runtime.Goexit()
	}
	return nil
}

// Raft's persistVote stores a vote in two writes: first its term, and then its candidate. A crash between them would
// leave the new term beside the candidate of an older vote. Raft repeats a stored vote without comparing the logs, so
// that candidate could win with a log that lacks committed entries.
//
// The Store therefore reverses the two writes. A crash then leaves the new candidate beside an older term. That vote is
// never repeated, because raft has stored the new current term before, and rejects requests for older terms.

// The names under which raft stores its last vote.
const (
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// storeVote writes a candidate, and then the term that SetUint64 has held back.
func (s *Store) storeVote(candidate []byte) error {
	if err := s.mustDo(func() error { return s.Disk.Set([]byte(keyVoteCandidate), candidate) }); err != nil {
		return err
	}
	return s.mustDo(func() error { return s.Disk.SetUint64([]byte(keyVoteTerm), s.voteTerm.Load()) })
}

// slowSync is the duration of a sync from which a disk counts as slow. A change then takes 200 ms or more.
const slowSync = 50 * time.Millisecond

// speed judges a disk by the fastest of its last three writes, so a single stall does not count. The zero value is a
// fast disk. It is safe for concurrent use.
type speed struct {
	mu     sync.Mutex
	recent [3]time.Duration // of one sync; the newest is last
	slow   time.Duration    // see Store.SlowSync
}

// timed returns a function that calls write, which makes the given number of syncs, and records its duration.
func (s *speed) timed(syncs time.Duration, write func() error) func() error {
	return func() error {
		start := time.Now()
		err := write()
		if err == nil {
			s.record(time.Since(start) / syncs)
		}
		return err
	}
}

// record adds a measurement. The verdict ignores small changes, because members gossip it.
func (s *speed) record(perSync time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	copy(s.recent[:], s.recent[1:])
	s.recent[len(s.recent)-1] = perSync
	fastest := slices.Min(s.recent[:])
	hasChanged := fastest >= s.slow*3/2 || fastest <= s.slow*2/3
	switch {
	case fastest >= slowSync && hasChanged:
		s.slow = fastest.Round(10 * time.Millisecond)
	case hasChanged:
		s.slow = 0
	}
}

// SlowSync returns the approximate duration of the recent syncs if the disk is slow, and otherwise 0.
func (s *Store) SlowSync() time.Duration {
	s.speed.mu.Lock()
	defer s.speed.mu.Unlock()
	return s.speed.slow
}
