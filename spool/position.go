package spool

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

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
