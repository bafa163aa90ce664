package longlock

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimePassesWhileCallersWaitForAMutex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Mutex
		var callers sync.WaitGroup
		began := time.Now()
		for range 3 {
			callers.Go(func() {
				m.Lock()
				defer m.Unlock()
				time.Sleep(time.Second)
			})
		}
		callers.Wait()
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("three callers held the lock for a second each in %s", took)
		}
	})
}

func TestTryLockTakesOnlyAFreeMutex(t *testing.T) {
	var m Mutex
	if !m.TryLock() || m.TryLock() {
		t.Fatal("exactly the first of two calls must succeed")
	}
	m.Unlock()
	if !m.TryLock() {
		t.Error("the lock is not free after Unlock")
	}
}
