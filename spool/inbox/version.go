package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Under ConflictReplace, an older version of a file never replaces a newer one, although arrivals can be reordered. The
// comparison uses the tags of the two files, because the ledger forgets settled items and a consumer may change the
// modification time.
//
// The versions of one outbox are ordered by spool.Position. The id cannot order them, because a move, a retry or a
// resend gives an old version a new id. A sender that states no positions gets spool.ErrNewer (newer-there) if its id
// and its time disagree, and keeps the file.
//
// Different outboxes share only the clock. The modification time decides and not the time of the claim, because a
// stopped member claims its files late. The modification time counts as no later than the claim and the arrival, so one
// wrong time cannot block later versions.
//
// A superseded version gets a row and a receipt, as if it had arrived just before the newer one. Ordered queues,
// retained files and older senders therefore need no further outcome.

// errSuperseded is returned for a staged file that gets a receipt but does not replace the newer version.
var errSuperseded = errors.New("the inbox has a newer version")

// version identifies one version of a file under ConflictReplace. It is stored in the file's tag, so it stays the same
// even if a consumer writes to the file.
type version struct {
	id       spool.ID
	mtime    time.Time
	position spool.Position // zero if the sender has stated none
	arrived  time.Time      // by the inbox's clock; zero in a tag of version 0.6.0 or earlier
}

// tagLines returns the version as lines of a tag.
func (v version) tagLines() string {
	return fmt.Sprintf("\n%s %d%s%d %s", v.id, v.mtime.UnixNano(), spool.PositionTag, v.arrived.UnixMicro(), v.position)
}

func versionOf(tag string) (v version, ok bool) {
	id, nanos := tagFields(tag, "\n")
	n, err := strconv.ParseInt(nanos, 10, 64)
	if err != nil {
		return version{}, false
	}
	v.mtime = time.Unix(0, n)
	micros, position := tagFields(tag, spool.PositionTag)
	if n, err := strconv.ParseInt(micros, 10, 64); err == nil {
		v.arrived = time.UnixMicro(n)
	}
	v.position, _ = spool.ParsePosition(position) // it is optional
	v.id, err = spool.ParseID(id)
	return v, err == nil
}

// tagFields returns the two fields of the first line that follows prefix.
func tagFields(tag, prefix string) (first, second string) {
	_, line, _ := strings.Cut(tag, prefix)
	line, _, _ = strings.Cut(line, "\n")
	first, second, _ = strings.Cut(line, " ")
	return first, second
}

// latestSeq returns an upper bound of the seq of the first claim.
func (v version) latestSeq() uint64 { return cmp.Or(v.position.Seq, v.id.Seq) }

// written returns the modification time, unless that is later than the claim and therefore wrong.
func (v version) written() time.Time {
	if seq := v.latestSeq(); seq >= spool.FirstTimedSeq && spool.TimeOfSeq(seq).Before(v.mtime) {
		return spool.TimeOfSeq(seq)
	}
	return v.mtime
}

// supersedes reports whether the published version v is newer than a staged version.
func (v version) supersedes(staged version) bool {
	if v.id.Spool != staged.id.Spool {
		// The clock of v's sender may be ahead, but v was written before it arrived.
		arrivedEarlier := !v.arrived.IsZero() && v.arrived.Before(staged.written())
		return v.written().After(staged.written()) && !arrivedEarlier
	}
	switch {
	case staged.position.IsExact() && v.position.IsExact():
		return cmp.Or(cmp.Compare(v.position.Run, staged.position.Run), cmp.Compare(v.position.Seq, staged.position.Seq)) > 0
	case staged.position.IsExact() && staged.position.Seq > v.latestSeq():
		return false
	case v.mtime.Equal(staged.mtime):
		return v.id.Epoch == staged.id.Epoch && v.latestSeq() > staged.latestSeq()
	}
	return v.written().After(staged.written())
}

// checkVersion returns errSuperseded or spool.ErrNewer if the file that a staged file would replace is newer. It runs
// right before the rename, because that file may not be published yet when the group is prepared. An unreadable file
// is replaced.
func (t *tagStore) checkVersion(r row) error {
	tag, err := t.tagAt(t.dirs.root, r.publishedAs, r.publishedAs)
	if err != nil {
		return diskError(err)
	}
	existing, ok := versionOf(tag)
	if !ok {
		return nil
	}
	if tag, err = t.tagAt(t.dirs.stage, r.key.stageName(), r.publishedAs); err != nil {
		return diskError(err)
	}
	staged, ok := versionOf(tag)
	if !ok || !existing.supersedes(staged) {
		return nil
	}
	// Without a position, a retry of an old version looks like a deliberate return to it. The sender keeps the file.
	mayBeLater := staged.id.Epoch != existing.id.Epoch || staged.id.Seq > existing.latestSeq()
	if staged.id.Spool == existing.id.Spool && staged.position.IsZero() && mayBeLater {
		return spool.ErrNewer
	}
	return errSuperseded
}
