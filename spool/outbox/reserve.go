package outbox

import (
	"fmt"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/versions"
)

// reserveName is a directory of empty directories. On a full disk, removing one frees space for the
// queue directory or the queue link that a claim needs. Without claims, no file could leave and free more space.
// If one of several collectors is unavailable, its queue links stay, so only as many files can be claimed as the
// reserve has space for.
const (
	reserveName  = "reserve"
	reserveSlots = 8
)

type reserve struct {
	relay    disk.Dir
	versions *versions.Cache // given up before the reserve
	existed  bool            // the reserve existed when the outbox was opened
	used     atomic.Bool     // part of the reserve was used or could not be created
}

// fill replenishes the reserve as far as free space allows, and reports whether the reserve
// directory exists.
func (r *reserve) fill() bool {
	r.used.Store(false)
	exists, err := r.createSlots()
	if disk.IsFull(err) {
		r.used.Store(true) // the next Pick tries again
	}
	return exists
}

func (r *reserve) createSlots() (dirExists bool, err error) {
	d, err := r.relay.Sub(reserveName, true)
	if err != nil {
		return false, err
	}
	defer func() { _ = d.Close() }()
	for i := range reserveSlots {
		slot, err := d.Sub(fmt.Sprint(i), true)
		if err != nil {
			return true, err
		}
		_ = slot.Close() // nothing was written to it
	}
	return true, nil
}

// retryIfFull calls do. If the disk is full, it frees the previous versions and then parts of the reserve,
// and retries.
func (r *reserve) retryIfFull(do func() error) error {
	err := do()
	if disk.IsFull(err) {
		if freed := r.versions.Clear(); freed {
			err = do()
		}
	}
	if !disk.IsFull(err) {
		return err
	}
	d, openErr := r.relay.Sub(reserveName, false)
	if openErr != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	for i := 0; i < reserveSlots && disk.IsFull(err); i++ {
		if d.RemoveSub(fmt.Sprint(i)) == nil {
			r.used.Store(true)
			err = do()
		}
	}
	return err
}
