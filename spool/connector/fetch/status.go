package fetch

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Status is what a fetcher reports to the node. Every client of the node may read it, so it contains no secret.
type Status struct {
	Source string `json:"source"` // see remote.Source.Location
	// IsService is set if the process should run permanently. Otherwise Due is when a further run is
	// overdue, or zero if none is expected.
	IsService bool      `json:"service,omitempty"`
	Due       time.Time `json:"due,omitzero"`
	// LastRound is the end of the last round that nothing has blocked, or zero.
	LastRound time.Time `json:"last_round,omitzero"`
	Blocked   Problem   `json:"blocked,omitzero"`   // what has blocked the last round
	Failed    Files     `json:"failed,omitzero"`    // the files that could not be fetched or removed
	NotReady  Files     `json:"not_ready,omitzero"` // the files that keep changing, lack their done file or have a temporary name
	// Partial counts the files that have grown after their download, and describes the last. See PartialNotice.
	Partial Files `json:"partial,omitzero"`
	// Starts counts the processes that have started since a round last ended or made progress, and FirstStart is the
	// start of the first. They reveal a fetcher that is killed in every round, for example by a time limit.
	Starts     int       `json:"starts,omitempty"`
	FirstStart time.Time `json:"first_start,omitzero"`
}

// Problem is a cause with its remedy. The zero value means none.
type Problem struct {
	Cause  remote.Cause `json:"cause,omitempty"` // empty for most errors of the local disk
	Reason string       `json:"reason,omitempty"`
	Remedy string       `json:"remedy,omitempty"`
	Since  time.Time    `json:"since,omitzero"`
}

// Files counts remote files, and describes the problem of one of them.
type Files struct {
	Count   int    `json:"count"`
	Example string `json:"example"`
	Problem
}

func problemOf(err error, since time.Time) Problem {
	b := connector.BlockerOf(err)
	return Problem{Cause: b.Cause, Reason: b.Reason, Remedy: b.Remedy, Since: since}
}

// fitted returns the status with texts that are short enough for a report, even if JSON escapes many of their bytes.
func (s Status) fitted() Status {
	texts := []*string{
		&s.Source, &s.Blocked.Reason, &s.Blocked.Remedy, &s.Failed.Example, &s.Failed.Reason, &s.Failed.Remedy, &s.NotReady.Example,
		&s.NotReady.Reason, &s.NotReady.Remedy, &s.Partial.Example, &s.Partial.Reason, &s.Partial.Remedy,
	}
	for maxBytes := spool.MaxPathBytes; ; maxBytes /= 2 {
		for _, text := range texts {
			*text = connector.Truncate(*text, maxBytes)
		}
		if text, _ := json.Marshal(s); len(text) <= connector.ReportBytes { // WriteReport returns any error
			return s
		}
	}
}

// openStatus announces the fetcher to the node. The problems of the previous run remain until the first round ends,
// so that runs from cron show how long a problem has lasted. A run without a schedule does not change when the
// node expects the fetcher. Otherwise a test by hand would hide a stopped service.
func (f *fetcher) openStatus(isService bool) {
	f.status, _, _ = connector.ReadReport[Status](f.store.Stage, statusName) // writeStatus reports an unusable file
	f.status.Source = f.cfg.location
	if f.cfg.Next != nil {
		f.status.IsService = isService
		f.status.Due = time.Time{}
	}
	f.status.Starts++
	f.status.FirstStart = cmp.Or(f.status.FirstStart, time.Now())
	f.writeStatus()
	f.store.grantAccess(statusName)
	f.trackProgress()
	if file, err := f.store.Stage.Append(statusName); err == nil { // the node must know the fetcher after a power cut
		_ = file.Sync()
		_ = file.Close()
	}
}

