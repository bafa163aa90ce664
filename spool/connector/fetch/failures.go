package fetch

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// maxBlocks is the number of consecutive rounds in which one file may block all others with a failure that
	// looks like the server's. The listings of those rounds have succeeded, so the file then takes the blame.
	maxBlocks = 3
	// maxBlamed is the number of consecutive files that may take the blame before the server counts as failed again.
	maxBlamed = 32
)

// failures tracks the files that could not be fetched or removed. It is not safe for concurrent use.
type failures struct {
	files map[string]*failedFile
	round int // counts the rounds

	// blocking is the last file that has blocked all others, and blocks counts how often it has.
	blocking remote.Version
	blocks   int
	blamed   int // the files that have taken the blame since the last successful download

	holdingBack remote.Version // the last file that has failed by itself with Config.Ordered
}

type failedFile struct {
	version   remote.Version
	failure   *remote.Failure
	since     time.Time
	round     int       // the last round in which it has failed
	restUntil time.Time // no download starts before this time
}

// fileFailure returns the Failure in err if it concerns only one file, and otherwise nil.
func fileFailure(err error) *remote.Failure {
	if f, ok := errors.AsType[*remote.Failure](err); ok && f.ConcernsFile() {
		return f
	}
	return nil
}

// blame returns the failure of a download if the file is at fault, and nil if it has succeeded or all files must
// wait. A transient failure first blocks all files, so that a short outage does not change their order.
func (all *failures) blame(v remote.Version, err error, advanced bool) *remote.Failure {
	f, ok := errors.AsType[*remote.Failure](err)
	if err == nil {
		all.blamed = 0
	}
	if !ok || !looksLikeOutage(f) {
		return fileFailure(err)
	}
	if advanced || all.blamed == maxBlamed {
		all.blocks = 0
		all.blamed = 0
		return nil
	}
	if known := all.files[v.Name]; known != nil && known.version.Same(v) && known.failure.Cause == f.Cause {
		return f
	}
	if all.blocks < maxBlocks && !all.blocking.Same(v) {
		all.blocking = v
		all.blocks = 0
	}
	all.blocks++
	if all.blocks < maxBlocks {
		return nil
	}
	all.blamed++
	return f
}

// looksLikeOutage reports whether a failure is probably the server's, although one file may cause it too.
func looksLikeOutage(f *remote.Failure) bool {
	return f.Cause.IsTransient() || (f.Cause == remote.Unexpected && !f.ConcernsFile())
}

// add records a failure, and reports whether it is news.
func (all *failures) add(v remote.Version, failure *remote.Failure) (isNew bool) {
	f := all.files[v.Name]
	if f == nil {
		f = &failedFile{since: time.Now()}
		all.files[v.Name] = f
	}
	isNew = f.failure == nil || f.failure.Reason != failure.Reason
	// These causes show only after a whole download. Repeating it in each round would hold up the other files.
	if f.failure != nil && f.version.Same(v) && (failure.Cause == remote.Damaged || failure.Cause == remote.Rejected) {
		f.restUntil = time.Now().Add(retry.Rejected.Limit())
	}
	f.version = v
	f.failure = failure
	f.round = all.round
	return isNew
}

// isResting reports whether a version must wait before its next download. It then still counts as failed.
func (all *failures) isResting(v remote.Version) bool {
	f := all.files[v.Name]
	if f == nil || !f.version.Same(v) || !time.Now().Before(f.restUntil) {
		return false
	}
	f.round = all.round
	return true
}

// endRound forgets the files that have not failed in a round that tried them all.
func (all *failures) endRound() {
	maps.DeleteFunc(all.files, func(_ string, f *failedFile) bool { return f.round != all.round })
	all.blocks = 0
	all.blamed = 0
}

// describe returns the number of failed files, with the file that has failed for the longest time.
func (all *failures) describe() Files {
	var first *failedFile
	for _, f := range all.files {
		if first == nil || cmp.Or(f.since.Compare(first.since), strings.Compare(f.version.Name, first.version.Name)) < 0 {
			first = f
		}
	}
	if first == nil {
		return Files{}
	}
	return Files{Count: len(all.files), Example: first.version.Name, Problem: problemOf(first.failure, first.since)}
}

// fail records that one file has failed in this round, and reports each new reason once.
func (f *fetcher) fail(v remote.Version, failure *remote.Failure) {
	if f.failures.add(v, failure) {
		result := resultOf(v, Failed)
		result.Cause = failure.Cause
		result.Why = failure.Error()
		f.cfg.Report(result)
	}
}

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
