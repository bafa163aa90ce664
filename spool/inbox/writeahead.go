package inbox

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The row of the file in the spare is written ahead of its commit, to a separate file, with one
// sync. That file also holds the id of the ledger's last transaction. The row is valid only while
// that id is current, so any later transaction invalidates it.

const (
	// aheadName is the name of the write-ahead file in stage/. The name makes a downgrade safe.
	// Version 0.2.0 knows nothing of the spare and removes it at startup. If the row survived that,
	// it would indicate after the next upgrade that the file was published. But 0.2.0 uses this name
	// for its own test file, and so removes the row first. At worst, it publishes that one file a
	// second time.
	aheadName = "probe.new"
	// aheadBytes is the size of the file. A write changes exactly one block.
	aheadBytes = 4 << 10
	// maxAheadRow is the longest row that fits. Only very long paths together with very long hops exceed it.
	maxAheadRow = aheadBytes - (1 + 16 + 8 + 33 + 2) - crcBytes
	// aheadVersion is the format version. Format 1, which no release wrote, has the same layout and
	// is still read.
	aheadVersion = 2
)

// createAhead creates the write-ahead file, without a row, if it does not exist.
func (d *dirs) createAhead() error {
	if _, err := d.stage.Stat(aheadName); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return disk.CreateFile(d.stage, aheadName, make([]byte, aheadBytes), 0o644)
}

func (in *Inbox) writeAhead(r row) error {
	head, err := in.ledger.Load().aheadHeader()
	if err != nil {
		return err
	}
	return in.dirs.stage.Overwrite(aheadName, encodeAhead(head, r))
}

// confirmLedger makes the ledger durable before files are removed based on its content. It commits
// the write-ahead row if that is valid. If there is no such row, it commits an empty transaction.
// After a kill or a failed sync, the last commit may exist only in the page cache. A new commit is
// needed because a sync after a failed sync reports success without writing the lost pages. If
// there is no space for an empty commit, it falls back to a sync.
func (in *Inbox) confirmLedger() error {
	l := in.ledger.Load()
	rows, err := l.rowsAhead(in.dirs.relay)
	if err != nil {
		return err
	}
	for _, r := range rows { // sync the rename first: recovery cannot repeat a rename from the spare
		in.dirs.root.MarkUnsynced(r.publishedAs)
		if err := in.dirs.root.Sync(); err != nil {
			return err
		}
	}
	// ledgerWrite.now is left zero, so that no rows expire. Deleting rows needs free space in
	// bbolt.
	if _, err = l.write(ledgerWrite{prepare: rows}); disk.IsFull(err) && len(rows) == 0 {
		return l.db.Sync()
	}
	return err
}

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
	if firstByte(text) == 1 {
		head[0] = 1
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

// dropAhead removes the write-ahead file and syncs stage/.
func (d *dirs) dropAhead() error {
	if err := disk.RemoveIfExists(d.stage, aheadName); err != nil {
		return err
	}
	return d.stage.Sync()
}

// aheadHeader returns the header of a currently valid write-ahead file. See the package comment for
// the layout.
func (l *ledger) aheadHeader() (head []byte, err error) {
	err = l.db.View(func(tx *bbolt.Tx) error {
		head = append([]byte{aheadVersion}, tx.Bucket(bucketMeta).Get(metaID)...)
		head = binary.BigEndian.AppendUint64(head, uint64(tx.ID()))
		return nil
	})
	return head, err
}

func encodeAhead(head []byte, r row) []byte {
	value := r.encode()
	b := append(append(make([]byte, 0, aheadBytes), head...), r.key.ledgerKey()...)
	b = append(binary.BigEndian.AppendUint16(b, uint16(len(value))), value...)
	b = b[:aheadBytes-crcBytes]
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crcTable))
}

// decodeAhead decodes the write-ahead row. It reports false for an outdated file and for a torn
// write, which may have left a new header before an old row.
func decodeAhead(head, text []byte) (r row, ok bool) {
	const keyBytes = 1 + len(itemKey{}.b)
	if len(text) != aheadBytes {
		return r, false
	}
	rest := text[len(head):]
	key, err := parseLedgerKey(rest[:keyBytes])
	if size, value := int(binary.BigEndian.Uint16(rest[keyBytes:])), rest[keyBytes+2:]; err == nil {
		r, err = decodeRow(key, value[:min(size, len(value)-crcBytes)])
	}
	return r, err == nil && bytes.Equal(text, encodeAhead(head, r))
}
