package inbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// OpenMoved is like Open for an inbox that was last open at formerDir. It completes the interrupted
// publications there and imports the record of deliveries, so nothing is published twice. Unread
// files stay in formerDir. The import is durable when OpenMoved returns, and may be repeated. With
// [Config.AcknowledgeProcessed], only the watermarks are imported, as in [Inbox.Follow].
//
// If formerDir cannot be opened, the error is a [spool.RemedyError] that does not wrap the cause.
// Open documents the other errors.
func OpenMoved(ctx context.Context, cfg Config, formerDir string) (*Inbox, error) {
	here, err := os.Stat(cfg.Dir)
	there, formerErr := os.Stat(formerDir)
	isSameDir := err == nil && formerErr == nil && os.SameFile(here, there)
	if err != nil || isSameDir {
		return Open(ctx, cfg)
	}
	cfg = cfg.withDefaults()
	if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
		return nil, err
	}
	formerCfg := cfg
	formerCfg.Dir, formerCfg.WasAway = formerDir, false
	formerCfg.AcknowledgeProcessed = cfg.AcknowledgeProcessed && !lacksTags(formerDir) // that may be the reason for the move
	former, err := Open(ctx, formerCfg)
	if err != nil {
		return nil, FormerDirError(formerDir, err)
	}
	former.stop()
	next, err := open(ctx, cfg, former)
	if err != nil {
		return nil, errors.Join(err, former.release())
	}
	former.retire(cfg.Dir)
	if err := former.release(); err != nil { // the import is complete
		former.log.Debug("cannot close the former inbox directory cleanly", "err", err)
	}
	return next, nil
}

// FormerDirError reports that the former directory of a moved inbox is unusable. The result does not
// wrap the cause, which says nothing about the new directory.
func FormerDirError(formerDir string, cause error) error {
	if known, ok := errors.AsType[*spool.RemedyError](cause); ok {
		cause = known.Err
	}
	return &spool.RemedyError{
		Err: fmt.Errorf("cannot import the record of delivered files from the inbox's former directory: %s", cause.Error()),
		Remedy: message.Format("let the node read and write %s until the inbox is open (under systemd, keep it in ReadWritePaths), "+
			"or rename or unmount that directory to continue without the record: files that were delivered before may then be published again", formerDir),
	}
}
