package copydir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	// verifySlots is the number of groups that are compared at the same time. The sender hashes some of them while the
	// inboxes hash the others.
	verifySlots = 4
	// groupBytes ends a group. A file of this size is a group of its own.
	groupBytes = 8 << 20
)

var errNotScanned = errors.New("the directory is not being copied at the moment")

// OmissionError is returned when a round of a verification has covered everything except some entries, such as an
// unreadable subdirectory. It describes the first of them.
type OmissionError struct{ Err error }

func (e OmissionError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e OmissionError) Unwrap() error { return e.Err }

// compareAll is one round. It walks the directory, and records or postpones the result of each file that has none yet.
func (v *Verification) compareAll(ctx context.Context, isLast bool) error {
	earlier := v.postponed
	if isFirst := earlier == nil; !isFirst && len(earlier) == 0 {
		return nil
	}
	w, err := v.copier.newVerifyWalk(ctx, earlier)
	if err != nil {
		return err
	}
	if earlier == nil {
		v.targets = w.routes.Targets
		v.isPartial = w.mayHideFiles
		v.firstHead = w.transit.head
		v.compared = map[uint64]bool{}
	}
	v.repairedHead = w.transit.head
	v.takesModes = w.transit.takesModes
	v.postponed = map[ledger.Sum]postponedFile{}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var comparing sync.WaitGroup
	slots := make(chan struct{}, verifySlots)
	start := func(files []*comparedFile) {
		slots <- struct{}{}
		comparing.Go(func() {
			defer func() { <-slots }()
			if err := v.compareGroup(ctx, files, isLast); err != nil {
				cancel(err)
				return
			}
			for _, f := range files {
				v.endLosses(f)
				v.noteUndiscarded(f)
				v.markCompared(f)
				if isLast {
					v.record(f)
				} else {
					v.recordOrPostpone(f, earlier[ledger.SumOf(f.Name)].resent)
				}
			}
		})
	}
	if err := w.eachGroup(ctx, start); err != nil {
		cancel(err)
	}
	comparing.Wait()
	v.isPartial = v.isPartial || w.omission != nil
	return cmp.Or(context.Cause(ctx), w.omission)
}

// verifyWalk lists the entries that a pass of the finder would send, with their targets. It serves one call of eachGroup.
type verifyWalk struct {
	intake    intake.Config
	routes    *Routes
	records   *ledger.Records
	modes     *modeChanges
	copies    *Copies
	finder    *intake.Finder
	tree      *disk.Tree
	transit   *transit
	postponed map[ledger.Sum]postponedFile // by the previous round; nil in the first round

	mayHideFiles bool  // a mount is missing
	omission     error // the first OmissionError
}

func (c *Copier) newVerifyWalk(ctx context.Context, postponed map[ledger.Sum]postponedFile) (*verifyWalk, error) {
	t, err := c.newTransit(ctx)
	if err != nil {
		return nil, err
	}
	view := c.currentView()
	if view.Err != nil || view.records == nil {
		return nil, cmp.Or(view.Err, errNotScanned)
	}
	w := &verifyWalk{
		intake:       c.cfg.Intake,
		routes:       c.latestRoutes(),
		records:      view.records,
		modes:        &c.modes,
		copies:       c.cfg.Copies,
		finder:       view.finder,
		transit:      t,
		postponed:    postponed,
		mayHideFiles: view.IsEmpty || len(view.Unmounted) > 0,
	}
	w.intake.Route = w.routes.Route
	w.tree, err = c.openTree()
	return w, err
}

// openTree opens the copied directory for one goroutine beside Run.
func (c *Copier) openTree() (*disk.Tree, error) {
	dir, err := c.openSource()
	if err != nil {
		return nil, err
	}
	return disk.NewTree(&handle{Dir: dir, path: c.cfg.Dir}), nil
}

// eachGroup visits the selected files in groups that fit into one query.
func (w *verifyWalk) eachGroup(ctx context.Context, visit func([]*comparedFile)) error {
	defer func() { _ = w.tree.Close() }() // it was only read
	walk, err := w.tree.Walk(nil)
	if err != nil {
		return err
	}
	walk.Skip = func(dir string) bool { return !w.intake.Subdirectories || w.intake.Excludes(dir, true) }
	if w.intake.Tree {
		walk.Fills = w.intake.Fills
	}
	var group []*comparedFile
	var bytes int64
	err = disk.EachOf(walk, func(e disk.Entry) error {
		f, err := w.examine(e)
		switch {
		case err != nil:
			w.omission = cmp.Or(w.omission, error(OmissionError{err}))
			return ctx.Err()
		case f == nil:
			return ctx.Err()
		case f.Size >= groupBytes:
			visit([]*comparedFile{f})
			return ctx.Err()
		}
		group = append(group, f)
		bytes += f.Size
		if len(group) == spool.MaxCandidates || bytes >= groupBytes {
			visit(group)
			group = nil
			bytes = 0
		}
		return ctx.Err()
	})
	if err == nil && len(group) > 0 {
		visit(group)
	}
	return err
}

