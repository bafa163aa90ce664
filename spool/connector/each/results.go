package each

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// MaxResults is the number of results that one attempt may leave.
const MaxResults = spool.MaxRunResults

const (
	// sortedResults is the number of names in a directory that are sorted at a time.
	sortedResults = 1 << 14
	// resultsPerSync bounds the directories that the outbox must remember for its next sync.
	resultsPerSync = 1 << 12
)

// results is the content of an output that is a directory, in which a command creates files. One rename of a directory
// completes all of them. No list of the files is kept, because a job may leave any number. results_collect.go has
// the steps between the command's exit and that rename.
type results struct {
	output *output

	// These fields concern incomplete results. Recovery does not set them.
	limit        int // see MaxResults
	incomplete   incompleteResults
	fullDisk     *fullDiskEvents
	fullDiskMark int64       // from fullDisk, before the command started
	collected    publication // what inspect has found, under the names that it wants in the outbox
	isLinked     bool        // seal has created the first output link

	unsynced int // the files and directories that were published since the outbox's last sync
}

func (r *results) stage() disk.Dir { return r.output.outbox.Stage }

// dirPath returns the absolute path of the directory in which the command writes.
func (r *results) dirPath() string { return filepath.Join(r.stage().Path(), r.output.names.job) }

// baseName returns the input's name without its directories and its last extension.
func (r *results) baseName() string { return r.output.statement.senderStem }

// targetOf returns the path in the outbox for a path in the directory of results.
func (r *results) targetOf(result string) string {
	dir, _ := path.Split(r.output.targetPath())
	return dir + result
}

func (r *results) create() error {
	// An attempt that did not count had the same number, and may have failed to remove its directories.
	if err := r.removeDirs(); err != nil {
		return err
	}
	r.fullDiskMark = r.fullDisk.mark()
	dir, err := r.stage().Sub(r.output.names.job, true)
	if err != nil {
		return err
	}
	return dir.Close()
}

// checkSpace returns an error if the disk is full, or if any attempt has found it full since this one began. The runner
// does not see the command's writes. After such an error, neither a failure nor a success of the command can be believed.
func (r *results) checkSpace() error { return r.fullDisk.check(r.output.outbox.Root, r.fullDiskMark) }

// link does nothing. After a crash, recovery could not find the results that are published already, so seal creates all
// links in advance.
func (r *results) link() error { return nil }

// revoke renames the directory back, because a crash during its removal would leave a part of it to be published.
func (r *results) revoke() error {
	names := r.output.names
	err := r.stage().Rename(names.whole, r.stage(), names.part)
	wasNeverRenamed := errors.Is(err, fs.ErrNotExist) || disk.IsRejectedName(err)
	if err != nil && !wasNeverRenamed {
		return err
	}
	return r.stage().Sync()
}

// tag returns the tag of any result, or fs.ErrNotExist if all are published.
func (r *results) tag() (string, error) {
	first, err := firstFile(r.stage(), r.output.names.whole)
	if err != nil {
		return "", err
	}
	if first == "" {
		return "", fs.ErrNotExist
	}
	return readTag(disk.NewTree(r.stage()), r.output.names.whole+"/"+first)
}

func (r *results) moveIntoOutbox() error {
	whole := r.output.names.whole
	dir, err := r.stage().Sub(whole, false)
	if err != nil {
		return ignoreMissing(err) // an earlier call has finished
	}
	moveErr := r.moveFiles(dir, "")
	if err := errors.Join(moveErr, dir.Close(), r.output.outbox.Root.Sync()); err != nil {
		return err
	}
	return removeEmptyTree(r.stage(), whole)
}

// moveFiles publishes the files below a directory in the natural order of their names, so that page 2 precedes page 10.
func (r *results) moveFiles(dir disk.Dir, prefix string) error {
	r.output.outbox.Root.MarkUnsynced(r.targetOf(prefix)) // a killed runner may have published files there
	for after := ""; ; {
		entries, err := entriesAfter(dir, after, sortedResults)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := r.moveEntry(dir, e, prefix+e.Name); err != nil {
				return err
			}
		}
		if len(entries) < sortedResults {
			return nil
		}
		after = entries[len(entries)-1].Name
	}
}

func (r *results) moveEntry(dir disk.Dir, e disk.Entry, result string) error {
	r.unsynced++
	if r.unsynced%resultsPerSync == 0 {
		if err := r.output.outbox.Root.Sync(); err != nil {
			return err
		}
	}
	if e.Type.IsDir() {
		return withSub(dir, e.Name, func(sub disk.Dir) error { return r.moveFiles(sub, result+"/") })
	}
	return r.output.move(dir, e.Name, r.targetOf(result))
}

