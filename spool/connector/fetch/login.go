package fetch

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// rejectedLogin carries the pause after a rejected login from one call of Once to the next. Without it, a job that
// runs every minute would get its host banned or the account locked.
type rejectedLogin struct {
	Problem            // Since is the time of the login
	Credentials string `json:"credentials"` // see describeFiles
}

func (r rejectedLogin) failure() *remote.Failure {
	return &remote.Failure{
		Cause:  r.Cause,
		Reason: r.Reason,
		Remedy: fmt.Sprintf(
			"%s; to avoid a ban, --once does not log in again before %s UTC, unless a credential file is changed or touched",
			r.Remedy, r.Since.Add(connector.LoginPause).UTC().Format(time.TimeOnly)),
	}
}

// describeFiles returns a hash of the paths and modification times of files. It omits their content, because other
// users can read the hash and could test passwords against it.
func describeFiles(paths []string) string {
	var text []byte
	for _, path := range paths {
		if st, err := os.Stat(path); err == nil {
			absolute, _ := filepath.Abs(path) // the time alone also shows most changes
			text = fmt.Appendf(text, "%q %d\n", absolute, st.ModTime().UnixNano())
		}
	}
	return shortHash(string(text))
}

// recentRejection returns the failure of an earlier run if its pause still lasts, and otherwise nil.
func (f *fetcher) recentRejection(credentials string) *remote.Failure {
	last, _, _ := connector.ReadReport[rejectedLogin](f.store.Stage, loginName) // an unreadable file costs one login
	if age := time.Since(last.Since); last.Credentials != credentials || age < 0 || age >= connector.LoginPause {
		return nil
	}
	return last.failure()
}

// recordLogin begins a pause if the result of a run is a rejected login, and otherwise ends it. It returns the
// result, with an explanation of the pause.
func (f *fetcher) recordLogin(result error, credentials string) error {
	failure, _ := errors.AsType[*remote.Failure](result)
	if failure == nil || failure.CredentialsChanged == nil {
		_ = disk.RemoveIfExists(f.store.Stage, loginName) // it has no effect any more
		return result
	}
	last := rejectedLogin{Status{Blocked: problemOf(failure, time.Now())}.fitted().Blocked, credentials}
	if err := connector.WriteReport(f.store.Stage, loginName, last); err != nil {
		f.cfg.OnError(fmt.Errorf("the next run will repeat the rejected login: %w", err))
		return result
	}
	f.store.grantAccess(loginName)
	return last.failure()
}
