package each

import (
	"errors"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file has what differs for a worker. With [Config.Cache], the runner's inputs are jobs, whose records their senders keep.

// claimJob enters an input that the runner has just claimed into the cache.
func (r *runner) claimJob(in *input) {
	in.kill = r.kill
	if r.cfg.Cache != nil {
		in.identify()
		in.run, in.kill = r.cfg.Cache.Claim(r.kill, in.trackingID(), in.try-1)
	}
}

// attemptJob is like attempt, but first waits until the cache allows the command.
func (r *runner) attemptJob(in *input) Result {
	if in.run == nil {
		return r.attempt(in)
	}
	defer in.run.End()
	if in.run.Await(r.ctx) == nil {
		return r.attempt(in)
	}
	defer r.store.release(in)
	res := Result{Name: in.path, Attempt: in.try, Outcome: PutBack, IsTracked: in.trackingID() != ""}
	r.settle(in, verdictFailed, commandResult{}, &command.Log{}, &res)
	return res
}

// isAbandoned reports whether the sender has ordered the deletion of the input. Without a cache, only [Stop] does that.
func (in *input) isAbandoned() bool { return in.isStopped() || (in.run != nil && in.run.IsAbandoned()) }

// recordRun reports to the cache how an unsuccessful attempt has ended. It must precede the move of the input, because the
// sender may withdraw the job right afterwards.
func (in *input) recordRun(v verdict, end commandResult, log *command.Log, res Result) {
	if in.run == nil {
		return
	}
	if res.Outcome == PutBack {
		if end.ran {
			in.run.Interrupt()
		}
		return
	}
	failure := spool.Failure{Code: codeOf(end), Cause: res.Why, Output: endOfOutput(log.Text())}
	if res.Outcome == DeadLettered || (v == verdictFailed && !in.isEarly()) {
		failure.Attempts = 1
	}
	var retryAt time.Time
	if res.Outcome == Retry {
		retryAt = time.Now().Add(time.Duration(res.NextS * float64(time.Second)))
	}
	in.run.Fail(failure, retryAt)
}

// removeAbandoned durably removes an input without a record of success.
func (s *store) removeAbandoned(in *input) error {
	if s.cache == nil {
		return s.removeStopped(in)
	}
	in.closeOriginal()
	if err := errors.Join(in.removeSavedTag(), in.dir.Sync()); err != nil { // recovery would take the input for lost
		return err
	}
	if err := in.removeInputDurably(); err != nil {
		return err
	}
	return errors.Join(disk.RemoveIfExists(s.notes, string(in.trackingID())), s.notes.Sync())
}

// The node of a worker may withdraw an input between two attempts, by renaming it out of later/ or the inbox. The runner
// begins an attempt with a rename too, so only one of the two gets the file. The node then removes the input's note.

const journalPath = relayDir + "/" + journalDir

// FindRetry returns the path below an inbox of a file that awaits another attempt, or "" if the file is running, done or
// dead. That is the file's own path if the runner has put the file back. The files of an ordered runner are never found,
// because they hold back their successors.
func FindRetry(inbox disk.Dir, file string, id spool.TrackingID) (found string) {
	tree := disk.NewTree(inbox)
	hasFile := func(at string) bool {
		tag, _ := readTag(tree, at) // an unreadable file stays
		return spool.TrackingIDOf(tag) == id
	}
	each, err := tree.OpenDir(journalPath)
	if err != nil {
		return "" // States reports a journal that cannot be read
	}
	defer func() { _ = each.Close() }() // only read
	if !hasPendingNote(each, id) || keepsOrder(each) {
		return ""
	}
	if hasFile(file) {
		return file
	}
	_ = eachSub(each, laterDir, func(dir string, _ disk.Dir) error { // after an error, the file stays
		if at := path.Join(journalPath, laterDir, dir, backoffPath(file)); hasFile(at) {
			found = at
			return fs.SkipAll
		}
		return nil
	})
	return found
}

func hasPendingNote(each disk.Dir, id spool.TrackingID) bool {
	var n note
	err := withSub(each, notesDir, func(notes disk.Dir) (err error) {
		n, err = readNote(notes, string(id))
		return err
	})
	return err == nil && n.kind == notePending
}

// keepsOrder reports whether the last runner may have been ordered.
func keepsOrder(each disk.Dir) bool {
	_, err := each.Stat(orderedFile)
	return !errors.Is(err, fs.ErrNotExist)
}

// ForgetRetries durably removes the notes of files that the node has durably withdrawn. The runner would otherwise report
// them as discarded.
func ForgetRetries(inbox disk.Dir, ids []spool.TrackingID) (err error) {
	notes, err := disk.NewTree(inbox).OpenDir(journalPath + "/" + notesDir)
	if err != nil {
		return ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, notes.Close()) }()
	for _, id := range ids {
		if err := disk.RemoveIfExists(notes, string(id)); err != nil {
			return err
		}
	}
	return notes.Sync()
}

