package sending

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// copying runs the copier of an outbox.
type copying struct {
	*copydir.Copier
	inboxes *inboxWatch
	cancel  context.CancelFunc
	done    chan struct{} // closed when the copier has ended
}

// copierRoutes gives a held outbox no targets, so that its backlog waits for a complete table.
func copierRoutes(routes delivery.Routes) copydir.Routes {
	out := routes.ForCopier()
	if _, isHeld := routes.Rules.(heldRules); isHeld {
		out.Targets = nil
		out.Listed = nil
		return out
	}
	if _, isHeld := routes.Rules.(modeAllHeldRules); isHeld {
		out.Listed = nil // an inbox that the backup lacks keeps its backlog
	}
	out.Granted = grantedSites(routes)
	return out
}

// grantedSites returns [copydir.Routes.Granted]. It omits the scope collect:*, which gives a site no inbox.
func grantedSites(routes delivery.Routes) map[copydir.Grant][]string {
	table := routes.Table
	granted := map[copydir.Grant][]string{}
	for _, name := range routes.Selectable() {
		cl := table.Clusters[name]
		if !routing.IsAll(cl.Mode) {
			continue
		}
		queues := map[string][]string{} // by site, because a new device of a site has another token
		for _, c := range cl.Collectors {
			g, _ := table.Grant(c.Token)
			queues[g.Site] = append(queues[g.Site], outbox.QueueName(string(name), string(c.ID)))
		}
		scope := "collect:" + string(name)
		for _, g := range table.Grants {
			if slices.Contains(g.Scopes, scope) && !table.IsRevoked(g.Token) {
				granted[copydir.Grant{Cluster: string(name), Site: g.Site}] = queues[g.Site]
			}
		}
	}
	return granted
}

// stop abandons a copier whose directory hangs. Its lock keeps a successor waiting. c may be nil.
func (c *copying) stop() {
	if c != nil {
		c.cancel()
		c.inboxes.wait()
		diskguard.ClosedBy(c.done, time.Now().Add(diskguard.CheckWait))
	}
}

// createDefaultSpool durably creates the outbox of a copied directory in the data directory.
func createDefaultSpool(path string) error {
	dirs, err := connector.OpenOutbox(disk.Open, filepath.Dir(filepath.Dir(path)), datadir.CopiesDir, filepath.Base(path))
	if err != nil {
		return err
	}
	return dirs.Close()
}

// resendCopied adds the selected files of a copied directory to its backlog.
func (r *role) resendCopied(
	ctx context.Context, req httpapi.Resend, matches func(name string) bool, resend *delivery.Resend, tally *resendTally,
) error {
	if diskguard.IsStalled(r.copying.Monitor()) {
		return diskguard.ErrStalled
	}
	before := tally.Files
	err := r.copying.Resend(ctx, copydir.Resend{
		To:            resend.Queue(),
		DryRun:        req.DryRun,
		OnlyDiscarded: req.Unfinished,
		OmitsSkipped:  req.OmitsSkipped,
		Selects: func(f outbox.Archived) bool {
			isTooNew := !req.Until.IsZero() && !f.At.Before(req.Until)
			if f.At.Before(req.Since) || isTooNew || !matches(f.Name) {
				return false
			}
			return tally.selects(f, resend.Skips(f))
		},
	})
	selected := tally.Files - before
	tally.Copied += selected
	if err == nil && !req.DryRun {
		tally.Queued += selected
	}
	return err
}

