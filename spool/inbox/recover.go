package inbox

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// recover makes the inbox, stage/ and the ledger consistent, at startup and after a failure. It
// skips uploads in flight unless they have a PREPARED row.
//
//  1. Remove the write-ahead row of an earlier version, which is already committed if it was valid.
//     Sync stage/, the inbox and the target directories of prepared files, so that the next steps
//     see only durable state.
//  2. If a PREPARED row has a stage file, S6 did not happen. Rename the file. The files of an
//     ordered outbox are renamed in their order.
//  3. If a PREPARED row has no stage file, the file was published, because only S6 removes a
//     prepared file. The inbox is not checked, because the consumer may have removed the file. If
//     stage/ itself was missing, the outcome is unknown and the item is accepted again.
//  4. Sync the inbox, then mark the rows of steps 2 and 3 as DELIVERED.
//  5. Keep the stage files that have no row as parts, remove them, or move them to dead/. A stage file with a
//     DELIVERED row is published again.
//  6. Finish the runs whose publication has begun.
//
// A failed rename, for example on a full disk, does not prevent the start. The row is deleted, and
// the sender, which has received no response, sends the item again.
//
// noStage reports that stage/ was missing at startup. The result contains the rows of steps 2 and
// 3.
func (in *Inbox) recover(ctx context.Context, noStage bool) (published map[itemKey]row, err error) {
	published, err = in.ledger.Load().prepared()
	if err != nil {
		return nil, err
	}
	for _, r := range published {
		in.dirs.root.MarkUnsynced(r.publishedAs)
	}
	if err := disk.RemoveIfExists(in.dirs.stage, aheadName); err != nil {
		return nil, err
	}
	if err := errors.Join(in.dirs.stage.Sync(), in.dirs.root.Sync()); err != nil {
		return nil, err
	}
	epochs, sweeps, err := in.ledger.Load().epochs()
	if err != nil {
		return nil, err
	}
	if in.cfg.Numbered {
		if err := in.numbers.load(in.ledger.Load(), in.dirs, in.health.fellBack.Load()); err != nil {
			return nil, err
		}
	}
	if err := in.tallies.load(in.ledger.Load()); err != nil {
		return nil, err
	}
	in.index.load(epochs)
	in.publisher.sweeps = sweeps
	var w ledgerWrite
	if noStage && len(published) > 0 {
		in.log.Warn(".relay/stage was removed during uploads; the affected files are published when their senders retry", "files", len(published))
		w.undo = slices.Collect(maps.Keys(published))
		clear(published)
	}
	staged, err := in.classifyStage(ctx, published, &w)
	if err != nil {
		return nil, err
	}
	for _, s := range staged {
		s.in = in
		if err := s.readTag(); err != nil {
			return nil, err
		}
	}
	restoreOrder(staged, w.undo)
	done, failed, err := newRenamer(in).rename(staged, func() { disk.Crash(disk.PointRecovered) })
	if err != nil {
		return nil, err
	}
	if len(done) > 0 {
		disk.Crash(disk.PointRecovered)
		if err := in.dirs.root.Sync(); err != nil {
			return nil, err
		}
	}
	for _, s := range done {
		s.row.publishedAt(in.cfg.seams.now())
		in.counts.addPublished(s.row)
		published[s.row.key] = s.row
	}
	w.delivered, err = in.reportRecovered(slices.Collect(maps.Values(published)))
	if err != nil {
		return nil, err
	}
	for _, s := range failed {
		in.log.Warn("cannot publish a file during recovery; its sender must send it again", "item", s.row.key.String(), "err", s.rejection)
		w.undo = append(w.undo, s.row.key)
	}
	if err := in.publisher.write(w); err != nil {
		in.publisher.published = w.delivered
		return nil, err
	}
	in.publisher.published = nil
	for _, s := range failed {
		_, state, err := in.find(s.row.key)
		if err != nil {
			return nil, err
		}
		if state == rowDelivered && s.row.key.kind == keyItem && in.cfg.AcknowledgeProcessed { // it must not look processed
			if err := in.forgetAndSetAside(s.row.key, "the file cannot return to the inbox: "+s.rejection.Error()); err != nil {
				return nil, err
			}
		}
		if state != rowNone || in.index.isInFlight(s.row.key) {
			continue
		}
		if err := in.parts.keepOrRemove(s.row.key); err != nil {
			return nil, err
		}
	}
	in.parts.enforceLimit()
	if err := in.runs.maintain(noStage); err != nil {
		return nil, err
	}
	return published, nil
}

