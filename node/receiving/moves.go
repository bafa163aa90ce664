package receiving

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// openPaths reads where each collector last had its inbox open. Version 0.4.0 and older did not record
// that, so missing entries come from the records of ledgers and directories.
func openPaths(cfg Config, ledgers *datadir.Index[fsm.CollectorID]) (*datadir.Index[string], error) {
	paths, err := datadir.OpenDeferredIndex[string](filepath.Join(cfg.DataDir, datadir.InboxesFile), "inboxes", cfg.Backlog)
	if err != nil {
		return nil, fmt.Errorf("%w; remove it if no inbox was moved since the node last ran", err)
	}
	return paths, paths.Change(func(all map[string]string) {
		for path, d := range cfg.Mounts.Saved() {
			if owner := string(ledgers.Get(d.ID)); owner != "" && all[owner] == "" {
				all[owner] = path
			}
		}
	})
}

// OwnerAt returns the collector of this node whose ledger is at path. It returns "" if there is none, or
// if the disk does not respond within diskguard.CheckWait.
func (in *Inboxes) OwnerAt(path string) fsm.CollectorID {
	var owner fsm.CollectorID
	done := diskguard.Background(func() {
		if id, err := inbox.LedgerIDAt(path); err == nil {
			owner = in.ledgers.Get(id.String())
		}
	})
	if !diskguard.ClosedBy(done, time.Now().Add(diskguard.CheckWait)) {
		return ""
	}
	return owner
}

// wasAway reports whether a collector last used a ledger that is not in its directory now.
// If the record of that ledger is gone, a change of the path counts.
func (in *Inboxes) wasAway(c config.Collector) bool {
	lastPath := cmp.Or(in.paths.Get(string(c.ID)), c.Spool)
	lastID := in.cfg.Mounts.LastID(lastPath)
	if lastID == "" {
		return lastPath != c.Spool
	}
	id, err := inbox.LedgerIDAt(c.Spool)
	return err != nil || id.String() != lastID
}

// formerDir returns the directory from which a collector must import its record of deliveries, or "".
// Without that record, a moved inbox would publish again every file whose receipt its sender missed.
func (in *Inboxes) formerDir(c config.Collector, log *slog.Logger) (string, error) {
	former := in.paths.Get(string(c.ID))
	if former == "" || former == c.Spool {
		return "", nil
	}
	id, err := inbox.LedgerIDAt(former)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		return "", inbox.FormerDirError(former, err)
	}
	inUse := slices.ContainsFunc(in.all(), func(r *role) bool { return r.cfg.Spool == former })
	if err == nil && !inUse && in.ledgers.Get(id.String()) == c.ID {
		return former, nil
	}
	if id, err := inbox.LedgerIDAt(c.Spool); err != nil || in.ledgers.Get(id.String()) != c.ID {
		log.Warn("the former inbox directory no longer has the collector's ledger: files that were delivered before are published again if their senders retry them",
			"former", former, "inbox", c.Spool)
	}
	return "", nil
}
