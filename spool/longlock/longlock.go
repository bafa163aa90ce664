// Package longlock provides the lock for a holder that waits for a timeout, a request or a connection.
//
// A goroutine that waits for a [sync.Mutex] stops the clock of testing/synctest. If the holder needs time to pass, a
// test in simulated time then hangs. Use a [sync.Mutex] for all other locks, because it is faster.
package longlock

import "sync"

// Mutex is a mutual exclusion lock that is implemented with a channel. The zero value is unlocked.
type Mutex struct {
	create sync.Once
	held   chan struct{} // capacity 1; full while the lock is held
}

// Lock waits until the lock is free, and acquires it.
func (m *Mutex) Lock() {
	m.create.Do(func() { m.held = make(chan struct{}, 1) })
	m.held <- struct{}{}
}

// TryLock acquires the lock if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool {
	m.create.Do(func() { m.held = make(chan struct{}, 1) })
	select {
	case m.held <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock releases the lock. It panics if the lock is not held.
func (m *Mutex) Unlock() {
	select {
	case <-m.held:
	default:
		panic("longlock: unlock of an unlocked Mutex")
	}
}
