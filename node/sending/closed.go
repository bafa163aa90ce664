package sending

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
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

// This file reports the files in closed outboxes. A producer may keep writing, so an empty directory is watched too.
// The configuration can change while the node is stopped, so an outbox is recorded as soon as it is open.

var errCovered = errors.New("a mount hides the directory")

// knownOutbox records a directory that is or was an outbox.
type knownOutbox struct {
	Name    string `json:"name"`
	ID      string `json:"id"`                // the spool id; a directory without it is no longer an outbox
	Mount   string `json:"mount,omitempty"`   // the mount point, which distinguishes an unmounted directory from a removed one
	Managed bool   `json:"managed,omitempty"` // the site has derived the outbox from a right
	// Origin distinguishes a directory that a mount covers from a removed directory.
	Origin datadir.Origin `json:"origin,omitzero"`

	Copy string `json:"copy,omitempty"` // the directory that was copied into it
	// The settings that select the files to send.
	Subdirectories bool   `json:"subdirectories,omitempty"`
	Ignore         string `json:"ignore,omitempty"`
	Filter         string `json:"filter,omitempty"`

	// HadFiles is from the last count. It decides whether a directory that cannot be read is a problem.
	HadFiles bool `json:"had_files,omitempty"`
	// LastRun is [outbox.Leftovers.LastRun] at the first count after the outbox was closed, in hexadecimal.
	LastRun string `json:"last_run,omitempty"`
}

// knownOutboxOf returns the record of an open outbox with the given settings.
func knownOutboxOf(r *role, cfg config.Uploader, hasFiles bool) knownOutbox {
	source := func(pattern *regexp.Regexp) string {
		if pattern == nil {
			return ""
		}
		return pattern.String()
	}
	return knownOutbox{
		Name: cfg.Name, ID: r.outbox.SpoolID().String(), Mount: r.mount, Managed: cfg.Managed, Copy: cfg.Copy,
		Subdirectories: cfg.Subdirectories, Ignore: source(cfg.Ignore), Filter: source(cfg.Filter), HadFiles: hasFiles,
	}
}

func (k knownOutbox) selection() outbox.Selection {
	compile := func(source string) *regexp.Regexp {
		if source == "" {
			return nil
		}
		pattern, _ := regexp.Compile(source) // after a damage to the record, more files are counted
		return pattern
	}
	return outbox.Selection{Subdirectories: k.Subdirectories, Ignore: compile(k.Ignore), Filter: compile(k.Filter)}
}

// closedOutbox is the last count of a closed outbox.
type closedOutbox struct {
	knownOutbox
	outbox.Leftovers
	path    string
	err     error // why the count has failed
	isEnded bool  // the directory was removed, or is in use again
}

// closedOutboxes has the records of all outboxes, and the counts of the closed ones. Only reported may be used without
// Outboxes.changing.
type closedOutboxes struct {
	saved    *datadir.Index[knownOutbox]
	host     *mount.View
	log      *slog.Logger
	known    map[string]knownOutbox     // by path; it is ahead of saved after a failed write
	counting map[string]*diskguard.Task // by path, so that a hung disk delays only one check
	strays   map[string]strayRecord     // by path: the files underneath the mounts of closed outboxes
	reported atomic.Pointer[[]closedOutbox]
}

func openClosedOutboxes(dataDir string, host *mount.View, log *slog.Logger) (*closedOutboxes, error) {
	saved, err := datadir.OpenIndex[knownOutbox](filepath.Join(dataDir, datadir.OutboxesFile), "outboxes")
	if err != nil {
		return nil, fmt.Errorf("%w; check the outboxes that you have closed for unsent files, then remove the file", err)
	}
	c := &closedOutboxes{saved: saved, host: host, log: log, known: map[string]knownOutbox{}, counting: map[string]*diskguard.Task{}}
	c.strays = map[string]strayRecord{}
	maps.Copy(c.known, saved.All())
	c.reported.Store(new([]closedOutbox))
	return c, nil
}

