package outbox

import (
	"context"
	"errors"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// RenewID gives a closed outbox a new spool id, and returns that id. A copy of another node's outbox needs one, because
// collectors would take both for one sender.
//
// Queued files stay in their queues. The other node may deliver them too, under ids that no collector can relate to the
// new ones, so they are flagged as possible duplicates. The id changes last, so the call can be repeated after a crash.
// The errors are as for [Open].
func RenewID(ctx context.Context, cfg Config) (id spool.SpoolID, err error) {
	o, err := Open(ctx, cfg)
	if err != nil {
		return id, err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	for _, q := range o.Queues() {
		if err := q.flagQueued(); err != nil {
			return id, err
		}
	}
	id = spool.NewSpoolID()
	return id, writeID(o.dirs.relay, id)
}

// flagQueued raises the queue's [retainedBound] to its last file.
func (q *Queue) flagQueued() error {
	var last uint64
	err := disk.Each(q.dir, func(e disk.Entry) error {
		if _, seq, _, isFile := spool.CutFileName(e.Name); isFile {
			last = max(last, seq)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return q.bound.raiseTo(last)
}
