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

// This file recovers a state that only versions 0.3.0 to 0.7.0 leave behind. They wrote a single small
// file into the spare, a stage file that was created in advance. They wrote its row to a separate file,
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
