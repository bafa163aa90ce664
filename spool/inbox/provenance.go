package inbox

import (
	"encoding/binary"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Publication is a file that was published.
type Publication struct {
	spool.Receipt
	Provenance
}

// Provenance says when a file was published and where it came from. The ledger keeps it while the file's
// row is PREPARED, so that recovery can report it. It is zero for a row of version 0.4.0 or earlier.
type Provenance struct {
	At     time.Time // when the file became visible, or just before; in whole microseconds
	Sender spool.Sender
	Hops   string // the ids of the nodes that the file has passed according to its sender; "" if unknown
	// PossibleDuplicate reports that another collector may have published the file too.
	PossibleDuplicate bool
	// MTime is the modification time that the sender has stated, or zero. The ledger does not keep it.
	MTime time.Time
	// Run is nil unless the file is a result. The ledger does not keep it in the row.
	Run *spool.Run
}

// provenanceByte precedes the provenance in a row. It differs from scopeAware and inOrderByte, which earlier
// versions read.
const provenanceByte = 3

// appendTo appends the provenance to a row, unless it is zero. The package comment has the layout.
func (p Provenance) appendTo(b []byte) []byte {
	if p.At.IsZero() {
		return b
	}
	duplicate := byte(0)
	if p.PossibleDuplicate {
		duplicate = 1
	}
	b = append(binary.BigEndian.AppendUint64(append(b, provenanceByte), uint64(p.At.UnixMicro())), duplicate, byte(p.Sender.Proof))
	return appendTexts(b, p.Sender.Token, p.Sender.Name, p.Sender.Node, p.Hops)
}

// cutProvenance is the inverse of appendTo, and returns the bytes after the provenance. p is zero if the row has none.
func cutProvenance(b []byte) (p Provenance, rest []byte) {
	const fixed = 1 + 8 + 1 + 1
	if len(b) < fixed || b[0] != provenanceByte {
		return p, b
	}
	p.At = time.UnixMicro(int64(binary.BigEndian.Uint64(b[1:])))
	p.PossibleDuplicate = b[9] == 1
	p.Sender.Proof = spool.Proof(b[10])
	rest, ok := cutTexts(b[fixed:], &p.Sender.Token, &p.Sender.Name, &p.Sender.Node, &p.Hops)
	if !ok {
		return Provenance{}, nil
	}
	return p, rest
}

// publishedAt records when the row's file was renamed into the inbox. The time never goes back, so the
// time in the PREPARED row remains a lower bound.
func (r *row) publishedAt(at time.Time) {
	if at = time.UnixMicro(at.UnixMicro()); at.After(r.provenance.At) {
		r.provenance.At = at
	}
}

func (r row) publication() Publication { return Publication{r.receipt(false), r.provenance} }

// metaLast is the entry of the meta bucket with the last publication that became DELIVERED. It reveals gaps in
// the node's history, which is never synced for a delivery: the node reports a gap if the history lacks this
// publication at a start.
var metaLast = []byte("last")

// storeLast stores the last of the rows, which are in the order in which they were reported.
func storeLast(tx *bbolt.Tx, delivered []row) error {
	if len(delivered) == 0 {
		return nil
	}
	r := delivered[len(delivered)-1]
	return tx.Bucket(bucketMeta).Put(metaLast, append(r.key.ledgerKey(), r.encode()...))
}

// last returns the publication that storeLast has stored, or the zero Publication.
func (l *ledger) last() (p Publication, err error) {
	err = l.db.View(func(tx *bbolt.Tx) error {
		v := tx.Bucket(bucketMeta).Get(metaLast)
		n := min(len(v), 1+len(itemKey{}.b))
		if k, err := parseLedgerKey(v[:n]); err == nil { // delivery does not depend on this entry, so damage is no error
			if r, err := decodeRow(k, v[n:]); err == nil {
				p = r.publication()
			}
		}
		return nil
	})
	return p, err
}