// ForgetJobs is like ForgetRetries for abandoned jobs. The runner deletes any input that such a job still has.
func ForgetJobs(inbox string, ids []spool.TrackingID) (err error) {
	d, err := DeadLetters{Inbox: inbox}.open()
	if err != nil {
		return ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	return ForgetRetries(d.root, ids)
}

// forgetWithdrawn ends the reports on the failed files that have left the journal. It lists later/ only if a note may have
// been removed since the last call.
func (r *runner) forgetWithdrawn() {
	if !r.isTracking {
		return
	}
	notes, err := r.store.notes.Self()
	if err != nil || notes.Same(r.notesSeen) {
		return
	}
	r.notesSeen = unlessRecent(notes)
	gone, err := r.store.missingOf(r.failed.paths())
	if err != nil || len(gone) == 0 { // claimDue reports a directory that cannot be read
		return
	}
	for _, name := range gone {
		r.failed.record(Result{Name: name, Outcome: Gone})
		r.tally.forget(name)
	}
	r.writeRetryStatus()
}

// missingOf returns the paths that have neither an attempt nor a file in later/. No file may be claimed meanwhile.
func (s *store) missingOf(paths []string) (missing []string, err error) {
	byEntry := map[string]string{}
	for _, p := range paths {
		byEntry[backoffEntry(p)] = p
	}
	s.mu.Lock()
	for attempt := range s.busy { // first, because an attempt moves its file to later/ before it ends
		delete(byEntry, backoffEntry(attempt.path))
	}
	s.mu.Unlock()
	if len(byEntry) == 0 {
		return nil, nil
	}
	err = eachSub(s.each, laterDir, func(_ string, dir disk.Dir) error {
		return disk.Each(dir, func(e disk.Entry) error {
			if _, isWanted := byEntry[e.Name]; isWanted && !s.later.removeEmptied(dir, e) {
				delete(byEntry, e.Name)
			}
			return nil
		})
	})
	for _, p := range byEntry {
		missing = append(missing, p)
	}
	return missing, err
}

// removeEmptied removes the directories that a withdrawn file with a long path has left in its backoff directory,
// and reports whether e was such an entry.
func (l *backoffQueue) removeEmptied(dir disk.Dir, e disk.Entry) bool {
	if !e.Type.IsDir() {
		return false
	}
	l.mu.Lock() // waits for backoffQueue.move, whose new directories are empty at first
	defer l.mu.Unlock()
	file, err := findFile(dir, e.Name, "", func(string, fs.FileMode) bool { return true })
	if err != nil || file != "" {
		return false
	}
	return removeTree(dir, e.Name) == nil
}

// backoffEntry returns the entry of a backoff directory that is or contains the file with this path.
func backoffEntry(path string) string {
	entry, _, _ := strings.Cut(backoffPath(path), "/")
	return entry
}