// trackProgress reports the progress of the rounds, so that the node notices a round that hangs. Downloaded bytes and
// the result for any file count as progress. The pages of a listing do not, because a faulty server could send them for ever.
func (f *fetcher) trackProgress() {
	var err error
	f.tracker, err = connector.Track(f.store.Stage)
	if err != nil {
		f.warnOnce(statusName, fmt.Errorf("cannot report the status to the node: %w", err))
	}
	f.store.grantAccess(connector.ActivityName)
	task := f.tracker.Begin("", 0)
	report := f.cfg.Report
	f.cfg.task = task
	f.cfg.Report = func(r Result) {
		task.Advance()
		report(r)
	}
}

// updateStatus records the result of a round. It reports whether this process is blocked for a new reason.
func (f *fetcher) updateStatus(blocked error) (isNew bool) {
	now := time.Now()
	s := &f.status
	s.resetStarts()
	if blocked == nil {
		f.endBlocker()
		s.LastRound = now
		s.NotReady = f.describeNotReady(now)
	} else {
		s.Blocked = problemOf(blocked, cmp.Or(s.Blocked.Since, now))
		cause := disk.RootCauseText(blocked)
		isNew = cause != f.lastBlocked
		f.lastBlocked = cause
	}
	if len(f.failures.files) > 0 || blocked == nil {
		f.updateFailed()
	}
	f.writeStatus()
	return isNew
}

// updateStatusDuringRound ends the report of an earlier blocker. The round that follows an outage can take hours.
func (f *fetcher) updateStatusDuringRound() {
	f.status.resetStarts()
	f.endBlocker()
	if len(f.failures.files) > 0 {
		f.updateFailed()
	}
	f.writeStatus()
}

// advance records that the round has published a file or continued a large one.
func (f *fetcher) advance() {
	f.advanced = true
	if f.status.Starts > 0 {
		f.status.resetStarts()
		f.writeStatus()
	}
}

func (s *Status) resetStarts() {
	s.Starts = 0
	s.FirstStart = time.Time{}
}

func (f *fetcher) endBlocker() {
	if f.lastBlocked != "" && f.cfg.OnResume != nil {
		f.cfg.OnResume()
	}
	f.status.Blocked = Problem{}
	f.lastBlocked = ""
}

func (f *fetcher) updateFailed() {
	failed := f.failures.describe()
	if failed.Count > 0 && connector.Truncate(failed.Example, spool.MaxPathBytes) == f.status.Failed.Example {
		failed.Since = f.status.Failed.Since // an earlier process may have seen it fail
	}
	f.status.Failed = failed
}

// describeNotReady describes the files that are not ready. The example is the file that has waited longest.
func (f *fetcher) describeNotReady(now time.Time) (files Files) {
	known, last := f.notReadySince, f.status.NotReady
	f.notReadySince = make(map[string]time.Time, len(f.notReady))
	for _, v := range f.notReady {
		since := cmp.Or(known[v.Name], now)
		if connector.Truncate(v.Name, spool.MaxPathBytes) == connector.Truncate(last.Example, spool.MaxPathBytes) {
			since = cmp.Or(last.Since, since) // an earlier process may have seen it
		}
		f.notReadySince[v.Name] = since
		if files.Since.IsZero() || since.Before(files.Since) {
			files.Example = v.Name
			files.Since = since
		}
	}
	files.Count = len(f.notReady)
	if files.Count > 0 {
		files.Reason, files.Remedy = f.whyNotReady(files.Example)
	}
	return files
}

func (f *fetcher) writeStatus() {
	if !f.status.IsService && f.cfg.Next != nil { // one run may be late or missing
		f.status.Due = f.cfg.Next(f.cfg.Next(time.Now()))
	}
	if err := connector.WriteReport(f.store.Stage, statusName, f.status.fitted()); err != nil {
		f.warnOnce(statusName, fmt.Errorf("cannot report the status to the node: %w", err))
	}
}

