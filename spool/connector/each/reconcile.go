package each

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// discardedNoteAge is how long a sender can learn that its file was discarded.
	discardedNoteAge = 30 * 24 * time.Hour
	// The pause after a reconciliation is reconcileInterval, or reconcilePause times its duration if that is longer.
	reconcileInterval = time.Minute
	reconcilePause    = 100
)

// reconciliation compares the notes with the files. They differ after an operator has moved or deleted
// a file by hand, and after a runner that writes no notes. No attempt may run meanwhile.
type reconciliation struct {
	store *store
	notes map[string]note // by name
	// unmatched has the names of the pending and failed notes whose file has not been found yet.
	unmatched   map[string]bool
	hasUntagged bool  // a file has lost its tracking id
	unreadable  error // why the tag of a file cannot be read, or nil
}

// recoverNotes reconciles the notes at the start, and follows the outputs of earlier runners.
func (r *runner) recoverNotes() error {
	notes, err := r.reconcile(!r.status.hasAllNotes)
	if err != nil {
		return withPermissionRemedy(err)
	}
	if err := r.chain.recover(notes, r.cfg.Out); err != nil {
		return err
	}
	if err := r.recoverRefills(notes); err != nil {
		return err
	}
	r.status.confirmNotes()
	return nil
}

// reconcileIfDue reconciles the notes of an idle runner.
func (r *runner) reconcileIfDue() {
	if time.Now().Before(r.reconcileAt) {
		return
	}
	if _, err := r.reconcile(false); err != nil {
		r.reportOnce("cannot clean up the notes for senders: "+withPermissionRemedy(err).Error(), notesDir)
	}
}

// reconcile returns the notes that it has read. It opens the files of the journal only if a note needs
// its file, or if notes may be missing.
func (r *runner) reconcile(mayLackNotes bool) (map[string]note, error) {
	defer func(began time.Time) {
		r.reconcileAt = time.Now().Add(max(r.cfg.seams.scaled(reconcileInterval), reconcilePause*time.Since(began)))
	}(time.Now())
	c := reconciliation{store: r.store, notes: map[string]note{}, unmatched: map[string]bool{}}
	if err := disk.Each(r.store.notes, c.load); err != nil {
		return c.notes, err
	}
	if len(c.unmatched) == 0 && !mayLackNotes {
		return c.notes, nil
	}
	if err := c.matchFiles(); err != nil {
		return nil, err
	}
	if c.unreadable != nil { // that file may belong to any of the remaining notes
		if slices.ContainsFunc(slices.Collect(maps.Keys(c.unmatched)), isTrackingID) {
			r.reportOnce(fmt.Sprintf("senders may retain files that no longer exist in %s, because a file there cannot be identified: %v; "+
				"make it readable for this user", r.cfg.Inbox, c.unreadable), "unidentified")
		}
		return c.notes, nil
	}
	if c.hasUntagged { // the same applies to this file
		if len(c.unmatched) > 0 {
			r.reportOnce(fmt.Sprintf("senders may retain finished files until all files without extended attributes have left %s, including its dead letters; "+
				"copy an inbox with `cp -a` or `rsync -aHAX` to keep the attributes", r.cfg.Inbox), "untagged")
		}
		return c.notes, nil
	}
	discarded, err := c.resolveOrphans()
	if discarded > 0 {
		r.reportError(fmt.Errorf("unfinished files were removed from %s by another program; the node reports them to their senders as discarded (files: %d)", r.cfg.Inbox, discarded))
	}
	return c.notes, err
}

// load reads an entry of notes/, and removes it if it has expired.
func (c *reconciliation) load(e disk.Entry) error {
	if strings.HasPrefix(e.Name, disk.NewPrefix) { // a temporary file, which another process may be writing
		c.notes[e.Name] = note{}
		return c.removeIfExpired(e.Name)
	}
	if !isTrackingID(e.Name) && !isWorkName(e.Name) {
		return nil
	}
	n, err := readNote(c.store.notes, e.Name)
	if err != nil {
		return ignoreMissing(err) // a missing note had an output, which has just left
	}
	c.notes[e.Name] = n
	switch n.kind {
	case noteDiscarded:
		return c.removeIfExpired(e.Name)
	case notePending, noteFailed, noteChanged:
		c.unmatched[e.Name] = true
	}
	return nil
}

