package each

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Tracked identifies a file that an inbox has published with a tracking id.
type Tracked struct {
	Path string // the path under which the file was published
	ID   spool.TrackingID
}

// States returns the state of each file, in the order of files. The caller must have found every file
// absent from the inbox before the call. A file without an entry or a note is reported as processed, which the caller must
// confirm with a [DoneLog].
//
// Only a missing entry counts as absent. Any other error, such as a note that this user may not read,
// fails the whole call. States reads only the inbox's disk, so an outbox that hangs cannot delay it. It changes
// nothing, and a final state that it returns is durable. It is safe for concurrent use, also while Run is active.
func States(inbox disk.Dir, files []Tracked) (states []spool.Processing, err error) {
	var j journalView
	defer func() {
		if err = errors.Join(err, j.close()); err != nil {
			states = nil
			err = fmt.Errorf("read the journal of `bucket-relay each`: %w", withPermissionRemedy(err))
		}
	}()
	if err := j.open(inbox); err != nil {
		return nil, err
	}
	states = make([]spool.Processing, len(files))
	for i, f := range files {
		states[i], err = j.combinedStateOf(f)
		if err != nil {
			return nil, err
		}
	}
	if slices.ContainsFunc(states, func(s spool.Processing) bool { return s.State.Final() }) {
		err = j.sync()
	}
	return states, err
}

// journalView reads a journal for one call of States. A directory that does not exist is nil.
type journalView struct {
	tries           disk.Dir
	firstTry, notes disk.Dir
	dead            disk.Dir
	opened          []disk.Dir
	lacksNotes      bool // see Counts.WithoutNotes
}

// open opens the directories. A runner creates notes/ before it takes a file, and removes neither directory.
func (j *journalView) open(inbox disk.Dir) (err error) {
	sub := func(parent disk.Dir, name string) disk.Dir {
		if parent == nil || err != nil {
			return nil
		}
		d, subErr := parent.Sub(name, false)
		if subErr != nil {
			if !errors.Is(subErr, fs.ErrNotExist) {
				err = subErr
			}
			return nil
		}
		j.opened = append(j.opened, d)
		return d
	}
	each := sub(sub(inbox, relayDir), journalDir)
	if each != nil {
		j.lacksNotes, err = lacksNotes(each)
	}
	j.tries = sub(each, tryDir)
	j.firstTry = sub(j.tries, "1")
	j.notes = sub(each, notesDir)
	j.dead = sub(each, deadDir)
	return err
}

// sync makes the removal of finished inputs and notes durable. The runner does not sync after a success, so a
// power cut would run the command again for a file that its sender has released.
func (j *journalView) sync() error {
	if j.tries == nil {
		return nil
	}
	err := disk.Each(j.tries, func(e disk.Entry) error {
		if !e.Type.IsDir() {
			return nil
		}
		return withSub(j.tries, e.Name, disk.Dir.Sync)
	})
	if err != nil || j.notes == nil {
		return err
	}
	return j.notes.Sync()
}

func (j *journalView) close() error {
	var errs []error
	for _, d := range j.opened {
		errs = append(errs, d.Close())
	}
	return errors.Join(errs...)
}

// combinedStateOf returns a final state only if the file is not being tracked under its substitute id.
func (j *journalView) combinedStateOf(f Tracked) (spool.Processing, error) {
	own, err := j.stateOf(f)
	if err != nil || !own.State.Final() || j.notes == nil {
		return own, err
	}
	substitute, err := j.stateOf(Tracked{f.Path, substituteID(f.Path)})
	if substitute.State == spool.ProcessingDone {
		return own, err
	}
	return substitute, err
}

// stateOf checks try/1 first and the notes second. A file gets its note before it leaves try/1, and keeps
// the note until it is done, so this order cannot miss a file that moves.
func (j *journalView) stateOf(f Tracked) (spool.Processing, error) {
	if !isTrackingID(string(f.ID)) {
		return spool.Processing{}, fmt.Errorf("%q has the invalid tracking id %q", f.Path, f.ID)
	}
	isRunning, err := j.isInFirstTry(f)
	if err != nil {
		return spool.Processing{}, err
	}
	n, found, err := j.noteOf(f)
	switch {
	case err != nil:
		return spool.Processing{}, err
	case n == note{kind: noteFailed, detail: codeResultFailed}:
		return j.failedLater(f, spool.ReasonResultFailed), nil
	case n.kind == noteFailed:
		return spool.Processing{State: spool.ProcessingFailed, Reason: failureClass(n.detail)}, nil
	case isRunning, j.lacksNotes: // pending
	case !found:
		return spool.Processing{State: spool.ProcessingDone}, nil
	case n.kind == noteLost:
		return spool.Processing{State: spool.ProcessingFailed, Reason: failureClass(codeOutputLost)}, nil
	case j.dead != nil && resultState(j.dead, f.ID, n) == spool.ResultsFailing:
		return j.failedLater(f, spool.ReasonResultFailing), nil
	case n.kind == noteChanged:
		return spool.Processing{State: spool.ProcessingFailed, Reason: failureClass(codeInputChanged), NeedsRefill: true}, nil
	case n.kind == noteDiscarded:
		return spool.Processing{State: spool.ProcessingDiscarded}, nil
	}
	return spool.Processing{State: spool.ProcessingPending}, nil
}

