package each

import (
	"crypto/sha256"
	"fmt"
	"os"
	"time"
)

// loginWaitPauses is the wait after a rejected login as a multiple of seams.firstPause, and amounts to
// 15 minutes. By default, fail2ban bans a host after five failures within ten minutes, and a single
// login can log several failures.
const loginWaitPauses = 900

func (res Result) isRejectedLogin() bool {
	return res.failure != nil && res.failure.CredentialsChanged != nil
}

// beginLoginWait pauses all files after a rejected login.
func (r *runner) beginLoginWait(f *Failure) {
	wait := loginWaitPauses * r.cfg.seams.firstPause
	next := fmt.Sprintf("to avoid a ban, the next login waits for %s, or until a credential file is changed or touched", wait)
	r.status.set(&r.blocker, Blocker{Reason: f.Reason, Remedy: f.Remedy + "; " + next, Cause: f.Cause})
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

// WatchFiles returns a function that reports whether one of the files has been changed, touched,
// created or removed since the call. It ignores empty paths. A Destination calls WatchFiles before it
// reads its credentials, so that a change during the login is not missed.
func WatchFiles(paths ...string) (changed func() bool) {
	before := digestFiles(paths)
	return func() bool { return digestFiles(paths) != before }
}

// digestFiles hashes the modification times and the contents of files. It does not read a pipe or a
// device, because that could block or consume a secret.
func digestFiles(paths []string) [sha256.Size]byte {
	var state []byte
	for _, path := range paths {
		if st, err := os.Stat(path); err == nil && st.Mode().IsRegular() {
			content, err := os.ReadFile(path)
			state = fmt.Appendf(state, "%q %d %t %x\n", path, st.ModTime().UnixNano(), err == nil, sha256.Sum256(content))
		}
	}
	return sha256.Sum256(state)
}
