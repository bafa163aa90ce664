package connector

import (
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// LoginPause is the wait after a rejected login. By default, fail2ban bans a host after five failures
// within ten minutes, and a single login can log several failures.
const LoginPause = 15 * time.Minute

// LoginWait is the wait after a rejected login. It ends early when a credential file changes.
type LoginWait struct {
	// Failure is the rejection. Its remedy also explains the wait.
	Failure *remote.Failure
	until   time.Time
}

// NewLoginWait starts a wait of the given length. It returns nil unless f is a rejected login.
func NewLoginWait(f *remote.Failure, length time.Duration) *LoginWait {
	if f == nil || f.CredentialsChanged == nil {
		return nil
	}
	explained := *f
	explained.Remedy += fmt.Sprintf("; to avoid a ban, the next login waits for %s, or until a credential file is changed or touched", length)
	return &LoginWait{&explained, time.Now().Add(length)}
}

// IsOver reports whether the next login may follow. It reads the credential files.
func (w *LoginWait) IsOver() bool {
	return !time.Now().Before(w.until) || w.Failure.CredentialsChanged()
}
