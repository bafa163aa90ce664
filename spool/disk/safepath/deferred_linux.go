package safepath

import (
	"cmp"

	"golang.org/x/sys/unix"
)

// deferredLink is a link whose target, a directory, has failed the rule. A later directory of the path may stand in for
// that target. Until then, the walk opens only directories, with onlyPassage.
type deferredLink struct {
	violation
	hasStandIn bool
}

// deferredLinks has the deferred links of one path, or of the text of one link.
type deferredLinks []deferredLink

// firstViolation returns nil if every link has a stand-in.
func (d deferredLinks) firstViolation() *violation {
	for i := range d {
		if !d[i].hasStandIn {
			return &d[i].violation
		}
	}
	return nil
}

// enter applies the rule to the next directory of the path.
func (d deferredLinks) enter(dir file) {
	for i := range d {
		if _, isFound := d[i].makers.withoutAccess(&dir); !isFound {
			d[i].hasStandIn = true
		} else if dir.isPublicDirectory() {
			d[i].hasPublicDir = true
		}
	}
}

// forgetStandIns is for the component "..", which may leave them.
func (d deferredLinks) forgetStandIns() {
	for i := range d {
		d[i].hasStandIn = false
	}
}

// openStandIn opens a component while one of the earlier links lacks a stand-in.
func (w *walk) openStandIn(earlier deferredLinks, dir dirHandle, name string, flag int) (int, error) {
	fd, err := w.openOrFollow(dir, name, onlyPassage|flag&unix.O_NOFOLLOW)
	if err != nil { // the cause would reveal what the target contains, and callers create a path after ENOENT
		return -1, earlier.firstViolation().rejection()
	}
	if err := w.admitStandIn(earlier, fd, flag); err != nil {
		release(fd)
		return -1, err
	}
	if flag&onlyPath != 0 {
		return fd, nil
	}
	defer release(fd)
	return w.openat(dirHandle{fd: fd}, ".", flag) // the name may lead elsewhere by now
}

// admitStandIn applies the rule to an open directory. Unless the path may continue, no violation may remain.
func (w *walk) admitStandIn(earlier deferredLinks, fd, flag int) error {
	dir, err := describe(fd)
	if err != nil {
		return err
	}
	earlier.enter(dir)
	v := cmp.Or(earlier.firstViolation(), w.deferred.firstViolation())
	if v != nil && flag != onlyPassage {
		return v.rejection()
	}
	return nil
}
