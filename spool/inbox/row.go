package inbox

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
)

// keyKind is the origin of an item key.
type keyKind byte

const (
	keyItem    keyKind = 'i' // the id of an item from an outbox
	keyForeign keyKind = 'f' // any other idempotency key
	keyPlain   keyKind = 'p' // generated for an upload without an idempotency key; forgotten after delivery
)

func (kind keyKind) isKnown() bool { return kind == keyItem || kind == keyForeign || kind == keyPlain }

const (
	foreignPrefix = "foreign."
	plainPrefix   = "plain."
	maxKeyBytes   = 128
)

// itemKey identifies an item in the ledger. It is comparable.
//
//	'i': spool (16) | epoch (8) | seq (8), big-endian, so that the ledger is
//	     sorted by spool, epoch and seq
//	'f': SHA-256 of the idempotency key, with its scope if it has one
//	'p': 16 random bytes | 16 zeros
type itemKey struct {
	kind keyKind
	b    [32]byte
}

// parseKey reads the idempotency key of an arrival, which may have a scope. For "" it returns a
// random key. Errors wrap ErrIdempotencyKey.
func parseKey(scoped string) (itemKey, error) {
	s := spool.BareKey(scoped)
	if s == "" {
		k := itemKey{kind: keyPlain}
		_, _ = rand.Read(k.b[:16]) // never fails, see crypto/rand
		return k, nil
	}
	if id, err := spool.ParseID(s); err == nil {
		return idKey(id), nil
	}
	if len(s) > maxKeyBytes {
		return itemKey{}, fmt.Errorf("%w: %d bytes, the limit is %d", spool.ErrIdempotencyKey, len(s), maxKeyBytes)
	}
	for i := range len(s) {
		if s[i] < 0x20 || s[i] > 0x7e {
			return itemKey{}, fmt.Errorf("%w: byte %#02x is not printable ASCII", spool.ErrIdempotencyKey, s[i])
		}
	}
	return foreignKey(scoped), nil
}

func foreignKey(s string) itemKey { return itemKey{kind: keyForeign, b: sha256.Sum256([]byte(s))} }

func idKey(id spool.ID) itemKey {
	k := itemKey{kind: keyItem}
	copy(k.b[:16], id.Spool[:])
	binary.BigEndian.PutUint64(k.b[16:], id.Epoch)
	binary.BigEndian.PutUint64(k.b[24:], id.Seq)
	return k
}

// id is the inverse of idKey; only for keyItem.
func (k itemKey) id() spool.ID {
	return spool.ID{Spool: spool.SpoolID(k.b[:16]), Epoch: k.epoch().epoch, Seq: binary.BigEndian.Uint64(k.b[24:])}
}

// epoch is the spool and epoch of a keyItem.
func (k itemKey) epoch() epochKey {
	return epochKey{spool: spool.SpoolID(k.b[:16]), epoch: binary.BigEndian.Uint64(k.b[16:])}
}

// stageName returns the name of the item's file in stage/: the id itself, foreign.<hex of 32 bytes>
// or plain.<hex of 16 bytes>.
func (k itemKey) stageName() string {
	switch k.kind {
	case keyItem:
		return k.id().String()
	case keyForeign:
		return foreignPrefix + hex.EncodeToString(k.b[:])
	default:
		return plainPrefix + hex.EncodeToString(k.b[:16])
	}
}

// String identifies the item in messages.
func (k itemKey) String() string { return k.stageName() }

// parseStageName is the inverse of stageName. It accepts only the exact output of stageName, so
// that recovery never mistakes an unrelated file for a stage file.
func parseStageName(name string) (itemKey, bool) {
	if id, err := spool.ParseID(name); err == nil {
		return idKey(id), true
	}
	k := itemKey{kind: keyForeign}
	text, ok := strings.CutPrefix(name, foreignPrefix)
	if !ok {
		k.kind = keyPlain
		if text, ok = strings.CutPrefix(name, plainPrefix); !ok {
			return itemKey{}, false
		}
	}
	raw, err := hex.DecodeString(text)
	if err != nil || len(raw) > len(k.b) {
		return itemKey{}, false
	}
	copy(k.b[:], raw)
	return k, k.stageName() == name
}