// failedLater returns the state of a file whose output has failed at a later stage.
func (j *journalView) failedLater(f Tracked, reason string) spool.Processing {
	if j.dead != nil {
		reason = spool.WithStage(reason, readWhy(j.dead, placeholder(f.ID, f.Path).ID, label(f.Path)).Stage)
	}
	return spool.Processing{State: spool.ProcessingFailed, Reason: reason}
}

// isInFirstTry reports whether try/1 has an entry that may belong to the file. An empty work directory
// counts, because its command may have moved the input. The saved tag remains if the command removes that directory too.
func (j *journalView) isInFirstTry(f Tracked) (bool, error) {
	if j.firstTry == nil {
		return false, nil
	}
	// Recovery moves an upload into a work directory, so the work directory is checked last.
	places := []struct{ entry, input string }{{spool.FlatName(f.Path), spool.FlatName(f.Path)}, {workName(f.Path), workPath(f.Path)}}
	if !fitsInEntry(f.Path) {
		places = places[1:]
	}
	for _, p := range places {
		_, err := j.firstTry.Stat(p.entry)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, err
		}
		tag, _ := readTag(disk.NewTree(j.firstTry), p.input) // an unreadable input may be the file
		if id := spool.TrackingIDOf(tag); id == "" || id == f.ID {
			return true, nil
		}
	}
	_, tag, err := readSavedTag(j.firstTry, savedTagPrefix+workName(f.Path))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return spool.TrackingIDOf(tag) == f.ID, err
}

// noteOf returns the note for the file's tracking id, or else the note of an unreadable input with its path.
func (j *journalView) noteOf(f Tracked) (n note, found bool, err error) {
	if j.notes == nil {
		return n, false, nil
	}
	// The note for the path is read first, because it is removed after the other note has been written.
	_, pathErr := j.notes.Stat(workName(f.Path))
	if n, err = readNote(j.notes, string(f.ID)); errors.Is(err, fs.ErrNotExist) {
		err = pathErr
	}
	if errors.Is(err, fs.ErrNotExist) {
		return n, false, nil
	}
	return n, err == nil, err
}

// lacksNotes reports whether a journal is in use, although no runner has confirmed its notes.
func lacksNotes(each disk.Dir) (bool, error) {
	if complete, err := hasAllNotes(each); complete || err != nil {
		return false, err
	}
	if running, err := connector.IsRunning(each); running || err != nil {
		return running, err
	}
	err := eachTakenEntry(each, func(disk.Entry) error { return fs.SkipAll })
	if errors.Is(err, fs.SkipAll) {
		return true, nil
	}
	return false, ignoreMissing(err) // no runner has completed its start
}

// eachTakenEntry visits the entries of try/<n>, later/<due> and dead/.
func eachTakenEntry(each disk.Dir, visit func(disk.Entry) error) error {
	if err := eachAttemptDir(each, func(d disk.Dir, _ backoffDir) error { return disk.Each(d, visit) }); err != nil {
		return err
	}
	return withSub(each, deadDir, func(dead disk.Dir) error { return disk.Each(dead, visit) })
}

// withSub calls do with an open subdirectory.
func withSub(parent disk.Dir, name string, do func(disk.Dir) error) error {
	d, err := parent.Sub(name, false)
	if err != nil {
		return err
	}
	return errors.Join(do(d), d.Close())
}

// OutputsSince and Running report to a sender why a file is pending. No file is deleted because of these answers.

// OutputsSince returns since when the outputs of files have been waiting to leave their outbox. It omits the files
// that have no such output.
func OutputsSince(inbox string, ids []spool.TrackingID) (since map[spool.TrackingID]time.Time, err error) {
	d, err := DeadLetters{Inbox: inbox}.open()
	if err != nil {
		return nil, ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	since = map[spool.TrackingID]time.Time{}
	err = withSub(d.each, notesDir, func(notes disk.Dir) error {
		for _, id := range ids {
			n, _ := readNote(notes, string(id)) // States reports notes that cannot be read
			if n.kind != noteOutput {
				continue
			}
			if st, err := notes.Stat(string(id)); err == nil {
				since[id] = st.MTime
			}
		}
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return since, err
}

// Running returns the tracking ids of the running attempts.
func Running(inbox string) (ids map[spool.TrackingID]bool, err error) {
	d, err := DeadLetters{Inbox: inbox}.open()
	if err != nil {
		return nil, ignoreMissing(err)
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if isRunning, err := connector.IsRunning(d.each); !isRunning {
		return nil, err
	}
	ids = map[spool.TrackingID]bool{}
	return ids, eachSub(d.each, tryDir, func(_ string, attempts disk.Dir) error {
		return disk.Each(attempts, func(e disk.Entry) error {
			ids[spool.TrackingIDOf(tagOfAttempt(attempts, e))] = true
			return nil
		})
	})
}

// tagOfAttempt returns the tag for an entry of try/<n>, or "" if the attempt has just ended.
func tagOfAttempt(attempts disk.Dir, e disk.Entry) (tag string) {
	switch {
	case isSavedTag(e):
		_, tag, _ = readSavedTag(attempts, e.Name)
	case e.Type.IsRegular():
		tag, _ = readTag(attempts, e.Name)
	case e.Type.IsDir():
		_ = withSub(attempts, e.Name, func(work disk.Dir) error {
			return eachFile(work, func(d disk.Dir, name string) error {
				tag, _ = readTag(d, name)
				return fs.SkipAll // a command that has written further files also has a saved tag
			})
		})
	}
	return tag
}