// examine returns nil for an entry that is left out. It fails for an unreadable directory, and for a file without an inbox.
func (w *verifyWalk) examine(e disk.Entry) (*comparedFile, error) {
	if w.intake.Excludes(e.Name, e.Type.IsDir()) || w.hasResult(e) {
		return nil, nil
	}
	var st disk.Stat
	if !spool.IsDirectory(e.Name) {
		var err error
		st, err = w.tree.Stat(e.Name)
		switch {
		case errors.Is(err, fs.ErrNotExist), disk.IsOwn(err):
			return nil, nil
		case err != nil:
			return nil, fmt.Errorf("%q %s", e.Name, intake.Unreadable(err).Text)
		case e.Type.IsDir():
			return nil, UnenteredError{e.Name}
		case !st.Mode.IsRegular():
			return nil, nil
		}
	}
	r := w.records.LookUp(e.Name)
	isRecorded := r.Exists() && r.Stamp == ledger.StampOf(st)
	routed := w.routes.Route(intake.File{Name: e.Name, Stat: st})
	why := w.intake.RoutedReason(e.Name, routed)
	wasRenamedIn := why == intake.Temporary && isRecorded && len(routed.To) > 0 // such a file is sent despite its name
	if (why.Text != "" && !wasRenamedIn) || (isRecorded && r.IsSkipped) {
		return nil, nil
	}
	f := &comparedFile{Candidate: spool.Candidate{Name: e.Name, Size: st.Size, Mode: w.modeOf(st)}, version: versionOf(e.Name, st)}
	f.record = r
	f.lastChange = w.modes.lastChange(r)
	for _, unassigned := range queuesOf(routed.To) {
		if !isRecorded || !r.ResultOf().Has(unassigned) {
			f.targets = append(f.targets, w.routes.Targets[unassigned]...)
		}
	}
	switch {
	case len(f.targets) == 0 && isRecorded && !r.ResultOf().IsEmpty():
		return nil, nil
	case len(f.targets) > 0:
		w.selectTargets(f)
		return f, nil
	case spool.IsDirectory(e.Name): // rules are written for files
		return nil, nil
	}
	return nil, fmt.Errorf("%q has no inbox: %s", e.Name, cmp.Or(routed.Reason.Text, "the node is waiting for the table"))
}

// hasResult reports whether an earlier round has finished with an entry. A directory that cannot be entered may contain
// postponed files.
func (w *verifyWalk) hasResult(e disk.Entry) bool {
	if isUnentered := e.Type.IsDir() && !spool.IsDirectory(e.Name); w.postponed == nil || isUnentered {
		return false
	}
	_, isPostponed := w.postponed[ledger.SumOf(e.Name)]
	return !isPostponed
}

// selectTargets drops the targets that have a result, and finds the targets that await the file.
func (w *verifyWalk) selectTargets(f *comparedFile) {
	f.hasAllTargets = true
	if w.postponed != nil {
		open := w.postponed[ledger.SumOf(f.Name)].targets.List()
		f.hasAllTargets = slices.Equal(open, slices.Sorted(slices.Values(f.targets)))
		f.targets = open
	}
	awaiting := f.targets
	if f.isRecorded() {
		awaiting = w.transit.awaiting(f)
	}
	if len(awaiting) == 0 {
		return
	}
	f.awaiting = map[string]bool{}
	for _, target := range awaiting {
		f.awaiting[target] = true
	}
	why, _ := w.finder.WaitReason(f.Name)
	f.hasFailed = why.Outcome() == intake.Failed || w.copies.isDead(f.record.Key)
}

func (w *verifyWalk) modeOf(st disk.Stat) spool.Mode {
	switch {
	case !w.intake.Tree:
		return spool.ModeAny
	case spool.IsExecutable(st.Mode):
		return spool.ModeExecutable
	}
	return spool.ModePlain
}

// isDead reports whether a copy of a file is a dead letter.
func (c *Copies) isDead(key ledger.Sum) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byName[key].dead > 0
}
