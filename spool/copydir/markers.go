package copydir

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"path"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A marker is withheld from a target until that target has confirmed every other file in the marker's directory and below.

// creationTime is the longest time that a program is expected to need for creating an empty file.
const creationTime = 500 * time.Millisecond

var reasonMarkerScan = intake.Reason{Code: "marker-scan", Text: "is sent last, and waits for a scan of its directory"}

func (c *Config) isMarker(name string) bool { return c.SendLast.Matches(name, "") }

// markerState has what the markers need besides the log.
type markerState struct {
	passes    int            // that have ended
	needsPass map[string]int // by withheld file: the first pass that has begun after the marker was copied
}

// awaitPass requests a pass for a new marker. Its data may have caused no events, as on a share.
func (m *markerState) awaitPass(file string, d *directory) {
	m.needsPass[file] = m.passes + 1
	if d.finder.IsListing() {
		m.needsPass[file]++
	}
	d.finder.Rescan()
}

// noteUnfinished remembers a file that is expected to be renamed. The finder keeps no record of it.
func (d *directory) noteUnfinished(name string, routed intake.File) {
	ending := spool.IncompleteSuffix(name)
	isTemporary := ending != "" && ending != "~" // an editor's backup keeps its name
	isAllowed := routed.Final && routed.Reason != reasonScratch
	awaitsRename := routed.InTempDir || (isTemporary && !isAllowed)
	if awaitsRename && len(d.unfinished) < intake.DefaultBounds.Reasons {
		d.unfinished[name] = true
	}
}

// forgetFinished drops the temporary names that have vanished, or have been taken after all.
func (d *directory) forgetFinished() {
	maps.DeleteFunc(d.unfinished, func(name string, _ bool) bool {
		_, err := d.Tree.Stat(name)
		r := d.records.get(sumOf(name))
		return errors.Is(err, fs.ErrNotExist) || (r != nil && r.is(isCurrent))
	})
}

// targetPath is a path as one target sees it. The target "" stands for all.
type targetPath struct{ target, path string }

// holds says what keeps the withheld copies from their targets.
type holds struct {
	cfg        *Config
	markerDirs map[string]bool
	pending    map[string]bool       // the files and directories that are unfinished, have failed or are not mounted
	isComplete bool                  // all files that are not recorded yet are known
	lacking    map[targetPath]string // a file that the target lacks, by the directory of a marker
	queued     map[targetPath]bool   // the withheld names of which the target's queue has a version
}

// addLacking lets a file hold the markers above it. The markers of one directory do not hold each other.
func (h holds) addLacking(target, name string) {
	for dir := name; dir != "." && len(h.markerDirs) > 0; {
		dir = path.Dir(dir)
		if !h.markerDirs[dir] || (dir == path.Dir(name) && h.cfg.isMarker(name)) {
			continue
		}
		key := targetPath{target, dir}
		h.lacking[key] = min(name, cmp.Or(h.lacking[key], name))
	}
}

// findHolds examines the finder, the log and the queues. Only Run moves files between them, so it misses none.
func (c *Copier) findHolds(ctx context.Context, all []withheld) (holds, error) {
	h := holds{cfg: &c.cfg, markerDirs: map[string]bool{}, lacking: map[targetPath]string{}, queued: map[targetPath]bool{}}
	for _, w := range all {
		if c.cfg.isMarker(w.Name) {
			h.markerDirs[path.Dir(w.Name)] = true
		}
	}
	isTarget := map[string]bool{}
	for _, w := range all {
		for _, target := range w.To.list() {
			isTarget[target] = true
			h.addLacking(target, w.Name)
		}
	}
	for target := range isTarget {
		err := c.cfg.Outbox.EachUnconfirmed(target, func(name string, isDead bool) {
			h.addLacking(target, name)
			if !isDead && c.ledger.withheld[name] != nil {
				h.queued[targetPath{target, name}] = true
			}
		})
		if err != nil {
			return h, err
		}
	}
	if len(h.markerDirs) == 0 {
		return h, nil
	}
	c.dir.forgetFinished()
	h.pending = maps.Clone(c.dir.unfinished)
	h.isComplete = c.dir.finder.EachPending(func(name string) { h.pending[name] = true })
	for _, point := range c.dir.mounts.missing {
		h.pending[point] = true
	}
	for name := range h.pending {
		h.addLacking("", name)
	}
	return h, c.addBacklog(ctx, h, isTarget)
}

// addBacklog adds the files that some targets have yet to take from the log.
func (c *Copier) addBacklog(ctx context.Context, h holds, isTarget map[string]bool) error {
	first := c.ledger.head
	var feeds []*feed
	for _, f := range c.ledger.feeds {
		if isTarget[f.Target] && f.Cursor < c.ledger.head {
			first = min(first, f.Cursor)
			feeds = append(feeds, f)
		}
	}
	return c.ledger.eachCurrent(ctx, first, func(e entry, r record) error {
		pools := c.lazyPools(e, r)
		for _, f := range feeds {
			if f.wants(e, pools) {
				h.addLacking(f.Target, e.Name)
			}
		}
		return nil
	})
}

// markerReason is holdReason for a marker.
func (c *Copier) markerReason(w withheld, target string, h holds) intake.Reason {
	dir := path.Dir(w.Name)
	blocker := h.lacking[targetPath{"", dir}]
	for parent := dir; parent != "."; parent = path.Dir(parent) {
		if h.pending[parent] {
			blocker = parent
		}
	}
	if blocker != "" {
		return intake.Reason{Code: codeMarkerBlocked, Text: "is sent last, and waits for " + blocker + ", which is unfinished or has failed; `exclude` can leave that out"}
	}
	if name := h.lacking[targetPath{target, dir}]; name != "" {
		return intake.Reason{Code: "marker", Text: "is sent last, and waits until an inbox has " + name}
	}
	if !h.isComplete || c.markers.passes < c.markers.needsPass[w.File] {
		return reasonMarkerScan
	}
	return intake.Reason{}
}

// codeMarkerBlocked is the code of a marker whose wait no queue explains.
const codeMarkerBlocked intake.Code = "marker-blocked"

// isRecreated reports whether a marker or an empty file is new although its content may be the same. A change of its
// mode or owner does not count.
func (c *Copier) isRecreated(f *intake.File, r record) bool {
	isMarker := c.cfg.isMarker(f.Name)
	if (!isMarker && f.Stat.Size > 0) || r.Stamp == stampOf(f.Stat) {
		return false
	}
	isLastChange := func(at time.Time) bool { return f.Stat.Changed().Sub(at).Abs() < creationTime }
	isRewritten := isMarker && isLastChange(f.Stat.MTime)
	return r.AbsentAt != 0 || isRewritten || isLastChange(c.dir.createdAt(f))
}

// createdAt returns the modification time where the file system does not record the creation.
func (d *directory) createdAt(f *intake.File) time.Time {
	parent, err := d.Tree.OpenDir(path.Dir(f.Name))
	if err != nil {
		return f.Stat.MTime
	}
	defer func() { _ = parent.Close() }() // it was only read
	id, err := disk.IdentityOf(parent, path.Base(f.Name))
	if err != nil || id.Born == 0 {
		return f.Stat.MTime
	}
	return time.Unix(0, id.Born)
}