// closeStatus withdraws the status of a source that has never been listed, such as a mistyped URL. A run
// that announces further runs keeps it.
func (f *fetcher) closeStatus() {
	f.tracker.Close()
	if _, err := f.store.Stage.Stat(ledgerName); errors.Is(err, fs.ErrNotExist) && f.status.Due.IsZero() {
		_ = f.store.Stage.Remove(statusName) // otherwise the node reports it, with the remedy
	}
}

// Retire removes the status of a source that is no longer fetched. It publishes the finished downloads, and keeps
// the partial ones as dead letters if they may be the only copy. The record of versions remains, so that a later start
// repeats no file. location is the result of remote.Source.Location.
//
// Retire returns fs.ErrNotExist if the outbox has no such fetcher, and spool.ErrLocked if it is running.
func Retire(outbox, location string) error {
	if _, err := os.Stat(filepath.Join(outbox, fetchDir, shortHash(location))); err != nil {
		return err
	}
	_, err := withFetcher(Config{Out: outbox, Parallel: 1, location: location}, func(f *fetcher) error {
		if err := f.emptyStage(); err != nil {
			return err
		}
		return errors.Join(disk.RemoveIfExists(f.store.Stage, statusName), f.store.Stage.Sync())
	})
	return err
}

// Fetcher is the state of a fetcher as the node sees it.
type Fetcher struct {
	Status
	IsRunning bool
	// LastProgress is when the running process last made progress, or when its next round begins. It is zero if unknown.
	LastProgress time.Time
}

// IsMissing reports whether the fetcher should be running, or should have run by now.
func (f Fetcher) IsMissing() bool {
	isOverdue := !f.Due.IsZero() && time.Now().After(f.Due)
	return !f.IsRunning && (f.IsService || isOverdue)
}

// InterruptedSince returns when the first of several consecutive processes started that have all ended without
// finishing a round or making progress. It is zero after fewer than two, because one interruption is an ordinary stop.
func (f Fetcher) InterruptedSince() time.Time {
	interrupted := f.Starts
	if f.IsRunning {
		interrupted--
	}
	if interrupted < 2 {
		return time.Time{}
	}
	return f.FirstStart
}

// Fetchers returns the fetchers of an outbox that are not retired, sorted by source. It changes nothing and
// needs only read access. After an error it still returns the fetchers that it could read.
func Fetchers(outbox string) (all []Fetcher, err error) {
	err = eachSource(outbox, func(dir disk.Dir) error {
		s, ok, err := connector.ReadReport[Status](dir, statusName)
		if !ok && err == nil { // it may have been overwritten during the read
			s, ok, err = connector.ReadReport[Status](dir, statusName)
		}
		if !ok {
			return err
		}
		isRunning, err := connector.IsRunning(dir)
		if err != nil {
			return err
		}
		activity, err := connector.ReadActivity(dir)
		all = append(all, Fetcher{Status: s, IsRunning: isRunning, LastProgress: activity.Since})
		return err
	})
	slices.SortFunc(all, func(a, b Fetcher) int { return strings.Compare(a.Source, b.Source) })
	return all, err
}

// eachSource calls visit with the directory of each source of an outbox. It continues after an error.
func eachSource(outbox string, visit func(disk.Dir) error) error {
	root, err := disk.Open(outbox)
	if err != nil {
		return err
	}
	parent, err := root.Sub(fetchDir, false)
	_ = root.Close() // like the other directories, it is only read
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = parent.Close() }()
	var errs []error
	err = disk.Each(parent, func(e disk.Entry) error {
		if !e.Type.IsDir() {
			return nil
		}
		if err := withSub(parent, e.Name, visit); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		return nil
	})
	return errors.Join(append(errs, err)...)
}

// withSub calls do with an open subdirectory.
func withSub(parent disk.Dir, name string, do func(disk.Dir) error) error {
	dir, err := parent.Sub(name, false)
	if err != nil {
		return err
	}
	return errors.Join(do(dir), dir.Close())
}