// ledgerKey is the key in the ledger: the kind, then the 32 bytes.
func (k itemKey) ledgerKey() []byte {
	b := make([]byte, 1+len(k.b))
	b[0] = byte(k.kind)
	copy(b[1:], k.b[:])
	return b
}

func parseLedgerKey(b []byte) (itemKey, error) {
	k := itemKey{}
	if len(b) != 1+len(k.b) || !keyKind(b[0]).isKnown() {
		return k, fmt.Errorf("%w: invalid item key %x", errCorruptRow, b)
	}
	k.kind = keyKind(b[0])
	copy(k.b[:], b[1:])
	return k, nil
}

// epochKey is one epoch of one outbox.
type epochKey struct {
	spool spool.SpoolID
	epoch uint64
}

// bytes is the prefix that the ledger keys of the epoch share.
func (e epochKey) bytes() []byte {
	return binary.BigEndian.AppendUint64(e.spool[:len(e.spool):len(e.spool)], e.epoch)
}

func parseEpochKey(b []byte) (epochKey, bool) {
	if len(b) < 24 {
		return epochKey{}, false
	}
	return epochKey{spool: spool.SpoolID(b[:16]), epoch: binary.BigEndian.Uint64(b[16:])}, true
}

// row is the ledger's record of an item. Its layout is in the package comment.
type row struct {
	key            itemKey
	name           string
	publishedAs    string
	size           int64
	digest         spool.Digest
	expires        time.Time // whole seconds; if zero, only a watermark removes the row
	idempotencyKey string    // the idempotency key as received, for receipts
	// ownerUnknown is set for the row of a foreign key that version 0.3.0 or earlier wrote. Those
	// versions did not record the sender (see spool.ScopedKey), so the row may belong to any
	// sender.
	ownerUnknown bool
	// inOrder is set for an item from an outbox whose arrival had InOrder set.
	inOrder    bool
	provenance Provenance // a DELIVERED row has only At
	supersession
	beside string // as in spool.Receipt
}

// besideByte precedes row.beside. Version 0.12.0 ignores it and the bytes after it.
const besideByte = 5

// inOrderByte marks the row of an item from an outbox as inOrder. It is the byte after the texts.
const inOrderByte = 2

// scopeAware marks the row of a foreign key as written by a version that distinguishes senders. It
// is the byte after the texts. Versions up to 0.3.0 did not write it, so a row without
// it has ownerUnknown set.
const scopeAware = 1

const rowVersion = 1

// rowFixed is the length of a row without its names.
const rowFixed = 1 + 8 + 32 + 8 + 2 + 2 + 2 + crcBytes

// flagsBytes is the usual length of a row's flags and provenance, without the hops.
const flagsBytes = 96

const crcBytes = 4

var crcTable = crc32.MakeTable(crc32.Castagnoli)

var errCorruptRow = errors.New("corrupt ledger row")

// encode returns the value of the row. The item key is not stored in the value, but the checksum
// covers it, so a misplaced row is detected.
func (r row) encode() []byte {
	as, text := r.publishedAs, r.idempotencyKey
	if as == r.name {
		as = "" // the usual case, and a name is never empty
	}
	if r.key.kind == keyItem {
		text = "" // derived from the item key
	}
	b := make([]byte, 0, rowFixed+len(r.name)+len(as)+len(text)+len(r.provenance.Hops)+flagsBytes)
	b = append(b, rowVersion)
	b = binary.BigEndian.AppendUint64(b, uint64(r.size))
	b = append(b, r.digest[:]...)
	expires := int64(0)
	if !r.expires.IsZero() {
		expires = r.expires.Unix()
	}
	b = binary.BigEndian.AppendUint64(b, uint64(expires))
	b = appendTexts(b, r.name, as, text)
	if r.key.kind == keyForeign && !r.ownerUnknown {
		b = append(b, scopeAware)
	}
	if r.inOrder {
		b = append(b, inOrderByte)
	}
	b = r.supersession.appendTo(r.provenance.appendTo(b))
	if r.beside != "" {
		b = appendTexts(append(b, besideByte), r.beside)
	}
	return binary.BigEndian.AppendUint32(b, rowSum(r.key, b))
}

// appendTexts appends each text after its length.
func appendTexts(b []byte, texts ...string) []byte {
	for _, s := range texts {
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
	}
	return b
}