func (c *closedOutboxes) save() {
	if err := c.saved.Replace(maps.Clone(c.known)); err != nil { // the next check retries
		c.log.Debug("cannot record the outboxes", "err", err)
	}
}

// recordOpen records an open outbox with its filter as last loaded.
func (o *Outboxes) recordOpen(r *role, hasFiles bool) {
	if cfg, isConfigured := o.configured(r.cfg.Spool); isConfigured {
		k := knownOutboxOf(r, cfg, hasFiles)
		k.Origin = o.mounts.LastOrigin(cfg.Spool)
		o.closed.known[cfg.Spool] = k
	}
}

// recordAllOpen records the open outboxes. The caller holds o.changing.
func (o *Outboxes) recordAllOpen() {
	for _, r := range o.all() {
		if !r.former {
			o.recordOpen(r, o.closed.known[r.cfg.Spool].HadFiles)
		}
	}
}

// recordBacklogs records which outboxes have files when the node stops. A sandbox may hide them at the next start.
func (o *Outboxes) recordBacklogs() {
	o.changing.Lock()
	defer o.changing.Unlock()
	for _, r := range o.all() {
		if b := r.backlog(); !r.former {
			o.recordOpen(r, b.Unsent+b.Failed+b.Retained > 0)
		}
	}
	o.closed.save()
}

// checkClosed records the open outboxes, and counts the files of the closed ones. The caller holds o.changing.
func (o *Outboxes) checkClosed() {
	c, open := o.closed, o.all()
	o.recordAllOpen()
	for key, former := range o.formers() { // nothing drains the former directory of a closed outbox
		path := cmp.Or(former.Path, key)
		_, isConfigured := o.configured(former.Spool)
		if _, isKnown := c.known[path]; !isConfigured && !isKnown {
			k := c.known[former.Spool]
			k.ID, k.Mount, k.Managed, k.HadFiles, k.LastRun = former.ID, "", false, !former.Empty, ""
			k.Origin = datadir.Origin{}
			c.known[path] = k
		}
	}
	var reported []closedOutbox
	for _, path := range slices.Sorted(maps.Keys(c.known)) {
		if _, isConfigured := o.configured(path); isConfigured {
			continue
		}
		one, isInbox := c.count(path, open), o.isInbox != nil && o.isInbox(path)
		if one.isEnded || isInbox {
			delete(c.known, path)
			delete(c.counting, path)
		} else if c.known[path] = one.knownOutbox; one.HadFiles {
			reported = append(reported, one)
		}
	}
	c.reported.Store(&reported)
	c.save()
}

// count counts the files of a closed outbox. It waits at most diskguard.CheckWait.
func (c *closedOutboxes) count(path string, open []*role) closedOutbox {
	c.counting[path] = cmp.Or(c.counting[path], new(diskguard.Task))
	known, strays, counted := c.known[path], c.strays[path], make(chan closedOutbox, 1)
	if c.counting[path].Run(diskguard.CheckWait, func() { counted <- known.count(path, strays, c.host, open) }) {
		one := <-counted
		if one.err == nil {
			delete(c.strays, path)
		}
		return one
	}
	return closedOutbox{knownOutbox: known, path: path, err: diskguard.ErrStalled}
}

