package receiving

import (
	"errors"
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// checkLedger rejects an inbox that belongs to another collector of this node. The collectors of a
// cluster receive the same files under the same ids, so a collector with another's ledger would
// acknowledge files that it never received. The exception is a collector for which no ledger is
// recorded. It may be the recorded owner under a new id, so it is accepted.
func (in *Inboxes) checkLedger(c config.Collector) error {
	id, err := inbox.LedgerIDAt(c.Spool)
	if err != nil {
		return nil // inbox.Open creates the ledger or reports the error
	}
	owners := in.ledgers.All()
	owner := owners[id.String()]
	if owner == "" || owner == c.ID || !slices.Contains(slices.Collect(maps.Values(owners)), c.ID) {
		return nil
	}
	return &spool.RemedyError{
		Err: message.Errorf("%s was the inbox of collector %s", message.Path(c.Spool), owner),
		Remedy: message.Format("restore the previous directory or collector id, or remove %s/.relay/ledger* "+
			"to start a new ledger: files that were delivered before may then be published again", c.Spool),
	}
}

// SaveLedgers records the owner of each ledger and the path of each open inbox, for the next start or reload.
func (in *Inboxes) SaveLedgers() {
	in.saving.Lock()
	defer in.saving.Unlock()
	owners := map[string]fsm.CollectorID{}
	paths := map[string]string{}
	for _, r := range in.all() {
		if id := r.ledger.Load(); id != nil {
			owners[id.String()] = r.cfg.ID
			paths[string(r.cfg.ID)] = r.cfg.Spool
		}
	}
	if err := errors.Join(in.ledgers.Put(owners), in.paths.Put(paths)); err != nil {
		in.log.Debug("cannot record the ledgers of the inboxes", "err", err)
	}
}