func (r *results) discard() error {
	defer r.fullDisk.beginIfFull(r.stage())() // the removal hides a full disk from the other attempts
	if err := r.output.whileInUse(r.removeDirs); err != nil {
		return err
	}
	if r.isLinked {
		if err := removeLeftLinks(r.stage(), r.output.followedID); err != nil {
			return err
		}
	}
	return r.stage().Sync() // if the results returned without their input, recovery would keep them
}

func (r *results) removeDirs() error {
	if err := r.incomplete.remove(r.output.names.job); err != nil {
		return err
	}
	return r.incomplete.remove(r.output.names.part)
}

// keep replaces discard if the input is gone.
func (r *results) keep() error {
	jobErr := r.incomplete.keep(r.output.names.job)
	return errors.Join(jobErr, r.incomplete.keep(r.output.names.part))
}

// firstFile returns the path of any non-directory below parent/name, or "".
func firstFile(parent disk.Dir, name string) (string, error) {
	return findFile(parent, name, "", func(string, fs.FileMode) bool { return true })
}

// entriesAfter returns at most limit entries of a directory: those whose names come next after the given name.
func entriesAfter(dir disk.Dir, after string, limit int) ([]disk.Entry, error) {
	var entries []disk.Entry
	last := "" // once it is set, no later name can be part of the result
	trim := func() {
		slices.SortFunc(entries, func(a, b disk.Entry) int { return spool.CompareNames(a.Name, b.Name) })
		if len(entries) >= limit {
			entries = entries[:limit]
			last = entries[limit-1].Name
		}
	}
	err := disk.Each(dir, func(e disk.Entry) error {
		isTooLate := last != "" && spool.CompareNames(e.Name, last) > 0
		if isTooLate || spool.CompareNames(e.Name, after) <= 0 {
			return nil
		}
		entries = append(entries, e)
		if len(entries) == 2*limit {
			trim()
		}
		return nil
	})
	trim()
	return entries, err
}

// removeEmptyTree removes a directory that contains only directories. It never removes a file.
func removeEmptyTree(parent disk.Dir, name string) error {
	if parent.RemoveSub(name) == nil {
		return nil
	}
	err := withSub(parent, name, func(dir disk.Dir) error {
		return disk.Each(dir, func(e disk.Entry) error {
			if !e.Type.IsDir() {
				return nil
			}
			return removeEmptyTree(dir, e.Name)
		})
	})
	if err != nil {
		return err
	}
	return parent.RemoveSub(name)
}

// incompleteResults clears the directories of results that will not be published. Its methods take the name of such a
// directory in the staging directory, and do nothing if it is missing.
type incompleteResults struct {
	stage       disk.Dir
	journal     disk.Dir
	reportError func(error)
}

// remove removes a directory. It moves the directory aside if that has files of another user, because the next attempt
// needs the name.
func (c incompleteResults) remove(name string) error {
	err := removeTree(c.stage, name)
	if errors.Is(err, fs.ErrPermission) {
		return c.moveAside(name, "a command has left files that the user of `each` may not delete, so delete them yourself")
	}
	return ignoreMissing(err)
}

// keep keeps the directory of an attempt whose input is gone, because the command may have moved the input there.
func (c incompleteResults) keep(name string) error {
	file, err := firstFile(c.stage, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && file == "" {
		return c.remove(name)
	}
	if _, suffix := cutSuffix(name); suffix == resultsPartSuffix { // only collected results have links
		if err := unlinkResults(c.stage, name); err != nil {
			return err
		}
	}
	return c.moveAside(name, "a command has removed its input, and has not succeeded")
}

// moveAside gives a directory a name that no runner touches. The inbox may be on another disk, so its leftovers only get
// a file that names the place.
func (c incompleteResults) moveAside(name, why string) error {
	stamp := time.Now().UTC().Format(leftoversStamp)
	if err := c.stage.Rename(name, c.stage, stamp+keptSuffix); err != nil {
		return err
	}
	text := why + "; its results are not published, and are in " + filepath.Join(c.stage.Path(), stamp+keptSuffix)
	c.reportError(errors.New(text))
	leftovers, err := connector.DurableSub(c.journal, leftoversDir)
	if err != nil {
		return err
	}
	writeErr := disk.ReplaceFile(leftovers, stamp+".txt", fmt.Appendln(nil, text), 0o644)
	return errors.Join(writeErr, leftovers.Close(), c.stage.Sync())
}
