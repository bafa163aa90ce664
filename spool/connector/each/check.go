package each

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
)

// Check verifies that this process can use the directories, and can start the command or use the destination. It takes
// no file and runs no command, so it works beside a running runner.
func Check(ctx context.Context, cfg Config) error {
	cfg, err := cfg.resolve()
	if err != nil {
		return err
	}
	cfg = cfg.followInbox()
	if err := checkInboxAccess(cfg); err != nil {
		return err
	}
	if cfg.Share {
		err = checkShare(cfg)
	} else if cfg.Out != "" {
		err = connector.CheckWritable(cfg.Out)
	}
	if err != nil {
		return err
	}
	if cfg.To != nil {
		return cfg.To.Check(ctx)
	}
	return cfg.line().CheckProgram()
}

func checkInboxAccess(cfg Config) error {
	if cfg.awaitsInbox() {
		return nil
	}
	if err := connector.CheckWritable(cfg.Inbox); err != nil {
		return err
	}
	if err := checkJournal(cfg); err != nil {
		return spool.ErrorAt("inbox", cfg.Inbox, withPermissionRemedy(err))
	}
	return nil
}

func checkJournal(cfg Config) (err error) {
	dir, err := cfg.seams.open(cfg.Inbox)
	if err != nil {
		return err
	}
	root := disk.NewTree(dir)
	defer func() { err = errors.Join(err, root.Close()) }()
	relay, err := openRelay(root)
	if err != nil {
		return err
	}
	if cfg.Ordered {
		err = checkNumbered(root)
	}
	return errors.Join(err, perm.CheckWritable(filepath.Join(relay.Path(), journalDir)), relay.Close())
}