// classifyStage classifies the entries of stage/. It returns the items to rename. It deletes every
// item that has a stage file from the map prepared, so that only the rows of published files remain
// there. It keeps resumable parts, removes other parts, and moves unexpected files to dead/.
func (in *Inbox) classifyStage(ctx context.Context, prepared map[itemKey]row, w *ledgerWrite) (staged []*staging, err error) {
	err = disk.Each(in.dirs.stage, func(e disk.Entry) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		if e.Name == probeName {
			return disk.RemoveIfExists(in.dirs.stage, e.Name)
		}
		if strings.HasPrefix(e.Name, heldPrefix) {
			return in.runs.removeUnlessHeld(e.Name)
		}
		k, ours := parseStageName(e.Name)
		st, err := in.dirs.stage.Stat(e.Name)
		if errors.Is(err, fs.ErrNotExist) { // its owner has dropped it
			return nil
		}
		if err != nil {
			return err
		}
		r, isPrepared := prepared[k]
		delete(prepared, k)
		reason := ""
		switch {
		case !ours || !st.Mode.IsRegular():
			reason = "the inbox did not create this file"
		case isPrepared && st.Size != r.size:
			reason = fmt.Sprintf("the file had %d bytes when it was synced, but now has %d", r.size, st.Size)
		case isPrepared:
			staged = append(staged, &staging{row: r})
			return nil
		case in.index.isInFlight(k):
			return nil
		}
		if isPrepared {
			w.undo = append(w.undo, k)
		}
		if reason != "" {
			return in.setAside(in.dirs.stage, e.Name, reason)
		}
		r, state, err := in.find(k)
		switch {
		case err != nil:
			return err
		case state == rowSettled:
			return in.parts.remove(k)
		case state != rowDelivered:
			return in.parts.keepOrRemove(k)
		case st.Size != r.size || !in.matchesDigest(r):
			return in.dropDamaged(k)
		}
		in.log.Warn("publishing a file again, because its recall was interrupted or the disk has lost its directory entry", "item", k.String())
		staged = append(staged, &staging{row: r})
		return nil
	})
	return staged, err
}

// dropDamaged handles a stage file that differs from its DELIVERED row. It may be a recalled file, which the row alone
// would report as processed. Without the row, its sender delivers it again.
func (in *Inbox) dropDamaged(k itemKey) error {
	if !in.cfg.AcknowledgeProcessed || k.kind != keyItem {
		return in.parts.keepOrRemove(k)
	}
	return in.forgetAndSetAside(k, "the file is unreadable or differs from its checksum")
}

// forgetAndSetAside deletes the DELIVERED row of a stage file, and moves the file to dead/.
func (in *Inbox) forgetAndSetAside(k itemKey, reason string) error {
	if err := in.publisher.write(ledgerWrite{forget: []itemKey{k}}); err != nil {
		return err
	}
	return in.setAside(in.dirs.stage, k.stageName(), reason)
}

// matchesDigest reports whether the stage file of a row matches the row's digest.
func (in *Inbox) matchesDigest(r row) bool {
	f, err := in.dirs.stage.Open(r.key.stageName())
	if err != nil {
		return false
	}
	h := sha256.New()
	err = errors.Join(readKept(f, r.size, h), f.Close())
	return err == nil && spool.Digest(h.Sum(nil)) == r.digest
}

