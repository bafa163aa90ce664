package inbox

import (
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// VisitUnread visits the files that [Unread] counts. It reads the whole inbox now.
func (in *Inbox) VisitUnread(visit func(dir disk.Dir, name string)) error {
	if err := in.enterAvailable(); err != nil {
		return err
	}
	defer in.index.leave()
	names, err := in.scanner.listFiles()
	if err != nil {
		return err
	}
	return disk.EachOf(names, func(e disk.Entry) error {
		if isUnreadEntry(e) {
			visit(in.dirs.root, e.Name)
		}
		return nil
	})
}

// CountRetained counts the files that an outbox of another node has sent and not settled, and thus still has. It reads
// the whole ledger, so pass all ids in one call. Without ownNodeID, the outboxes of every node count.
func (in *Inbox) CountRetained(ids []spool.TrackingID, ownNodeID string) (files int, _ error) {
	if err := in.enterAvailable(); err != nil {
		return 0, err
	}
	defer in.index.leave()
	keys, err := in.ledger.Load().keysOf(ids)
	if err != nil {
		return 0, err
	}
	isRetained := map[spool.TrackingID]bool{}
	for _, k := range keys {
		r, state, err := in.find(k)
		if err != nil {
			return 0, err
		}
		isUnsettled := state == rowPrepared || state == rowDelivered
		isOwn := ownNodeID != "" && strings.HasSuffix(r.provenance.Hops, ownNodeID)
		isRetained[k.trackingID()] = k.kind == keyItem && isUnsettled && !isOwn
	}
	for _, id := range ids {
		if isRetained[id] {
			files++
		}
	}
	return files, nil
}
