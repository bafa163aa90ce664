package inbox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Follow returns the inbox to use from now on, and has looked at its disk. That is this
// one as long as its directories are where they were, and while there is nothing at its
// path: then it takes no files, its Stats say why, and it goes on when the directory is
// back. When another one is at the path, or directories in .relay were removed, it closes
// itself and opens what is there now, which knows what this one knew of deliveries, so
// that nothing is published twice. On an error nothing is open; call it again.
//
// Close the inbox that it returned last.
func (in *Inbox) Follow(ctx context.Context) (*Inbox, error) {
	if in.phase == running {
		err := in.dirs.inPlace()
		switch {
		case err == nil:
			in.keepLedgerID()
			in.checkDisk()
			return in, nil
		case !errors.Is(err, disk.ErrReplaced):
			in.publisher.fail(err)
			return in, nil
		}
		in.log.Info("inbox was replaced, going on with what is at its path now", "err", err)
		in.stop()
	}
	next, err := in.openNext(ctx)
	if err != nil {
		cause := fmt.Errorf("what is at the path of the inbox now can't be used: %w", err)
		if errors.Is(err, spool.ErrLocked) { // it may be another inbox of this node that was moved
			cause = &spool.RemedyError{Err: cause, Remedy: "put back the directory that was there"}
		}
		in.setCause(cause)
		return in, err
	}
	if in.phase == stopped { // else it is the same directory
		in.tellLeft()
		if err := in.dropParts(); err != nil {
			in.log.Debug("parts of uploads stay in the directory that was the inbox", "err", err)
		}
	}
	return next, in.release()
}

// openNext opens what is at the path now.
func (in *Inbox) openNext(ctx context.Context) (*Inbox, error) {
	if in.phase == stopped && disk.LeadsTo(in.dirs.openDir, in.dirs.relay.Path(), in.dirs.relay) == nil {
		// Only a directory in .relay is another one: the lock and the ledger are those in use.
		if err := in.release(); err != nil {
			return nil, err
		}
	}
	return open(ctx, in.cfg, in)
}

// keepLedgerID puts ledger-id back. An error is for the next call: the ledger may be
// being opened again.
func (in *Inbox) keepLedgerID() {
	if in.index.trouble() != nil {
		return
	}
	if err := in.ledger.Load().keepID(in.dirs.relay); err != nil {
		in.log.Debug("the id of the ledger can't be looked after", "err", err)
	}
}

// tellLeft names the files that nobody has taken from the directory that was the inbox.
func (in *Inbox) tellLeft() {
	left := 0
	err := disk.Each(in.dirs.root, func(e disk.Entry) error {
		if !strings.HasPrefix(e.Name, ".") {
			left++
		}
		return nil
	})
	if err == nil && left > 0 {
		in.log.Warn("files were left in the directory that was the inbox", "files", left, "path", disk.Where(in.dirs.root),
			"remedy", fmt.Sprintf("let their reader take them there, or move them to %s", in.cfg.Dir))
	}
}

// dropParts removes the parts of uploads from the directory that was the inbox. Their senders begin
// anew at the next one, and nobody else would give the room back.
func (in *Inbox) dropParts() error {
	l, now := in.ledger.Load(), in.cfg.seams.now()
	if err := in.confirm(); err != nil {
		return err
	}
	if err := in.publisher.dropSpare(); err != nil {
		return err
	}
	return disk.Each(in.dirs.stage, func(e disk.Entry) error {
		k, ours := parseStageName(e.Name)
		if !ours {
			return nil
		}
		_, state, err := l.find(k, now) // the index does not know of a commit in doubt
		if err != nil || state != rowNone {
			return err // it may be more than a part
		}
		return disk.RemoveIfThere(in.dirs.stage, e.Name)
	})
}