func (k knownOutbox) count(path string, strays strayRecord, host *mount.View, open []*role) closedOutbox {
	one := closedOutbox{knownOutbox: k, path: path}
	if strays.Files > 0 && leadsElsewhere(path, strays.Place) {
		one.err, one.HadFiles = errCovered, true
		return one
	}
	if errors.Is(host.Check(path), mount.ErrReplaced) { // the sandbox keeps a directory that was moved or covered
		if one.isEnded = !host.IsRemounted(path); !one.isEnded {
			left, err := outbox.CountLeftovers(path, k.selection())
			one.err, one.HadFiles = errCovered, left.Files > 0 || (err != nil && k.HadFiles)
		}
		return one
	}
	id, err := outbox.ReadSpoolID(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		one.err = err
		return one
	}
	if id.String() != k.ID {
		one.err = cmp.Or(host.CheckVisible(path), k.checkMounted(), k.checkUncovered())
		one.isEnded = one.err == nil
		return one
	}
	if now, err := mount.OriginOf(path); err == nil { // the id of a file system can change at a boot
		one.Origin = datadir.Origin{Path: now.Path, FileSystem: now.FileSystem, Dir: now.Dir}
	}
	isOpenHere := func(r *role) bool { return r.outbox.SpoolID() == id && r.outbox.IsAt(path) } // through another path
	one.Leftovers, one.err = outbox.CountLeftovers(path, k.selection())
	// The node has no access to a subdirectory that a producer has created since the outbox was closed.
	mayHaveFiles := k.HadFiles || errors.Is(one.err, fs.ErrPermission)
	if one.HadFiles = one.Files > 0 || one.err != nil && mayHaveFiles; one.err == nil {
		run := strconv.FormatUint(one.Leftovers.LastRun, 16)
		one.knownOutbox.LastRun = cmp.Or(k.LastRun, run)
		one.isEnded = one.knownOutbox.LastRun != run || slices.ContainsFunc(open, isOpenHere)
	}
	return one
}

// checkMounted returns an error if the directory's file system is not mounted.
func (k knownOutbox) checkMounted() error {
	if now, _ := mount.PointOf(k.Mount); k.Mount != "" && now != k.Mount {
		return fmt.Errorf("no file system is mounted at %s", k.Mount)
	}
	return nil
}

// checkUncovered returns errCovered if the directory's path leads into another mount than before.
func (k knownOutbox) checkUncovered() error {
	if was := k.Origin; was.Path != "" && leadsElsewhere(was.Path, was.FileSystem+":"+was.Dir) {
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

// closedStatuses reports the closed outboxes that have files.
func (o *Outboxes) closedStatuses() (all []Status) {
	for _, one := range *o.closed.reported.Load() {
		s := Status{Config: config.Uploader{Name: one.Name, Spool: one.path}, Name: one.path + " (closed)", Path: one.path, Closed: true, Queued: one.Files}
		if one.Files > 0 && one.Oldest.Before(time.Now()) {
			s.Stats.Oldest = one.Oldest
		}
		c := o.closedCondition(one)
		s.Stopped, s.Issues = c.Reason, []health.Issue{s.subject().Issue("closed", c).Affecting(one.Files, s.Stats.Oldest)}
		all = append(all, s)
	}
	return all
}

func (o *Outboxes) closedCondition(one closedOutbox) spool.Condition {
	add := message.Run("add").With("--send", message.Choice("CLUSTER=DIRECTORY")).Mention()
	if one.err != nil && one.Files == 0 {
		reach := message.Format("make it readable, or open it again with %s", add)
		if errors.Is(one.err, errCovered) {
			reach = message.Of("unmount what covers it, move the files away, mount it again and restart the node")
		}
		return spool.Stuck(spool.CodeDisk, fmt.Sprintf("it may have unsent files, and cannot be read: %v", one.err),
			message.Format("%s; to abandon the files, stop the node, delete the entry %q from %s and start the node",
				reach, one.path, o.closed.saved.File()))
	}
	if one.Copy != "" {
		add = message.Run("add").With("--copy", message.Choice("CLUSTER=DIRECTORY")).Mention()
		return spool.Stuck(spool.CodeUnclaimed, one.Copy+" is not copied any more, so its queued copies are not sent",
			message.Format("to send them, add that directory again with %s; otherwise remove %s", add, filepath.Join(one.path, ".relay")))
	}
	reason, reopen := "it is not configured as an outbox any more, so its files are not sent", message.Format("open it again with %s", add)
	if cluster := filepath.Base(one.path); one.Managed && o.maySend != nil && !o.maySend(cluster) {
		reason = "the site's right to send to " + cluster + " was withdrawn, so the files in this directory are not sent"
		reopen = message.Format("run %s", message.RunOnMember("sites set", message.Site(o.nodeName)).With("--send", message.Cluster(cluster)))
	}
	return spool.Stuck(spool.CodeUnclaimed, reason,
		message.Format("to send them, %s; otherwise stop the program that writes them, and move the directory away or remove it", reopen))
}
