package each

import (
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
)

func (res Result) isRejectedLogin() bool {
	return res.failure != nil && res.failure.CredentialsChanged != nil
}

// beginLoginWait pauses all files after a rejected login.
func (r *runner) beginLoginWait(res Result) {
	r.login = connector.NewLoginWait(res.failure, r.cfg.seams.scaled(connector.LoginPause))
	f := r.login.Failure
	r.status.set(&r.blocker, connector.BlockerOf(f))
	if r.lastCause != f.Error() || !r.isPaused {
		r.lastCause = f.Error()
		r.reportError(fmt.Errorf("%w; all files wait without using up an attempt", f))
	}
	r.isPaused = true
	r.pauses.Reset()
	if r.check != neverChecked {
		r.check = checkFailed
	}
}

// waitsForLogin reports whether the wait after a rejected login continues. If so, it arranges for loop
// to wake and ask again.
func (r *runner) waitsForLogin() bool {
	if r.login == nil {
		return false
	}
	if !r.login.IsOver() {
		r.resume = time.After(r.cfg.seams.second)
		return true
	}
	r.login = nil
	r.pausedUntil = time.Now()
	return false
}
