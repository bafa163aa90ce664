package sending

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file finds closed and orphaned directories, and counts and reports their files. A producer may keep writing, so an
// empty directory is watched too.

var errCovered = errors.New("a mount hides the directory")

// reuse says whether the configuration has another use for a closed or orphaned directory. If so, the visible files belong
// to that use, and only the files that are queued in .relay are counted.
type reuse int

const (
	notReused      reuse = iota
	reusedByOutbox       // it is copied, or is an archive
	reusedAsInbox        // its .relay also holds the inbox's ledger
)

// leftovers is one count of a closed or orphaned directory.
type leftovers struct {
	outbox.Leftovers
	err      error // why the count has failed
	reuse    reuse
	isMoving bool // its copied directory has another outbox, which is not open yet
	isEnded  bool // the directory was removed, or is in use again
}

// countLeftovers counts the files of the closed and orphaned directories, and forgets ended directories. An orphaned
// directory without another use stays in the list, so that it is drained or reported as missing when its outbox returns.
func (ds *outboxDirs) countLeftovers() {
	for _, d := range ds.in(stateClosed, stateOrphaned) {
		next := ds.recount(d)
		ds.locked(func() { d.view = next })
		isBusy := d.attempt != nil || d.watch != nil
		awaitsOutbox := d.state == stateOrphaned && (d.left.reuse == notReused || d.record.HadFiles)
		if d.left.isEnded && !awaitsOutbox && !isBusy {
			ds.forget(d)
		}
	}
}

// recount returns the view of a directory with a new count. It waits at most diskguard.CheckWait.
func (ds *outboxDirs) recount(d *outboxDir) view {
	v := d.view
	if v.record.ID == "" || !ds.ownsPath(d) {
		v.left = leftovers{isEnded: true}
		return v
	}
	v.left = leftovers{reuse: ds.reuseOf(&v)}
	v.left.isMoving = slices.ContainsFunc(ds.in(statePending), func(next *outboxDir) bool {
		return next.cfg.Copy != "" && next.cfg.Copy == v.record.Copy
	})
	counted := v // a task that hangs keeps this copy
	open := ds.roles()
	if !d.counting.Run(diskguard.CheckWait, func() { counted.count(ds.mounts.Host(), open) }) {
		v.left.err = diskguard.ErrStalled
		return v
	}
	if counted.left.err == nil {
		counted.strays = v.strays.withoutFiles()
	}
	return counted
}

// reuseOf returns the use that accounts for the visible files of a directory. It does not access the disk.
func (ds *outboxDirs) reuseOf(v *view) reuse {
	if ds.isInbox != nil && ds.isInbox(v.path) {
		return reusedAsInbox
	}
	if slices.ContainsFunc(ds.cfg, v.isReusedBy) {
		return reusedByOutbox
	}
	return notReused
}

// isReusedBy reports whether an outbox accounts for the visible files of a directory. A copier sends the files that it
// finds. An archive does not, so the directory must have had none.
func (v *view) isReusedBy(c config.Uploader) bool {
	resolved := cmp.Or(v.record.Origin.Path, v.path)
	isHere := func(path string) bool { return path == v.path || path == resolved }
	isCopied := isHere(c.Copy) || copiesSubdirectory(c, resolved)
	return isCopied || (isHere(c.Archive) && !v.record.HadFiles)
}

// copiesSubdirectory reports whether the copier of an outbox descends to a path, which must have no symbolic links.
func copiesSubdirectory(c config.Uploader, path string) bool {
	if c.Copy == "" || !c.Subdirectories {
		return false
	}
	name, err := filepath.Rel(c.Copy, path)
	if err != nil || !filepath.IsLocal(name) {
		return false
	}
	name = filepath.ToSlash(name)
	selection := c.Selection()
	return !selection.Hides(name) && !selection.Excludes(name, true)
}

// count updates v.left and v.record. It first finds out whether the path still leads to the recorded outbox.
func (v *view) count(host *mount.View, open []*role) {
	if v.strays.Files > 0 && leadsElsewhere(v.path, v.strays.Place) {
		v.left.err = errCovered
		v.record.HadFiles = true
		return
	}
	if errors.Is(host.Check(v.path), mount.ErrReplaced) {
		v.countReplaced(host)
		return
	}
	id, err := outbox.ReadSpoolID(v.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		v.left.err = err
		return
	}
	if id.String() != v.record.ID { // the outbox was removed, unless a sandbox or a mount explains its absence
		v.left.err = cmp.Or(host.CheckVisible(v.path), v.record.checkMount())
		v.left.isEnded = v.left.err == nil
		return
	}
	v.countRecorded(id, open)
}

