package intake

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// addNewDir watches a new directory and queues an event for each entry, because files may have
// arrived before the watch existed. Subdirectories are queued in the same way.
func (f *Finder) addNewDir(r *findState, dir string, isRenamedIn bool) {
	if f.cfg.Excludes(dir, true) || f.isOwn(dir) {
		return
	}
	f.watchSubdir(dir)
	f.observeNewDir(r, dir+"/")
	r.checksLeft--
	d, err := f.dir.OpenDir(dir)
	if err != nil {
		return // the directory is gone, or a pass will report the error
	}
	defer func() { _ = d.Close() }()
	_ = disk.Each(d, func(e disk.Entry) error { // a pass will report any error
		r.checksLeft--
		if r.checksLeft < 0 {
			f.wantPass.Store(true) // the pass finds the remaining entries
			return io.EOF
		}
		name := dir + "/" + e.Name
		if e.Type.IsDir() {
			name += "/"
		}
		f.events.add(name, false)
		if len(f.inNewDir) < f.cfg.Bounds.Events {
			f.inNewDir[name] = isRenamedIn
		}
		return nil
	})
}

func (f *Finder) reportUnwatched(err error) {
	f.ReportFallback("watch", fmt.Sprintf("cannot watch the directory (%v): only scheduled scans find new files", err))
}

// watchSubdir watches a subdirectory, up to the limit of Bounds.Watched.
func (f *Finder) watchSubdir(dir string) {
	if f.watch == nil {
		return
	}
	if err := f.watch.add(dir); err != nil {
		f.ReportFallback("watch below", fmt.Sprintf("cannot watch all subdirectories (%v): only scheduled scans find files in the unwatched ones", err))
	}
}

// With Selection.Tree, a directory is an entry if nothing in it is sent, because no file would create it in the inbox.
// It is treated like an empty file that never changes, and its name ends with a slash.

// Reserved is the reason of an entry of a tree for which spool.IsReserved holds.
var Reserved = Reason{Kind: Intended, Code: "reserved", Text: "has a name that the relay reserves for its own files"}

// UnselectedDir is the reason of a directory of a tree that gets no recipient.
var UnselectedDir = Reason{Kind: Intended, Code: EmptyDir.Code, Text: "is a directory without files to send, and the patterns or rules do not select it"}

// Fills reports whether an entry makes an inbox create the entry's parent.
func (c Config) Fills(e disk.Entry) bool {
	if c.Hides(e.Name) || c.Excludes(e.Name, e.Type.IsDir()) {
		return false
	}
	if e.Type.IsDir() {
		dir := File{Name: e.Name + "/"}
		return c.enforce(dir, c.Route(dir)).Verdict.Reason != AwaitsDirRename
	}
	return e.Type.IsRegular() && c.RoutedReason(e.Name, c.Route(File{Name: e.Name})).Text == ""
}

// checkDirectory is checkName for a directory.
func (f *Finder) checkDirectory(r *findState, name string) {
	if !r.inPass && !f.isUnfilled(name) {
		f.checkpoints.markDone(name)
		f.forget(name)
		return
	}
	var st disk.Stat
	if why := f.rejectReason(name, st, nil); why.Text != "" {
		f.leaveInPlace(r, name, st, why)
		return
	}
	if f.cfg.Kept.Has(name, st) {
		f.checkpoints.markDone(name)
		f.forget(name)
		return
	}
	switch routed := r.admit(File{Name: name}); {
	case routed.Verdict.Reason == AwaitsDirRename:
		f.leaveInPlace(r, name, st, AwaitsDirRename)
	case routed.Reason.awaitsCluster():
		f.leaveInPlace(r, name, st, routed.Reason)
	case len(routed.To) == 0: // rules and patterns are written for files, so this is no failure
		f.leaveInPlace(r, name, st, UnselectedDir)
	case f.awaitsSchedule(r, name):
		f.leaveInPlace(r, name, st, Scheduled)
	default:
		r.names[name] = struct{}{}
		r.add(&File{Name: name, To: routed.To})
		f.observed.drop(name)
	}
}

// observeNewDir checks a new directory after a pause, in which most directories get their first file.
func (f *Finder) observeNewDir(r *findState, name string) {
	if !f.cfg.Tree || !f.isUnfilled(name) {
		f.checkpoints.markDone(name) // a pass may have left it to this event
		return
	}
	f.observe(r, &File{Name: name, since: time.Now()}, disk.Stat{}, Settling, f.cfg.ShortGrace())
}

// isUnfilled reports false for an unreadable directory, which the pass reports.
func (f *Finder) isUnfilled(name string) bool {
	dir, err := f.dir.OpenDir(strings.TrimSuffix(name, "/"))
	if err != nil {
		return false
	}
	err = disk.Each(dir, func(e disk.Entry) error {
		if f.cfg.Fills(disk.Entry{Name: name + e.Name, Type: e.Type}) {
			return fs.ErrExist
		}
		return nil
	})
	return errors.Join(err, dir.Close()) == nil
}