// cutTexts is the inverse of appendTexts. It returns the bytes after the texts.
func cutTexts(b []byte, texts ...*string) (rest []byte, ok bool) {
	for _, s := range texts {
		if len(b) < 2 || len(b) < 2+int(binary.BigEndian.Uint16(b)) {
			return nil, false
		}
		n := int(binary.BigEndian.Uint16(b))
		*s = string(b[2 : 2+n])
		b = b[2+n:]
	}
	return b, true
}

func rowSum(k itemKey, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(k.ledgerKey(), crcTable), crcTable, value)
}

// decodeRow decodes a row. The result does not refer to b.
func decodeRow(k itemKey, b []byte) (row, error) {
	if len(b) < rowFixed || b[0] != rowVersion {
		return row{}, fmt.Errorf("%w: %s: invalid length or version (%d bytes, version %d)", errCorruptRow, k, len(b), firstByte(b))
	}
	body := b[:len(b)-crcBytes]
	if binary.BigEndian.Uint32(b[len(body):]) != rowSum(k, body) {
		return row{}, fmt.Errorf("%w: %s: checksum mismatch", errCorruptRow, k)
	}
	r := row{key: k, size: int64(binary.BigEndian.Uint64(b[1:]))}
	copy(r.digest[:], b[9:])
	if at := int64(binary.BigEndian.Uint64(b[41:])); at != 0 {
		r.expires = time.Unix(at, 0).UTC()
	}
	rest, ok := cutTexts(body[49:], &r.name, &r.publishedAs, &r.idempotencyKey)
	if !ok {
		return row{}, fmt.Errorf("%w: %s: invalid field lengths", errCorruptRow, k)
	}
	r.ownerUnknown = k.kind == keyForeign && firstByte(rest) != scopeAware
	r.inOrder = k.kind == keyItem && firstByte(rest) == inOrderByte
	if next := firstByte(rest); next == scopeAware || next == inOrderByte {
		rest = rest[1:]
	}
	r.provenance, rest = cutProvenance(rest)
	r.supersession, rest = cutSupersession(rest)
	if firstByte(rest) == besideByte {
		cutTexts(rest[1:], &r.beside)
	}
	if r.publishedAs == "" {
		r.publishedAs = r.name
	}
	if k.kind == keyItem {
		r.idempotencyKey = k.id().String()
	}
	return r, nil
}

func firstByte(b []byte) byte {
	if len(b) == 0 {
		return 0
	}
	return b[0]
}

// receipt is the receipt of the row's item.
func (r row) receipt(duplicate bool) spool.Receipt {
	return spool.Receipt{
		ID:          r.idempotencyKey,
		Name:        r.name,
		PublishedAs: r.publishedAs,
		Size:        r.size,
		SHA256:      r.digest,
		Duplicate:   duplicate,
		Superseded:  r.isSuperseded,
		Harmless:    r.isSuperseded && r.winner == "",
		Winner:      r.winner,
		Beside:      r.beside,
	}
}

// matches reports whether an arrival matches the row. It ignores fields that the sender left unset.
func (r row) matches(a spool.Arrival) bool {
	sameSize := a.Size < 0 || a.Size == r.size
	sameDigest := a.Digest == nil || *a.Digest == r.digest
	sameName := r.name == a.Name || (a.Run != nil && a.Run.Name.Restore(r.name) == a.Name) // version 0.12.0 kept the suffix
	return sameName && sameSize && sameDigest
}

// encodeWatermark returns the ledger value of a watermark: version, seq, and a checksum over the
// epoch and the value.
func encodeWatermark(e epochKey, seq uint64) []byte {
	b := binary.BigEndian.AppendUint64([]byte{rowVersion}, seq)
	return binary.BigEndian.AppendUint32(b, crc32.Update(crc32.Checksum(e.bytes(), crcTable), crcTable, b))
}

func decodeWatermark(e epochKey, b []byte) (uint64, error) {
	if len(b) != 1+8+crcBytes || b[0] != rowVersion {
		return 0, fmt.Errorf("%w: watermark of %s epoch %016x: invalid length or version", errCorruptRow, e.spool, e.epoch)
	}
	seq := binary.BigEndian.Uint64(b[1:])
	if string(encodeWatermark(e, seq)) != string(b) {
		return 0, fmt.Errorf("%w: watermark of %s epoch %016x: checksum mismatch", errCorruptRow, e.spool, e.epoch)
	}
	return seq, nil
}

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
