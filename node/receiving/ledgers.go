package receiving

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// ledgerRecords remembers the ledger and the inbox directory of each collector, so that a moved inbox is recognized.
// It is safe for concurrent use.
type ledgerRecords struct {
	mounts *diskguard.Mounts
	owners *datadir.Index[fsm.CollectorID] // by ledger id
	paths  *datadir.Index[string]          // where each collector last had its inbox open, by collector id
	saving sync.Mutex                      // held by save, so that older records never replace newer ones
}

// openLedgerRecords reads the records. Version 0.4.0 and older did not record the paths, so missing paths come from the
// records of ledgers and directories.
func openLedgerRecords(cfg Config) (*ledgerRecords, error) {
	owners, err := datadir.OpenIndex[fsm.CollectorID](filepath.Join(cfg.DataDir, datadir.LedgersFile), "ledgers")
	if err != nil {
		return nil, fmt.Errorf("%w; remove it if no inbox was moved since the node last ran", err)
	}
	paths, err := datadir.OpenDeferredIndex[string](filepath.Join(cfg.DataDir, datadir.InboxesFile), "inboxes", cfg.Backlog)
	if err != nil {
		return nil, fmt.Errorf("%w; remove it if no inbox was moved since the node last ran", err)
	}
	return &ledgerRecords{mounts: cfg.Mounts, owners: owners, paths: paths}, paths.Change(func(all map[string]string) {
		for path, d := range cfg.Mounts.Saved() {
			if owner := string(owners.Get(d.ID)); owner != "" && all[owner] == "" {
				all[owner] = path
			}
		}
	})
}

// checkOwner rejects an inbox that belongs to another collector of this node. The collectors of a
// cluster receive the same files under the same ids, so a collector with another's ledger would
// acknowledge files that it never received. The exception is a collector for which no ledger is
// recorded. It may be the recorded owner under a new id, so it is accepted.
func (l *ledgerRecords) checkOwner(c config.Collector) error {
	id, err := inbox.LedgerIDAt(c.Spool)
	if err != nil {
		return nil // inbox.Open creates the ledger or reports the error
	}
	owners := l.owners.All()
	owner := owners[id.String()]
	if owner == "" || owner == c.ID || !slices.Contains(slices.Collect(maps.Values(owners)), c.ID) {
		return nil
	}
	return &spool.RemedyError{
		Err: message.Errorf("%s was the directory of inbox %s", message.Path(c.Spool), owner),
		Remedy: message.Format("restore the previous directory or inbox id, or remove %s/.relay/ledger* "+
			"to start a new ledger: files that were delivered before may then be published again", c.Spool),
	}
}

// save records the ledger and the path of each open inbox.
func (l *ledgerRecords) save(roles func() []*role) error {
	l.saving.Lock()
	defer l.saving.Unlock()
	owners := map[string]fsm.CollectorID{}
	paths := map[string]string{}
	for _, r := range roles() {
		if id := r.ledger.Load(); id != nil {
			owners[id.String()] = r.cfg.ID
			paths[string(r.cfg.ID)] = r.cfg.Spool
		}
	}
	return errors.Join(l.owners.Put(owners), l.paths.Put(paths))
}

// wasAway reports whether a collector last used a ledger that is not in its directory now.
// If the record of that ledger is gone, a change of the path counts.
func (l *ledgerRecords) wasAway(c config.Collector) bool {
	lastPath := cmp.Or(l.paths.Get(string(c.ID)), c.Spool)
	lastID := l.mounts.LastID(lastPath)
	if lastID == "" {
		return lastPath != c.Spool
	}
	id, err := inbox.LedgerIDAt(c.Spool)
	return err != nil || id.String() != lastID
}

// formerDir returns the directory from which a collector must import its record of deliveries, or "".
// Without that record, a moved inbox would publish again every file whose receipt its sender missed.
func (l *ledgerRecords) formerDir(c config.Collector, roles func() []*role, log *slog.Logger) (string, error) {
	former := l.paths.Get(string(c.ID))
	if former == "" || former == c.Spool {
		return "", nil
	}
	id, err := inbox.LedgerIDAt(former)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		return "", inbox.FormerDirError(former, err)
	}
	inUse := slices.ContainsFunc(roles(), func(r *role) bool { return r.cfg.Spool == former })
	if err == nil && !inUse && l.owners.Get(id.String()) == c.ID {
		return former, nil
	}
	if id, err := inbox.LedgerIDAt(c.Spool); err != nil || l.owners.Get(id.String()) != c.ID {
		log.Warn("the former inbox directory no longer has the collector's ledger: files that were delivered before are published again if their senders retry them",
			"former", former, "inbox", c.Spool)
	}
	return "", nil
}

// SaveLedgers records the owner of each ledger and the path of each open inbox, for the next start or reload.
func (in *Inboxes) SaveLedgers() {
	if err := in.ledgers.save(in.all); err != nil {
		in.log.Debug("cannot record the ledgers of the inboxes", "err", err)
	}
}

// OwnerAt returns the collector of this node whose ledger is at path. It returns "" if there is none, or
// if the disk does not respond within diskguard.CheckWait.
func (in *Inboxes) OwnerAt(path string) fsm.CollectorID {
	var owner fsm.CollectorID
	done := diskguard.Background(func() {
		if id, err := inbox.LedgerIDAt(path); err == nil {
			owner = in.ledgers.owners.Get(id.String())
		}
	})
	if !diskguard.ClosedBy(done, time.Now().Add(diskguard.CheckWait)) {
		return ""
	}
	return owner
}