// countReplaced handles a directory that the sandbox keeps, although it was moved or covered outside the sandbox.
func (v *view) countReplaced(host *mount.View) {
	if !host.IsRemounted(v.path) {
		v.left.isEnded = true
		return
	}
	v.left.err = errCovered
	covered, err := v.countFiles()
	if covered.Files > 0 {
		v.record.HadFiles = true
	} else if err == nil {
		v.record.HadFiles = false
	}
}

// countRecorded handles a directory that still has the recorded outbox, whose spool id is id.
func (v *view) countRecorded(id spool.SpoolID, open []*role) {
	if now, err := mount.OriginOf(v.path); err == nil { // the id of a file system can change at a boot
		v.record.Origin = datadir.Origin{Path: now.Path, FileSystem: now.FileSystem, Dir: now.Dir}
	}
	found, err := v.countFiles()
	v.left.Leftovers = found
	v.left.err = err
	if err != nil {
		// The node has no access to a subdirectory that a producer has created since the outbox was closed.
		if found.Files > 0 || errors.Is(err, fs.ErrPermission) {
			v.record.HadFiles = true
		}
		return
	}
	v.record.HadFiles = found.Files > 0

	run := strconv.FormatUint(found.LastRun, 16)
	if v.record.LastRun == "" {
		v.record.LastRun = run
	}
	hasRunAgain := v.record.LastRun != run
	isOpenHere := func(r *role) bool { return r.outbox.SpoolID() == id && r.outbox.IsAt(v.path) } // through another path
	isOutboxAgain := hasRunAgain || slices.ContainsFunc(open, isOpenHere)
	isEmptyAndReused := found.Files == 0 && v.left.reuse != notReused
	v.left.isEnded = isOutboxAgain || isEmptyAndReused
}

func (v *view) countFiles() (outbox.Leftovers, error) {
	if v.left.reuse != notReused {
		return outbox.CountClaimed(v.path)
	}
	return outbox.CountLeftovers(v.path, v.record.selection())
}

// checkMount returns an error if the directory's file system is not mounted, or if its path leads into another mount than
// before.
func (r outboxRecord) checkMount() error {
	if now, _ := mount.PointOf(r.Mount); r.Mount != "" && now != r.Mount {
		return fmt.Errorf("no file system is mounted at %s", r.Mount)
	}
	if was := r.Origin; was.Path != "" && leadsElsewhere(was.Path, was.FileSystem+":"+was.Dir) {
		return errCovered
	}
	return nil
}

// leadsElsewhere reports whether a path, which may be missing, is not known to lead to a [bareDir.place].
func leadsElsewhere(path, place string) bool {
	now, err := openBareDir(path)
	defer now.close()
	return err != nil || now.place != place
}

// hasLeftovers reports whether a closed or orphaned directory has unsent files, or may have some.
func (v *view) hasLeftovers() bool {
	mayHaveFiles := v.left.err != nil && v.record.HadFiles
	return !v.left.isEnded && (v.left.Files > 0 || mayHaveFiles)
}

// closedStatus reports a directory that has leftovers.
func (v *view) closedStatus(node *Config) Status {
	c := v.closedCondition(node)
	s := newStatus(config.Uploader{Name: v.record.Name, Spool: v.path}, v.path+" (closed)", v.path)
	s.Closed = true
	s.State = c.Reason
	s.Queued = v.left.Files
	if v.left.Files > 0 && v.left.Oldest.Before(time.Now()) {
		s.Stats.Oldest = v.left.Oldest
		s.OldestS = secondsSince(v.left.Oldest)
	}
	s.Issues = []health.Issue{s.subject().Issue("closed", c).Affecting(v.left.Files, s.Stats.Oldest)}
	return s
}

// addCommand returns the command that makes a directory send to the cluster of a closed outbox.
func (r outboxRecord) addCommand(flag, dir string) message.Command {
	if r.Cluster == "" {
		return message.Run("add").With(flag, message.Choice("CLUSTER=DIRECTORY"))
	}
	return message.Run("add").With(flag, message.Word(r.Cluster+"="+dir))
}

