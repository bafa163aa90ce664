package each

import (
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/remote"
)

// loginWaitPauses is the wait after a rejected login as a multiple of seams.firstPause, and amounts to
// 15 minutes. By default, fail2ban bans a host after five failures within ten minutes, and a single
// login can log several failures.
const loginWaitPauses = 900

func (res Result) isRejectedLogin() bool {
	return res.failure != nil && res.failure.CredentialsChanged != nil
}

// beginLoginWait pauses all files after a rejected login.
func (r *runner) beginLoginWait(f *remote.Failure) {
	wait := loginWaitPauses * r.cfg.seams.firstPause
	next := fmt.Sprintf("to avoid a ban, the next login waits for %s, or until a credential file is changed or touched", wait)
	r.status.set(&r.blocker, newBlocker(f.Cause, f.Reason, f.Remedy+"; "+next))
	if r.lastCause != f.Error() || r.pause == 0 {
		r.lastCause = f.Error()
		r.reportError(fmt.Errorf("%w; all files wait without using up an attempt; %s", f, next))
	}
	r.loginChanged, r.pause, r.pausedUntil = f.CredentialsChanged, r.cfg.seams.firstPause, time.Now().Add(wait)
	if r.check != neverChecked {
		r.check = checkFailed
	}
}

// waitsForLogin reports whether the wait after a rejected login continues. If so, it arranges for loop
// to wake and ask again.
func (r *runner) waitsForLogin() bool {
	if r.loginChanged == nil {
		return false
	}
	now := time.Now()
	if now.Before(r.pausedUntil) && !r.loginChanged() {
		r.resume = time.After(r.cfg.seams.firstPause)
		return true
	}
	r.loginChanged, r.pausedUntil = nil, now
	return false
}
