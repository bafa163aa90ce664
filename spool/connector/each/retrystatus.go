package each

import (
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// maxRetryTextBytes bounds each text of a RetryStatus, so that it fits in connector.ReportBytes when escaped.
const maxRetryTextBytes = 420

// RetryStatus describes the files whose upload or command has failed and will be retried. It includes those whose
// failure has blocked all files, because the next success clears the Blocker even if one file keeps failing.
// Every client of the node may read it, except for LastLine.
type RetryStatus struct {
	Files  int    `json:"files"`
	Oldest string `json:"oldest"` // the name of the file that failed first
	Since  int64  `json:"since"`  // when it did, as a Unix time; an estimate after a restart
	Reason string `json:"reason"` // why it failed the last time
	Remedy string `json:"remedy"`
	// IsCommand is set if the runner has a command instead of a destination.
	IsCommand bool `json:"command,omitempty"`
	// LastLine is the last line that the command printed for Oldest. It may quote the file, so it is only for operators.
	LastLine string `json:"last_line,omitempty"`
	// LogCommand is [Service.LogCommand] if IsCommand is set.
	LogCommand string `json:"log_command,omitempty"`
}

// openRetryStatus replaces the last runner's RetryStatus with the files that are in backoff. It omits
// a file whose path is too long for a directory entry. No attempt may be running.
func (r *runner) openRetryStatus() error {
	since := map[string]time.Time{}
	err := eachAttemptDir(r.store.each, func(sub disk.Dir, s backoffDir) error {
		first := r.firstFailure(s)
		return disk.Each(sub, func(e disk.Entry) error {
			if path, ok := cutBackoffName(e.Name); ok && e.Type.IsRegular() && len(since) < maxFailedFiles {
				since[path] = first
			}
			return nil
		})
	})
	r.failed.add(since)
	r.writeRetryStatus()
	return err
}

// firstFailure estimates from their backoffs when the files of a backoff directory first failed,
// so that a restart does not reset their age.
func (r *runner) firstFailure(s backoffDir) time.Time {
	first := time.Unix(s.due, 0)
	now := time.Now()
	for waits := range min(s.waits, r.cfg.Tries+maxTempFailWaits) {
		first = first.Add(-r.cfg.seams.backoff(waits + 1))
	}
	if s.waits == 0 || first.After(now) {
		return now
	}
	return first
}

func (r *runner) writeRetryStatus() {
	s := r.failed.status()
	if s.Files > 0 && r.cfg.To == nil {
		s.IsCommand = true
		s.LogCommand = r.cfg.Service.LogCommand
	}
	if err := connector.WriteReport(r.store.each, retriesFile, s); err != nil {
		r.reportOnce("cannot report the failed attempts to the node: "+err.Error(), retriesFile)
	}
}
