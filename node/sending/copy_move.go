package sending

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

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
