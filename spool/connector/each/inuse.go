package each

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool"
)

// On Windows and SMB, a file that another program holds open can be neither moved nor removed. Only that file waits: a new
// file stays in the inbox, a file in backoff stays in later/, and an attempt gives its slot to the next file.

// maxInUseAttempts limits the attempts that wait for their files without occupying a slot.
const maxInUseAttempts = 1000

// whileInUse repeats an operation of an attempt for as long as it fails with spool.ErrInUse, or until the runner stops.
func (r *runner) whileInUse(do func() error) (err error) {
	r.retryUntilDone(func() error {
		if err = do(); errors.Is(err, spool.ErrInUse) {
			return err
		}
		return nil
	})
	return err
}

// lendSlot lets another attempt start in place of the caller's, until the caller calls the result.
func (r *runner) lendSlot() (takeBack func()) {
	r.waitingInUse.Add(1)
	if r.finder != nil { // the wait for a share precedes it
		r.finder.Signal()
	}
	return func() { r.waitingInUse.Add(-1) }
}
