package each

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/connector/each/command"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// ScratchDir is the directory in [Config.ScratchParent] that holds the scratch directories.
	ScratchDir = "tmp"
	// scratchHashDigits is how much of the name of a work directory begins the name of its scratch directory.
	scratchHashDigits = 4
	// tempDir is the $TMPDIR in a scratch directory whose other files fail the attempt.
	tempDir = ".tmp"
)

// scratch is the scratch directory of one attempt. The attempt's goroutine owns it.
type scratch struct {
	parent       disk.Dir
	name         string
	temp         string // tempDir, or "" if any file may be deleted
	fullDiskMark int64  // from store.fullDisk, before the command started
}

func (s *scratch) path() string { return filepath.Join(s.parent.Path(), s.name) }

// openScratchDir opens the parent of all scratch directories.
func (r *runner) openScratchDir(create bool) (disk.Dir, error) {
	if r.cfg.ScratchParent == "" {
		return r.store.each.Sub(ScratchDir, create)
	}
	parent, err := r.cfg.seams.open(r.cfg.ScratchParent)
	if err != nil {
		return nil, err
	}
	defer func() { _ = parent.Close() }() // nothing in it needs to be durable
	return parent.Sub(ScratchDir, create)
}

// createScratch gives an attempt an empty directory. The caller must call closeScratch, also after an error. No name is
// used twice, because a process of an earlier attempt may still write to its $TMPDIR.
func (r *runner) createScratch(in *input) error {
	parent, err := r.openScratchDir(true)
	if err != nil {
		return err
	}
	in.scratch = &scratch{parent: parent, fullDiskMark: r.store.fullDisk.mark()}
	for isTaken := true; isTaken; {
		in.scratch.name = command.NewScratchName(workName(in.path)[:scratchHashDigits])
		_, err := parent.Stat(in.scratch.name)
		isTaken = err == nil
	}
	dir, err := parent.Sub(in.scratch.name, true)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // nothing in it needs to be durable
	needsOutput := r.cfg.Out != "" && r.cfg.Empty != EmptyDrop
	if !r.cfg.ChecksScratch || needsOutput {
		return nil
	}
	in.scratch.temp = tempDir
	temp, err := dir.Sub(tempDir, true)
	if err != nil {
		return err
	}
	return temp.Close()
}

// checkNoFiles returns errLeftFiles if the command has left a file outside its $TMPDIR. Such a file may be all that the
// command has made of its input, as with `tar xf {}`.
func (s *scratch) checkNoFiles() error {
	if s == nil || s.temp == "" {
		return nil
	}
	isLeft := func(path string, _ fs.FileMode) bool { return !strings.HasPrefix(path, s.temp+"/") }
	file, _ := findFile(s.parent, s.name, "", isLeft) // the command may have removed the directory
	if file == "" {
		return nil
	}
	return fmt.Errorf("%w in its current directory, such as %q, and they are deleted; make it write to an absolute path, "+
		"or to {result-dir} if it has results; if they are temporary, make it use $TMPDIR, or add --discard-files",
		errLeftFiles, file)
}

// closeScratch deletes the scratch directory of an attempt, if it has one. The command may have moved its input there, so
// the directory becomes a leftover if an input without another copy is gone before it is done.
func (r *runner) closeScratch(in *input, isDone bool) {
	s := in.scratch
	if s == nil {
		return
	}
	in.scratch = nil
	defer r.store.fullDisk.beginIfFull(s.parent)()
	mayHoldInput := !isDone && in.trackingID() == "" && in.checkInput() != nil
	r.clearScratch(s.parent, s.name, mayHoldInput)
	_ = s.parent.Close() // nothing in it needs to be durable
}

// clearScratch deletes a scratch directory, or else moves it to leftovers/. The next start repeats that after an error.
func (r *runner) clearScratch(parent disk.Dir, name string, mayHoldInput bool) {
	if !mayHoldInput && removeTree(parent, name) == nil {
		return
	}
	kept, err := r.store.clearEntry(parent, name)
	switch {
	case err != nil:
		r.reportError(fmt.Errorf("cannot delete a scratch directory before the next start: %w", err))
	case kept != "" && mayHoldInput:
		r.reportError(errors.New("a command has removed its input, and has not succeeded; its scratch directory was moved to " + kept))
	case kept != "":
		r.reportError(errors.New("a command has left files in its scratch directory that this user cannot delete; delete them in " + kept))
	}
}

// recoverScratch clears the scratch directories of the previous runner, whether or not this runner uses any.
func (r *runner) recoverScratch() error {
	parent, err := r.openScratchDir(false)
	if err != nil {
		return ignoreMissing(err)
	}
	defer func() { _ = parent.Close() }() // nothing in it needs to be durable
	return disk.Each(parent, func(e disk.Entry) error {
		mayHoldInput := false
		err := r.store.eachTry(func(try int, dir *disk.Tree, work disk.Entry) error {
			if !isWorkName(work.Name) || !strings.HasPrefix(e.Name, work.Name[:scratchHashDigits]) {
				return nil
			}
			if !r.endProcesses(dir, try, work.Name) {
				return fmt.Errorf("a process of an interrupted attempt is still using %s/%s", dir.Path(), work.Name)
			}
			if input, _ := findInput(dir, work.Name); input == "" { // in doubt, the files are kept
				mayHoldInput = true
			}
			return nil
		})
		if err != nil {
			return err
		}
		command.RemoveShortPath(filepath.Join(parent.Path(), e.Name))
		r.clearScratch(parent, e.Name, mayHoldInput)
		return nil
	})
}