func (v *view) closedCondition(node *Config) spool.Condition {
	add := v.record.addCommand("--send", v.path)
	if v.left.err != nil && v.left.Files == 0 {
		reach := message.Format("make it readable, or open it again with %s", add)
		if errors.Is(v.left.err, errCovered) {
			reach = message.Of("unmount what covers it, move the files away, mount it again and restart the node")
		}
		files := filepath.Join(node.DataDir, datadir.OutboxesFile)
		if v.state == stateOrphaned {
			files += " and " + datadir.FormersFile
		}
		return spool.Stuck(spool.CodeDisk, fmt.Sprintf("it may have unsent files, and cannot be read: %v", v.left.err),
			message.Format("%s; to abandon the files, stop the node, delete the entry %q from %s and start the node",
				reach, v.path, files))
	}
	if v.left.reuse == reusedAsInbox { // moving or removing .relay would take the ledger along
		return spool.Stuck(spool.CodeUnclaimed, "it is an inbox now, so the outgoing files that are still queued in its .relay directory are not sent",
			message.Format("to send them, close the inbox, move its unread files away, and open the directory again with %s; "+
				"to abandon them, remove only queues, shared and the subdirectories of dead from %s", add, filepath.Join(v.path, ".relay")))
	}
	if v.left.reuse == reusedByOutbox { // an outbox at this path would remove the files that are meant to stay
		other := v.path + "-queued"
		return spool.Stuck(spool.CodeUnclaimed, "it is not an outbox any more, so the files that are still queued in its .relay directory are not sent",
			message.Format("to send them, move %s into a new directory on the same disk, such as %s, and open that directory with %s; to abandon them, remove .relay",
				filepath.Join(v.path, ".relay"), other, v.record.addCommand("--send", other)))
	}
	if v.left.isMoving {
		return spool.Waiting(spool.CodeUnclaimed, "its queued copies wait until they have moved to the new staging area of "+v.record.Copy, "")
	}
	if v.record.Copy != "" {
		add = v.record.addCommand("--copy", v.record.Copy)
		return spool.Stuck(spool.CodeUnclaimed, v.record.Copy+" is not copied any more, so its queued copies are not sent",
			message.Format("to send them, add that directory again with %s; otherwise remove %s", add, filepath.Join(v.path, ".relay")))
	}
	reason := "it is not configured as an outbox any more, so its files are not sent"
	reopen := message.Format("open it again with %s", add)
	if cluster := filepath.Base(v.path); v.record.Managed && node.MaySend != nil && !node.MaySend(cluster) {
		reason = "the site's right to send to " + cluster + " was withdrawn, so the files in this directory are not sent"
		reopen = message.Format("run %s", message.RunOnMember("sites set", message.Site(node.NodeName)).With("--send", message.Cluster(cluster)))
	}
	return spool.Stuck(spool.CodeUnclaimed, reason,
		message.Format("to send them, %s; otherwise stop the program that writes them, and move the directory away or remove it", reopen))
}

// findPrevious handles an outbox that was replaced while it was not open. It must run before updateRecord. The previous
// directory becomes a closed outbox, so that its files are reported. It is not drained, because a backup has the same id.
func (ds *outboxDirs) findPrevious(d *outboxDir) {
	record := d.record
	if record.ID == "" || record.ID == d.role.outbox.SpoolID().String() {
		return
	}
	was := cmp.Or(record.Origin.Path, d.configuredPath)
	var path string // a search that hangs still owns it
	hasEnded := d.counting.Run(diskguard.CheckWait, func() { path = findOutbox(filepath.Dir(was), record.ID) })
	isFound := hasEnded && path != ""
	switch {
	case isFound && ds.currentAt(path) == nil:
		record.Managed = false // the directory's name no longer names a cluster
		previous := ds.ensureCurrentAt(path)
		ds.locked(func() { previous.record = record })
	case !isFound && record.HadFiles && !ds.mounts.IsInherited(record.ID):
		d.role.log.Warn("outbox was replaced while it was not open, and may have had unsent files; "+
			"to send them, add the previous directory as an outbox", "path", d.configuredPath)
	}
}

// findOutbox returns the subdirectory of parent that has a spool id, or "".
func findOutbox(parent, id string) string {
	entries, _ := os.ReadDir(parent) // the caller reports an outbox that is not found
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		path := filepath.Join(parent, entry.Name())
		if found, err := outbox.ReadSpoolID(path); err == nil && found.String() == id {
			return path
		}
	}
	return ""
}