// removeIfExpired removes an entry of notes/ that is older than discardedNoteAge.
func (c *reconciliation) removeIfExpired(name string) error {
	st, err := c.store.notes.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil || time.Since(st.MTime) <= discardedNoteAge {
		return err
	}
	return disk.RemoveIfExists(c.store.notes, name)
}

// matchFiles finds the files of the notes, and writes missing notes. It reads dead/ before the inbox, so
// it cannot miss a dead letter that another process retries.
func (c *reconciliation) matchFiles() error {
	s := c.store
	err := disk.Each(s.dead, func(e disk.Entry) error {
		_, seq, name, ok := spool.CutFileName(e.Name)
		if !ok || e.Type.IsDir() {
			return nil
		}
		return c.match(s.dead, e.Name, func() note {
			return note{kind: noteFailed, detail: readWhy(s.dead, spool.ID{Spool: s.id, Seq: seq}, name).Code}
		})
	})
	if err != nil {
		return err
	}
	pending := func() note { return note{kind: notePending} }
	err = eachAttemptDir(s.each, func(sub disk.Dir, _ backoffDir) error {
		return eachFile(sub, func(d disk.Dir, name string) error { return c.match(d, name, pending) })
	})
	if err != nil || len(c.unmatched) == 0 {
		return err
	}
	err = eachFile(s.root, func(d disk.Dir, name string) error {
		if err := c.match(d, name, nil); err != nil || len(c.unmatched) > 0 {
			return err
		}
		return fs.SkipAll
	})
	if errors.Is(err, fs.SkipAll) {
		return nil
	}
	return err
}

// match records that a file exists. If a tracked file has no note and missing is not nil, match writes the
// note that missing returns.
func (c *reconciliation) match(d disk.Dir, name string, missing func() note) error {
	tag, err := readTagOrPlaceholder(d, name)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			c.unreadable = err
		}
		return nil
	}
	id := string(spool.TrackingIDOf(tag))
	if !c.hasUntagged {
		c.hasUntagged = isSubstitute(spool.TrackingID(id)) || (tag == "" && tracksFiles(c.store.root))
	}
	delete(c.unmatched, id)
	if _, ok := c.notes[id]; ok || id == "" || missing == nil {
		return nil
	}
	return writeNote(c.store.notes, id, missing())
}

// resolveOrphans marks the notes without a file as discarded, and returns their number.
func (c *reconciliation) resolveOrphans() (discarded int, err error) {
	for name := range c.unmatched {
		if !isTrackingID(name) { // the note of an unreadable input, which has become readable or is gone
			if err := disk.RemoveIfExists(c.store.notes, name); err != nil {
				return discarded, err
			}
			continue
		}
		if n, err := readNote(c.store.notes, name); err != nil || n != c.notes[name] { // `dead rm` has changed it
			continue
		}
		if c.store.cache != nil { // the job's sender delivers it again
			if err := disk.RemoveIfExists(c.store.notes, name); err != nil {
				return discarded, err
			}
			continue
		}
		discarded++
		if err := writeNote(c.store.notes, name, note{kind: noteDiscarded}); err != nil {
			return discarded, err
		}
	}
	return discarded, nil
}

// eachFile visits the regular files below a directory. It skips hidden directories, which hold no inputs,
// and directories that this user may not read, into which no input can have been returned.
func eachFile(d disk.Dir, visit func(d disk.Dir, name string) error) error {
	return disk.Each(d, func(e disk.Entry) error {
		if e.Type.IsRegular() {
			return visit(d, e.Name)
		}
		if !e.Type.IsDir() || e.Name[0] == '.' {
			return nil
		}
		sub, err := d.Sub(e.Name, false)
		if errors.Is(err, fs.ErrNotExist) || disk.IsNotPermitted(err) {
			return nil
		}
		if err != nil {
			return err
		}
		return errors.Join(eachFile(sub, visit), sub.Close())
	})
}
