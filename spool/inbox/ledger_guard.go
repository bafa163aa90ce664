package inbox

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"
)

// guardedDB is a bbolt database whose transactions return an error if the file is damaged while it
// is open. bbolt panics on a damaged page, and reading its memory map faults if the disk fails.
// After the first such error, every transaction returns it. Safe for concurrent use.
//
// A failed commit in a damaged ledger still ends the process, because bbolt then walks the pages in its own goroutine.
type guardedDB struct {
	bolt *bbolt.DB
	file *os.File
	// damaged is called with a description of the damage. It returns the error for callers.
	damaged func(what string) error

	committed atomic.Int64 // the id of the last transaction that was committed

	// mu is held while a transaction begins and for the whole of a read. A panic in bbolt's Begin
	// leaves bbolt's own locks held, so no other call may be waiting for them.
	mu     sync.Mutex
	wedged bool // Begin has panicked; guarded by mu
	damage atomic.Pointer[error]
}

// View runs fn in a read-only transaction.
func (g *guardedDB) View(fn func(*bbolt.Tx) error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	tx, err := g.beginLocked(false)
	if err != nil {
		return err
	}
	return g.run(tx, fn)
}

// Update runs fn in a transaction and commits it unless fn returns an error.
func (g *guardedDB) Update(fn func(*bbolt.Tx) error) error {
	g.mu.Lock()
	tx, err := g.beginLocked(true)
	g.mu.Unlock()
	if err != nil {
		return err
	}
	return g.run(tx, func(tx *bbolt.Tx) error {
		id := tx.ID()
		if err := fn(tx); err != nil {
			return err
		}
		if err := tx.Commit(); err != nil {
			return err
		}
		g.committed.Store(int64(id))
		return nil
	})
}

// Sync makes the file durable.
func (g *guardedDB) Sync() error { return g.bolt.Sync() }

// Close waits for running transactions and closes the file. It may be called again.
func (g *guardedDB) Close() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.wedged {
		_ = g.file.Close() // bbolt's Close would block, so the memory map stays until the process ends
		return nil
	}
	return g.bolt.Close()
}

func (g *guardedDB) beginLocked(writable bool) (tx *bbolt.Tx, err error) {
	if damage := g.damage.Load(); damage != nil {
		return nil, *damage
	}
	want := g.committed.Load()
	if writable {
		want++
	}
	g.wedged = true
	err = g.guard(func() (err error) {
		tx, err = g.bolt.Begin(writable)
		g.wedged = false
		return err
	})
	if err == nil && int64(tx.ID()) < want {
		return nil, errors.Join(g.fail("its last transaction is lost"), g.guard(tx.Rollback))
	}
	return tx, err
}

// run calls fn and ends the transaction. It avoids bbolt's Update, which responds to a panic by
// walking the damaged pages in another goroutine.
func (g *guardedDB) run(tx *bbolt.Tx, fn func(*bbolt.Tx) error) error {
	defer func() { _ = g.guard(tx.Rollback) }() // returns ErrTxClosed after a commit
	return g.guard(func() error { return fn(tx) })
}

// guard calls fn and records a panic, a memory fault or an invalid row as damage.
func (g *guardedDB) guard(fn func() error) (err error) {
	defer faultsAsPanics()()
	defer func() {
		if recovered := recover(); recovered != nil {
			err = g.fail(describePanic(recovered))
		}
	}()
	if err = fn(); errors.Is(err, errCorruptRow) {
		return g.fail(err.Error())
	}
	return err
}

func (g *guardedDB) fail(what string) error {
	err := g.damaged(what)
	g.damage.CompareAndSwap(nil, &err)
	return err
}

// describePanic explains a value that was recovered from bbolt.
func describePanic(recovered any) string {
	if _, isFault := recovered.(interface{ Addr() uintptr }); isFault {
		return "a page cannot be read: the file was truncated or the disk failed"
	}
	return fmt.Sprint(recovered)
}
