package diskguard

import "sync"

// Mutex is a lock whose holder may wait for a timeout, for example in [Task.Run], or for a request. It is a channel,
// because a wait for a [sync.Mutex] stops the clock of testing/synctest. The zero value is unlocked.
type Mutex struct {
	create sync.Once
	held   chan struct{} // capacity 1; full while the lock is held
}

// Lock waits until the lock is free, and acquires it.
func (m *Mutex) Lock() {
	m.create.Do(func() { m.held = make(chan struct{}, 1) })
	m.held <- struct{}{}
}

// Unlock releases the lock. It panics if the lock is not held.
func (m *Mutex) Unlock() {
	select {
	case <-m.held:
	default:
		panic("diskguard: unlock of an unlocked Mutex")
	}
}
