package each

import (
	"errors"
	"io/fs"
	"strconv"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// One result of an input has the output link, as a stream does. The other results have their links in a directory
// beside it. A runner that knows no results therefore follows only the first, and does not take the others for lost.
// A link in that directory is removed as soon as its result is seen to have left.

const furtherSuffix = ".more" // follows the input's tracking id in the name of the directory

func furtherName(id spool.TrackingID) string { return string(id) + furtherSuffix }

// inodeName returns the name of a result's link in the directory of further links.
func inodeName(st disk.Stat) string { return strconv.FormatUint(st.Ino, 10) }

// furtherLinks creates the links of all results but the first.
type furtherLinks struct {
	stage disk.Dir
	dir   disk.Dir // nil before the first link
}

// add links a result under its inode number. The links of an earlier publication of the input can thus stay.
func (l *furtherLinks) add(id spool.TrackingID, dir disk.Dir, name string) (err error) {
	if l.dir == nil {
		l.dir, err = l.stage.Sub(furtherName(id), true)
		if err != nil {
			return err
		}
	}
	st, err := dir.Stat(name)
	if err != nil {
		return err
	}
	linkName := inodeName(st)
	if err := disk.RemoveIfExists(l.dir, linkName); err != nil { // a copy of the outbox has other inode numbers
		return err
	}
	return dir.Link(name, l.dir, linkName)
}

// close makes the links durable, except for the name of their directory.
func (l *furtherLinks) close() error {
	if l.dir == nil {
		return nil
	}
	syncErr := l.dir.Sync()
	return errors.Join(syncErr, l.dir.Close())
}

// pruneLinks removes links from a directory of further links until it finds a result that has not left. It returns the
// path of that result's link below the staging directory, or "" if all results have left.
func pruneLinks(stage disk.Dir, name string) (waiting string, err error) {
	dir, err := stage.Sub(name, false)
	if err != nil {
		return "", ignoreMissing(err)
	}
	err = disk.Each(dir, func(e disk.Entry) error {
		st, err := dir.Stat(e.Name)
		if err != nil {
			return ignoreMissing(err) // the runner of another inbox prunes too
		}
		if st.Links > 1 {
			waiting = name + "/" + e.Name
			return fs.SkipAll
		}
		return disk.RemoveIfExists(dir, e.Name)
	})
	if waiting != "" {
		err = nil
	}
	return waiting, errors.Join(err, dir.Close())
}

// removeFurtherLinks removes a directory of further links, unless a result in it has not left.
func removeFurtherLinks(stage disk.Dir, name string) error {
	waiting, err := pruneLinks(stage, name)
	if err != nil || waiting != "" {
		return err
	}
	return ignoreMissing(stage.RemoveSub(name))
}

// removeLeftLinks removes the links of an input whose outputs have left or are discarded.
func removeLeftLinks(stage disk.Dir, id spool.TrackingID) error {
	if err := removeFurtherLinks(stage, furtherName(id)); err != nil {
		return err
	}
	return removeIfLastName(stage, linkName(id))
}

// unlinkResults durably removes the links to the results in a directory that will never be published. Their counts would
// never drop, so a later publication of the same input would never seem to have left.
func unlinkResults(stage disk.Dir, name string) error {
	tree := disk.NewTree(stage)
	unlink := func(dir disk.Dir, name, _ string) error {
		st, err := dir.Stat(name)
		if err != nil {
			return err
		}
		if !st.Mode.IsRegular() || st.Links == 1 {
			return nil
		}
		tag, err := readTag(dir, name)
		if err != nil && !errors.Is(err, fs.ErrPermission) { // the runner has tagged each result that it has linked
			return err
		}
		id := spool.TrackingIDOf(tag)
		if id == "" {
			return nil
		}
		if disk.IsSameInode(dir, name, stage, linkName(id)) {
			return stage.Remove(linkName(id))
		}
		link := furtherName(id) + "/" + inodeName(st)
		tree.MarkUnsynced(link)
		return disk.RemoveIfExists(tree, link)
	}
	if err := walkResults(stage, name, "", resultVisitor{file: unlink}); err != nil {
		return err
	}
	return tree.Sync()
}

// waitingLink returns the path below the staging directory of a link whose output has not left, or "". It returns
// fs.ErrNotExist if the output link is missing. Without the witness, it removes no link.
func waitingLink(stage disk.Dir, id spool.TrackingID, hasWitness bool) (string, error) {
	first, err := stage.Stat(linkName(id))
	switch {
	case err != nil:
		return "", err
	case first.Links > 1:
		return linkName(id), nil
	case !hasWitness:
		return "", nil
	}
	return pruneLinks(stage, furtherName(id))
}
