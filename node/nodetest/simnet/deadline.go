package simnet

import (
	"sync"
	"time"
)

// deadline limits the waits for a condition variable. The mutex of that variable guards it.
type deadline struct {
	at    time.Time // zero for none
	timer *time.Timer
}

// set replaces the deadline, and wakes the waiters of changed when it expires.
func (d *deadline) set(at time.Time, changed *sync.Cond) {
	d.at = at
	if d.timer != nil {
		d.timer.Stop()
	}
	switch {
	case at.IsZero():
	case d.isExpired():
		changed.Broadcast()
	case d.timer != nil:
		d.timer.Reset(time.Until(at))
	default:
		d.timer = time.AfterFunc(time.Until(at), func() {
			changed.L.Lock()
			defer changed.L.Unlock()
			changed.Broadcast()
		})
	}
}

func (d *deadline) isExpired() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }
