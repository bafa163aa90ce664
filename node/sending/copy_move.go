package sending

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// formerStaging returns the closed outboxes of a copied directory.
func (ds *outboxDirs) formerStaging(c config.Uploader) []view {
	return slices.DeleteFunc(ds.views(stateClosed), func(v view) bool { return c.Copy == "" || v.record.Copy != c.Copy })
}

// moveStaging moves the record and the copies of a copied directory whose setting spool has changed.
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
	return copydir.MoveOutbox(ctx, monitor.Wrap(o.openerFor(c)), c.Spool, paths)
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
