package each

import (
	"errors"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file reports to a sender why a file is pending. No file is deleted because of these answers.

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
