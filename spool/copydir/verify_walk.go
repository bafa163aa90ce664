package copydir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	// verifyWorkers is the number of groups that are compared at the same time. The sender hashes some of them while the
	// inboxes hash the others.
	verifyWorkers = 4
	// groupBytes ends a group. A file of this size is a group of its own.
	groupBytes = 8 << 20
)

var errNotScanned = errors.New("the directory is not being copied at the moment")

// compareAll walks the directory, and passes each file that selects accepts to record, with its results.
func (v *Verification) compareAll(ctx context.Context, selects func(*comparedFile) bool, record func(*comparedFile)) error {
	w, err := v.copier.newVerifyWalk()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var workers sync.WaitGroup
	slots := make(chan struct{}, verifyWorkers)
	start := func(files []*comparedFile) {
		slots <- struct{}{}
		workers.Go(func() {
			defer func() { <-slots }()
			if err := v.compareGroup(ctx, files); err != nil {
				cancel(err)
				return
			}
			for _, f := range files {
				v.endLosses(f)
				record(f)
			}
			v.files.Add(int64(len(files)))
		})
	}
	if err := w.eachGroup(ctx, selects, start); err != nil {
		cancel(err)
	}
	workers.Wait()
	return context.Cause(ctx)
}

// verifyWalk lists the entries that a pass of the finder would send, with their targets. It serves one call of eachGroup.
type verifyWalk struct {
	intake  intake.Config
	routes  *Routes
	records *recordSet
	copies  *Copies
	tree    *disk.Tree
}

func (c *Copier) newVerifyWalk() (*verifyWalk, error) {
	c.mu.Lock()
	w := &verifyWalk{intake: c.cfg.Intake, routes: c.asked.routes, records: c.view.records, copies: c.cfg.Copies}
	viewErr := c.view.Err
	c.mu.Unlock()
	if viewErr != nil || w.records == nil {
		return nil, cmp.Or(viewErr, errNotScanned)
	}
	w.intake.Route = w.routes.Route
	var err error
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
func (w *verifyWalk) eachGroup(ctx context.Context, selects func(*comparedFile) bool, visit func([]*comparedFile)) error {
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
		case err != nil, f == nil, !selects(f):
			return cmp.Or(err, ctx.Err())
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
	if w.intake.Excludes(e.Name, e.Type.IsDir()) {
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
	r := w.records.lookUp(e.Name)
	isRecorded := r.Version != 0 && r.Stamp == stampOf(st)
	routed := w.routes.Route(intake.File{Name: e.Name, Stat: st})
	why := w.intake.RoutedReason(e.Name, routed)
	wasRenamedIn := why == intake.Temporary && isRecorded && len(routed.To) > 0 // such a file is sent despite its name
	if (why.Text != "" && !wasRenamedIn) || (isRecorded && r.IsSkipped) {
		return nil, nil
	}
	f := &comparedFile{Candidate: spool.Candidate{Name: e.Name, Size: st.Size, Mode: w.modeOf(st)}, version: versionOf(e.Name, st)}
	f.isOnItsWay = !isRecorded || r.isUnqueued() || w.copies.isUnconfirmed(r.Key)
	for _, pool := range queuesOf(routed.To) {
		f.targets = append(f.targets, w.routes.Targets[pool]...)
	}
	switch {
	case len(f.targets) > 0:
		return f, nil
	case spool.IsDirectory(e.Name): // rules are written for files
		return nil, nil
	}
	return nil, fmt.Errorf("%q has no inbox: %s", e.Name, cmp.Or(routed.Reason.Text, "the node is waiting for the table"))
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

// lookUp returns the record of a name, or the zero record. It is safe for concurrent use.
func (s *recordSet) lookUp(name string) record {
	key := sumOf(name)
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.get(key); r != nil {
		return *r
	}
	return record{}
}

// isUnconfirmed reports whether a copy of a file is queued or withheld.
func (c *Copies) isUnconfirmed(key sum) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byName[key].queued > 0 || c.byName[key].isWithheld
}