// reportRecovered passes the published files whose rows are still PREPARED to Config.Recovered. It
// returns their rows, oldest first.
func (in *Inbox) reportRecovered(rows []row) ([]row, error) {
	last, err := in.ledger.Load().last()
	if err != nil {
		return nil, err
	}
	slices.SortFunc(rows, func(a, b row) int {
		return cmp.Or(a.provenance.At.Compare(b.provenance.At), slices.Compare(a.key.b[:], b.key.b[:]))
	})
	unconfirmed := make([]Publication, len(rows))
	for i, r := range rows {
		unconfirmed[i] = r.publication()
	}
	in.cfg.Recovered(last, unconfirmed)
	return rows, nil
}

// Only versions 0.3.0 to 0.7.0 leave a write-ahead row behind. They wrote a single small file into
// the spare, a stage file that was created in advance. They wrote its row to a separate file,
// renamed the spare into the inbox, and only then committed the row.
//
// Such a write-ahead row means "published, if the spare is gone". Recovery must therefore remove the row
// durably before it removes the spare. The file has this format:
//
//	02 | uuid of the ledger (16) | bbolt's transaction id (8) | item key (33)
//	| length (2) row | zeros | checksum of all preceding bytes (4)
//
// The row is valid only while the ledger's last transaction has this id.

const (
	// spareName looks like the stage file of an upload without an idempotency key, so recovery removes it.
	spareName = plainPrefix + "00000000000000000000000000000001"

	aheadName    = "probe.new" // the write-ahead file in stage/
	aheadBytes   = 4 << 10     // its size
	aheadVersion = 2           // its first byte
)

// rowsAhead returns the write-ahead row if the spare is gone and there has been no later
// transaction.
func (l *ledger) rowsAhead(relay disk.Dir) ([]row, error) {
	text, err := readAhead(relay)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, spool.ErrNotRegular):
		return nil, nil
	case errors.Is(err, spool.ErrUnsafe):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w; if the error persists, remove that file: the last upload may then be published twice", err)
	}
	if _, err := disk.NewTree(relay).Stat(stageDir + "/" + spareName); !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	head, err := l.aheadHeader()
	if err != nil {
		return nil, err
	}
	if r, ok := decodeAhead(head, text); ok {
		return []row{r}, nil
	}
	return nil, nil
}

func readAhead(relay disk.Dir) ([]byte, error) {
	f, err := disk.NewTree(relay).Open(stageDir + "/" + aheadName)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	return io.ReadAll(io.LimitReader(f, aheadBytes))
}

// aheadHeader returns the header of a currently valid write-ahead file.
func (l *ledger) aheadHeader() (head []byte, err error) {
	err = l.db.View(func(tx *bbolt.Tx) error {
		head = append([]byte{aheadVersion}, tx.Bucket(bucketMeta).Get(metaID)...)
		head = binary.BigEndian.AppendUint64(head, uint64(tx.ID()))
		return nil
	})
	return head, err
}

// decodeAhead decodes the write-ahead row. It reports false for an outdated file and for a torn
// write, which may have left a new header before an old row.
func decodeAhead(head, text []byte) (r row, ok bool) {
	const keyBytes = 1 + len(itemKey{}.b)
	if len(text) != aheadBytes || !bytes.HasPrefix(text, head) {
		return row{}, false
	}
	content := text[:aheadBytes-crcBytes]
	checksum := text[aheadBytes-crcBytes:]
	if crc32.Checksum(content, crcTable) != binary.BigEndian.Uint32(checksum) {
		return row{}, false
	}
	rest := content[len(head):]
	key, err := parseLedgerKey(rest[:keyBytes])
	if err != nil {
		return row{}, false
	}
	size := int(binary.BigEndian.Uint16(rest[keyBytes:]))
	value := rest[keyBytes+2:]
	r, err = decodeRow(key, value[:min(size, len(value))])
	return r, err == nil
}
