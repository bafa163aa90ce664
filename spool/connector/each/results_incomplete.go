package each

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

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