// openCopyState prepares the outbox of a copied directory for its first delivery. It must run before recordMounts, which
// forgets the previous outbox at that path.
func (o *opener) openCopyState(c config.Uploader, id spool.SpoolID, monitor *disk.Monitor, log *slog.Logger) (*copydir.Tallies, error) {
	dir, err := monitor.Wrap(o.openerFor(c))(c.Spool)
	if err != nil {
		return nil, err
	}
	if err := o.guardRecord(c, id, dir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return copydir.OpenTallies(dir, id, log), nil
}

// guardRecord keeps a copied directory from starting without a record that it may have had. dir is its outbox.
func (o *opener) guardRecord(c config.Uploader, id spool.SpoolID, dir disk.Dir) error {
	previous := o.node.Mounts.LastID(c.Spool)
	isReplaced := previous != "" && previous != id.String()
	if !c.NeedsRecord && !isReplaced {
		return nil
	}
	mayBeNewSite := c.HasDefaultSpool && c.SendExisting && o.node.IsFirstStart
	if previous == "" && mayBeNewSite {
		if err := copydir.ProposeFirstStart(dir); err != nil {
			return err
		}
	}
	return copydir.RequireLog(dir)
}

// droppedCopies has the outboxes of the copied directories that have left the configuration; see [copydir.NewPath].
type droppedCopies struct{ replaced, earlier []string }

// followCopies remembers the copied directories that the configuration lacks, because a new entry may be one of them
// with an edited path. before has the paths of the outboxes that were configured until now, and may have others.
func (o *Outboxes) followCopies(before []string, next []config.Uploader) {
	defaultSpools := filepath.Join(o.node.DataDir, config.CopiesDir)
	isDropped := func(path string) bool {
		var copied string
		if d := o.dirs.currentAt(path); d != nil {
			copied = d.record.Copy
		}
		isKept := slices.ContainsFunc(next, func(c config.Uploader) bool {
			return c.Spool == path || c.DefaultSpool == path || (copied != "" && c.Copy == copied)
		})
		return !isKept && (copied != "" || filepath.Dir(path) == defaultSpools)
	}
	var dropped droppedCopies
	for _, path := range before {
		if isDropped(path) {
			dropped.replaced = append(dropped.replaced, path)
		}
	}
	entries, _ := os.ReadDir(defaultSpools) // it may not exist, and opening an outbox reports any other error
	for _, entry := range entries {
		if path := filepath.Join(defaultSpools, entry.Name()); isDropped(path) {
			dropped.earlier = append(dropped.earlier, path)
		}
	}
	o.opener.droppedCopies.Store(&dropped)
}

func spoolsOf(outboxes []config.Uploader) (paths []string) {
	for _, c := range outboxes {
		paths = append(paths, c.Spool)
	}
	return paths
}

// formerStaging returns the closed outboxes of a copied directory.
func (ds *outboxDirs) formerStaging(c config.Uploader) []view {
	return slices.DeleteFunc(ds.views(stateClosed), func(v view) bool { return c.Copy == "" || v.record.Copy != c.Copy })
}

// moveStaging moves the record and the copies of a copied directory whose setting spool or copy has changed.
func (o *opener) moveStaging(ctx context.Context, c config.Uploader, former []view, monitor *disk.Monitor) error {
	if c.Copy == "" {
		return nil
	}
	var paths []string
	err := monitor.Run(func() error {
		if _, err := outbox.ReadSpoolID(c.Spool); !errors.Is(err, fs.ErrNotExist) {
			return nil // at most the last step of a move is left
		}
		for _, v := range former {
			if err := v.record.checkMount(); err != nil {
				return message.Errorf("cannot move the staging area from %s: %w", v.path, err)
			}
			paths = append(paths, v.path)
		}
		if isFirstUse := o.node.Mounts.LastID(c.Spool) == ""; isFirstUse { // the node may not have run since the set-up
			paths = append(paths, c.DefaultSpool)
		}
		return o.prepareDirs(c)
	})
	if err != nil {
		return err
	}
	if len(former) == 0 && o.isNewCopy(c) {
		if err := o.resolveNewPath(ctx, c, monitor); err != nil {
			return err
		}
	}
	return copydir.MoveOutbox(ctx, monitor.Wrap(o.openerFor(c)), c.Spool, paths)
}

// isNewCopy reports whether the node has never opened the outbox of a copied directory.
func (o *opener) isNewCopy(c config.Uploader) bool {
	return c.Copy != "" && o.node.Mounts.LastID(c.Spool) == ""
}

// mayHaveNewPath reports whether a copied directory must be compared with the records of dropped entries.
func (o *opener) mayHaveNewPath(c config.Uploader) bool {
	dropped := o.droppedCopies.Load()
	return o.isNewCopy(c) && len(dropped.replaced)+len(dropped.earlier) > 0
}

// resolveNewPath looks for the record of a copied directory among the dropped entries.
func (o *opener) resolveNewPath(ctx context.Context, c config.Uploader, monitor *disk.Monitor) error {
	if _, err := os.Stat(filepath.Join(c.DefaultSpool, copydir.LogPath)); err == nil && !c.HasDefaultSpool {
		return nil // MoveOutbox takes the directory's own record
	}
	dropped := o.droppedCopies.Load()
	movedFrom, err := copydir.NewPath{
		Dir:         c.Copy,
		Outbox:      c.Spool,
		Selection:   c.Selection(),
		NeedsRecord: c.NeedsRecord,
		Replaced:    dropped.replaced,
		Earlier:     dropped.earlier,
		OpenSource:  monitor.Wrap(o.openCopied),
		OpenOutbox:  monitor.Wrap(o.openerFor(c)),
		Logger:      o.node.Logger.With("component", "uploader", "outbox", c.Name),
	}.Resolve(ctx)
	if movedFrom != "" {
		o.node.Mounts.Record(movedFrom, "") // if that path returns, its outbox is new and not lost
	}
	return err
}

// errComparing is the cause of a pending outbox until the first call of resolveNewPath has ended.
var errComparing = copydir.SourceError{Err: errors.New("the node is still looking for its record under a previous path")}

// awaitsCopiedDir reports whether a pending outbox waits only for resolveNewPath. Like any problem of a copied directory,
// that fails neither a reload nor the node's readiness.
func (v *view) awaitsCopiedDir() bool {
	_, isSource := errors.AsType[copydir.SourceError](v.cause)
	return isSource
}

// newPathIssue explains the wait of awaitsCopiedDir.
func (v *view) newPathIssue(s Status) health.Issue {
	dir := message.Path(v.cfg.Copy)
	switch {
	case diskguard.IsStalled(v.opening):
		return diskguard.StallIssue(s.subject(), v.cfg.Copy+" or its staging area")
	case errors.Is(v.cause, errComparing):
		return s.subject().Issue("copy", spool.Waiting(spool.CodeCopy,
			message.Format("no files are copied from %s yet, because %v", dir, v.cause), "wait; that takes longer with many files"))
	}
	return s.subject().Issue("copy", copyCondition(v.cfg, v.cause))
}

// isMoving reports whether the copied directory of a removed outbox continues with another outbox.
func isMoving(removed config.Uploader, next []config.Uploader) bool {
	return removed.Copy != "" && slices.ContainsFunc(next, func(c config.Uploader) bool { return c.Copy == removed.Copy })
}

// isMovingIn reports whether a pending outbox waits only for a move that has neither failed nor stalled.
func (d *outboxDir) isMovingIn() bool {
	isRunning := d.attempt != nil && d.attempt.isMove
	return isRunning && errors.Is(d.cause, diskguard.ErrOpening) && !diskguard.IsStalled(d.opening)
}
