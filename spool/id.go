package spool

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"uuid"
)

// SpoolID permanently identifies an outbox. It is generated randomly when the outbox is first
// opened, and stored in the file spool-id. Its text form is that of a UUID.
type SpoolID [16]byte

// NewSpoolID returns a random id in the form of a version 4 UUID (RFC 9562).
func NewSpoolID() SpoolID { return SpoolID(uuid.NewV4()) }

// String returns the id in the form xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx.
func (id SpoolID) String() string { return uuid.UUID(id).String() }

func (id SpoolID) appendTo(b []byte) []byte {
	b, _ = uuid.UUID(id).AppendText(b) // never fails
	return b
}

// MarshalText encodes the id as String does, for logs and JSON.
func (id SpoolID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// ParseSpoolID parses the form that String returns. It accepts only lower case, so that each id has
// one text form. Errors wrap ErrID.
func ParseSpoolID(s string) (SpoolID, error) {
	id, err := uuid.Parse(s)
	if err != nil || id.String() != s {
		return SpoolID{}, fmt.Errorf("%w: %q is not a spool id", ErrID, s)
	}
	return SpoolID(id), nil
}

// ID permanently identifies one claim, and therefore one item. It consists of the outbox, the
// random epoch chosen when that outbox was opened, and a sequence number that increases within the
// epoch and is never 0. The outbox derives the sequence number from the time of the claim.
//
// The text form is <spool uuid>.<epoch, 16 hex digits>.<seq, hex>.
type ID struct {
	Spool SpoolID
	Epoch uint64
	Seq   uint64
}

// String returns the canonical text form.
func (id ID) String() string {
	b := append(id.Spool.appendTo(make([]byte, 0, 70)), '.')
	return string(appendClaimID(b, id.Epoch, id.Seq))
}

// IsFixed reports whether no other collector may take the item over, as in a cluster of mode all. The lowest bit of a seq
// that encodes a time says so.
func (id ID) IsFixed() bool { return id.Seq >= FirstTimedSeq && id.Seq&1 == 1 }

// MarshalText encodes the id as String does, for logs and JSON.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// ParseID reads the canonical text form. Errors wrap ErrID.
func ParseID(s string) (ID, error) {
	outbox, rest, ok := strings.Cut(s, ".")
	if !ok {
		return ID{}, fmt.Errorf("%w: %q", ErrID, s)
	}
	sp, err := ParseSpoolID(outbox)
	if err != nil {
		return ID{}, err
	}
	epoch, seq, tail, ok := cutClaimID(rest + ".")
	if !ok || tail != "" {
		return ID{}, fmt.Errorf("%w: %q", ErrID, s)
	}
	return ID{Spool: sp, Epoch: epoch, Seq: seq}, nil
}

// FileName returns the name of a claimed file on disk: <epoch, 16 hex digits>.<seq, hex>.<name>. A
// path is flattened by FlatName. The result can exceed the length limit of a directory entry; see
// disk.WithLongNames.
func (id ID) FileName(name string) string { return claimName(id.Epoch, id.Seq, name) }

// CutFileName parses a name that FileName returned. It accepts only the canonical form, so that
// each id has one text form.
func CutFileName(s string) (epoch, seq uint64, name string, ok bool) {
	epoch, seq, name, ok = cutClaimID(s)
	if !ok {
		return epoch, seq, name, false
	}
	name, ok = CutFlatName(name)
	return epoch, seq, name, ok
}

var (
	// A slash is encoded as "%", and a percent sign as "%.". The two cannot be confused: no path
	// component begins with a dot, so an encoded slash is never followed by one.
	slashToPercent = strings.NewReplacer("%", "%.", "/", "%")
	percentToSlash = strings.NewReplacer("%.", "%", "%", "/")

	// In a path that only CheckTreePath accepts, a dot may follow a slash.
	escapeTreePath   = strings.NewReplacer("%", "%25", "/", "%2F")
	unescapeTreePath = strings.NewReplacer("%25", "%", "%2F", "/")
)

// FlatName encodes a path as a single file name: sub/a.json becomes .sub%a.json, and "%" in a path
// becomes "%.". A name without a slash is returned unchanged.
//
// A hidden path or a directory gets two dots and percent-escapes instead: .git/refs/ becomes ...git%2Frefs%2F.
func FlatName(path string) string {
	if AcceptanceFor(path) == AcceptsTree {
		return ".." + escapeTreePath.Replace(path)
	}
	if !strings.Contains(path, "/") {
		return path
	}
	return "." + slashToPercent.Replace(path)
}

// CutFlatName is the inverse of FlatName. It reports false for a name that FlatName does not
// produce from a valid path. It accepts a reserved path, because an earlier version may have queued a
// file before its name became reserved.
func CutFlatName(name string) (path string, ok bool) {
	if escaped, isOfTree := strings.CutPrefix(name, ".."); isOfTree {
		path = unescapeTreePath.Replace(escaped)
		return path, FlatName(path) == name && checkTreeSyntax(path) == nil
	}
	flat, isPath := strings.CutPrefix(name, ".")
	if !isPath {
		return name, CheckName(name) == nil
	}
	path = percentToSlash.Replace(flat)
	return path, strings.Contains(path, "/") && FlatName(path) == name && CheckPath(path) == nil
}

// Closed is the Seq of a Watermark for an epoch in which nothing is pending and
// nothing will ever be claimed again.
const Closed = math.MaxUint64

// Watermark states that all items of an epoch up to and including Seq are settled: their receipts
// have arrived and their claims are durably removed. A receiver may drop its records of those items.
type Watermark struct {
	Epoch uint64
	Seq   uint64
}

func formatClaimID(epoch, seq uint64) string {
	var text [33]byte
	return string(appendClaimID(text[:0], epoch, seq))
}

// appendClaimID writes <epoch, 16 hex digits>.<seq, hex>.
func appendClaimID(b []byte, epoch, seq uint64) []byte {
	for shift := 60; shift >= 0; shift -= 4 {
		b = append(b, hexDigits[epoch>>shift&0xf])
	}
	return strconv.AppendUint(append(b, '.'), seq, 16)
}

const hexDigits = "0123456789abcdef"

// claimName is the name of a claimed file: <epoch>.<seq>.<name>.
func claimName(epoch, seq uint64, name string) string {
	b := make([]byte, 0, 64)
	b = append(appendClaimID(b, epoch, seq), '.')
	return string(append(b, FlatName(name)...))
}

// cutClaimID splits <epoch>.<seq>.<rest>. It accepts only the canonical form, because ids are
// compared as text.
func cutClaimID(s string) (epoch, seq uint64, rest string, ok bool) {
	e, s, ok1 := strings.Cut(s, ".")
	q, rest, ok2 := strings.Cut(s, ".")
	hasEpoch := ok1 && len(e) == 16
	hasSeq := ok2 && len(q) > 0 && len(q) <= 16
	if !hasEpoch || !hasSeq {
		return 0, 0, "", false
	}
	epoch, err1 := strconv.ParseUint(e, 16, 64)
	seq, err2 := strconv.ParseUint(q, 16, 64)
	if err1 != nil || err2 != nil || seq == 0 || formatClaimID(epoch, seq) != e+"."+q {
		return 0, 0, "", false
	}
	return epoch, seq, rest, true
}

// Position is the place of a file in the order in which its outbox claimed files. Unlike the [ID], it stays the same
// through moves, retries and resends. An inbox that replaces files uses it to find the newer version. The zero
// value means that the sender has stated no position.
//
// The text form is <run, hex>.<seq, hex>.
type Position struct {
	// Run increases each time the outbox is opened, even if the clock was set back. It is 0 if the outbox does not
	// know the file's place. The file was then complete by the time that Seq encodes.
	Run uint64
	// Seq is the sequence number of the file's first claim.
	Seq uint64
}

// IsZero reports whether no position is stated.
func (p Position) IsZero() bool { return p == Position{} }

// IsExact reports whether the outbox knows the file's place.
func (p Position) IsExact() bool { return p.Run != 0 }

// Compare orders two positions of one outbox like [cmp.Compare].
func (p Position) Compare(other Position) int {
	return cmp.Or(cmp.Compare(p.Run, other.Run), cmp.Compare(p.Seq, other.Seq))
}

// String returns the text form, or "" for the zero value.
func (p Position) String() string {
	if p.IsZero() {
		return ""
	}
	return strconv.FormatUint(p.Run, 16) + "." + strconv.FormatUint(p.Seq, 16)
}

// ParsePosition reads the text form. Errors wrap ErrID.
func ParsePosition(s string) (Position, error) {
	runText, seqText, _ := strings.Cut(s, ".")
	run, runErr := strconv.ParseUint(runText, 16, 64)
	seq, seqErr := strconv.ParseUint(seqText, 16, 64)
	if runErr != nil || seqErr != nil || seq == 0 {
		return Position{}, fmt.Errorf("%w: %.40q is not a position", ErrID, s)
	}
	return Position{run, seq}, nil
}

// FirstTimedSeq is the lowest sequence number that encodes a time. Version 0.2.0 counted from 1.
const FirstTimedSeq = 1 << 41

// SeqAt returns the sequence number of a file that is claimed at t: the time in microseconds, doubled.
func SeqAt(t time.Time) uint64 { return uint64(max(0, t.UnixMicro())) * 2 }

// TimeOfSeq is the inverse of SeqAt.
func TimeOfSeq(seq uint64) time.Time { return time.UnixMicro(int64(min(seq/2, math.MaxInt64))) }
