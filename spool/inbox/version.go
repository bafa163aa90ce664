package inbox

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// In an inbox that replaces files, an older version of a file never replaces a newer one, although arrivals can be reordered. The
// comparison uses the tags of the two files, because the ledger forgets settled items and a consumer may change the
// modification time.
//
// The versions of one outbox are ordered by spool.Position. The id cannot order them, because a move, a retry or a
// resend gives an old version a new id. A sender that states no positions gets spool.ErrNewer (newer-there) if its id
// and its time disagree, and keeps the file.
//
// The outboxes of one node share its clock, so the time of the first claim orders their versions. The sender's name
// identifies the node, because a site gets a new id when it is invited again.
//
// Between different nodes, the modification time decides and not the time of the claim, because a stopped member claims
// its files late. The modification time counts as no later than the claim and the arrival, so one wrong time cannot
// block later versions.
//
// Two results of one input are ordered by the versions of that input, because workers finish in any order.
//
// A version that is not published is superseded; its steps are described below.

// maxClockLead is how far a sender's clock may be ahead before the inbox assumes that it has been corrected since. With
// a smaller constant lead, a delayed old version would look like a version from after a correction.
const maxClockLead = time.Hour

// errSuperseded is returned for a staged file that gets a receipt but does not replace the newer version.
var errSuperseded = errors.New("the inbox has a newer version")

// version identifies one version of a file. It is stored in the file's tag, so it stays the same
// even if a consumer writes to the file.
type version struct {
	id       spool.ID
	mtime    time.Time
	position spool.Position // zero if the sender has stated none
	arrived  time.Time      // by the inbox's clock; zero in a tag of version 0.6.0 or earlier
	wins     bool           // see spool.Arrival.Wins

	fingerprint fingerprint

	sender, hops string        // from the other lines of the tag
	result       resultVersion // the same; zero unless the file is a result
}

// hasVersion reports whether an arrival states enough to be ordered.
func hasVersion(k itemKey, a spool.Arrival) bool { return k.kind == keyItem && !a.MTime.IsZero() }

// newVersion returns the version of an arrival for which hasVersion holds. It has only the fields that tagLines needs.
func newVersion(k itemKey, a spool.Arrival) version {
	v := version{id: k.id(), mtime: a.MTime, position: a.Position, arrived: time.Now(), wins: a.Wins}
	if (a.IsCopied() || a.Run != nil) && a.Digest != nil {
		v.fingerprint = newFingerprint(a.Name, *a.Digest, a.Source)
	}
	return v
}

// resultVersion says of which version of which input a file is a result.
type resultVersion struct {
	input   spool.InputID
	version spool.Version
}

func (r resultVersion) tagLine() string {
	return fmt.Sprintf("%s%s %s", spool.ResultTag, r.input, r.version)
}

func resultVersionOf(tag string) (r resultVersion) {
	input, text := tagFields(tag, spool.ResultTag)
	if input != "" && r.version.UnmarshalText([]byte(text)) == nil {
		r.input = spool.InputID(input)
	}
	return r
}

// hasInputOf reports whether two versions are results of the same input.
func (v version) hasInputOf(other version) bool {
	return v.result.input != "" && v.result.input == other.result.input
}

// tagLines returns the version as lines of a tag.
func (v version) tagLines() string {
	lines := fmt.Sprintf("\n%s %d%s%d %s", v.id, v.mtime.UnixNano(), spool.PositionTag, v.arrived.UnixMicro(), v.position)
	if v.wins {
		lines += spool.WinsTag
	}
	if !v.fingerprint.isZero() {
		lines += v.fingerprint.tagLine()
	}
	return lines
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
	v.wins = strings.Contains(tag, spool.WinsTag)
	v.fingerprint = fingerprintOf(tag)
	v.sender = spool.SenderOf(tag)
	v.hops = spool.HopsOf(tag)
	v.result = resultVersionOf(tag)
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
	if order := v.result.version.Compare(staged.result.version); order != 0 && v.hasInputOf(staged) {
		return order > 0
	}
	if v.id.Spool != staged.id.Spool {
		return v.supersedesOtherOutbox(staged)
	}
	switch {
	case staged.position.IsExact() && v.position.IsExact():
		return v.position.Compare(staged.position) > 0
	case staged.position.IsExact() && staged.position.Seq > v.latestSeq():
		return false
	case v.mtime.Equal(staged.mtime):
		return v.id.Epoch == staged.id.Epoch && v.latestSeq() > staged.latestSeq()
	}
	return v.written().After(staged.written())
}

// supersedesOtherOutbox is supersedes for the versions of two outboxes.
func (v version) supersedesOtherOutbox(staged version) bool {
	hasNodeOrder := v.isFromNodeOf(staged) && staged.position.IsExact()
	switch {
	case staged.wins:
		return false
	case hasNodeOrder && staged.position.Seq > v.latestSeq():
		return false
	case hasNodeOrder && v.position.IsExact():
		found := spool.TimeOfSeq(staged.position.Seq)
		wasClockAhead := spool.TimeOfSeq(v.position.Seq).Sub(staged.arrived) > maxClockLead && !found.After(staged.arrived)
		return !wasClockAhead || v.arrived.After(found)
	}
	// The clock of v's sender may be ahead, but v was written before it arrived.
	arrivedEarlier := !v.arrived.IsZero() && v.arrived.Before(staged.written())
	return v.written().After(staged.written()) && !arrivedEarlier
}

// isFromNodeOf reports whether two versions come from one node. Senders without a name of their own may share the
// substitute, so their node ids must be the same too.
func (v version) isFromNodeOf(other version) bool {
	if v.sender == "" || !strings.EqualFold(v.sender, other.sender) {
		return false
	}
	hasOwnName := !strings.HasPrefix(v.sender, "_")
	return hasOwnName || (v.hops != "" && v.hops == other.hops)
}

// checkVersion returns errSuperseded or spool.ErrNewer if the file that a staged file would replace is newer. With
// errSuperseded, it has set the supersession of the row. It runs right before the rename, because that file may not be
// published yet when the group is prepared. An unreadable file is replaced.
func (t *tagStore) checkVersion(s *staging) error {
	r := &s.row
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
	if existing.hasInputOf(staged) {
		r.isSuperseded = true
		return errSuperseded
	}
	// Without a position, a retry of an old version looks like a deliberate return to it. The sender keeps the file.
	mayBeLater := staged.id.Epoch != existing.id.Epoch || staged.id.Seq > existing.latestSeq()
	isOwnOutbox := staged.id.Spool == existing.id.Spool
	if isOwnOutbox && staged.position.IsZero() && mayBeLater {
		return spool.ErrNewer
	}
	r.isSuperseded = true
	if !isOwnOutbox && !s.comparison.hasContentOf(t.dirs.root, *r) {
		r.winner = cmp.Or(existing.sender, spool.UnknownSender)
	}
	return errSuperseded
}

// A superseded item gets a row and a receipt, as if it had arrived just before the version that stays. Ordered queues
// and retained files therefore need no further outcome. Its S6 has two steps: commit the row with its
// supersession, and remove the stage file. A repeated receipt therefore equals the first one, even after a crash.

// supersession says that the inbox has kept another version instead of an item. It is zero for a published item.
type supersession struct {
	isSuperseded bool
	winner       string // as in spool.Receipt
}

// supersessionByte precedes the supersession in a row.
const supersessionByte = 4

func (s supersession) appendTo(b []byte) []byte {
	if !s.isSuperseded {
		return b
	}
	return appendTexts(append(b, supersessionByte), s.winner)
}

// cutSupersession is the inverse of appendTo, and returns the bytes after the supersession.
func cutSupersession(b []byte) (s supersession, rest []byte) {
	if firstByte(b) == supersessionByte {
		b, s.isSuperseded = cutTexts(b[1:], &s.winner)
	}
	return s, b
}

// supersede performs S6 for superseded items. After an error, their state is unknown.
func (n *renamer) supersede(items []*staging) error {
	if len(items) == 0 {
		return nil
	}
	var w ledgerWrite
	for _, s := range items {
		w.prepare = append(w.prepare, s.row)
	}
	if err := n.in.publisher.write(w); err != nil {
		return err
	}
	for _, s := range items {
		if err := n.in.dirs.stage.Remove(s.row.key.stageName()); err != nil {
			return err
		}
	}
	return n.in.dirs.stage.Sync() // recovery would examine a stage file that returns
}

// comparison remembers the digest of the file that an item has met at its path.
type comparison struct {
	of     *disk.Stat // nil until a file has been read
	digest spool.Digest
}

// anySize makes digestAt read a file of any size.
const anySize = -1

// hasContentOf reports whether the file at the path of a row has the row's content. An unreadable file differs.
func (c *comparison) hasContentOf(root *disk.Tree, r row) bool {
	digest, isRead := c.digestAt(root, r.publishedAs, r.size)
	return isRead && digest == r.digest
}

// digestAt returns the digest of the file at a path. isRead is false if the file has another size, is unreadable, or has
// changed or left the path while it was read.
func (c *comparison) digestAt(root *disk.Tree, path string, size int64) (_ spool.Digest, isRead bool) {
	f, err := root.Open(path)
	if err != nil {
		return spool.Digest{}, false
	}
	defer func() { _ = f.Close() }() // nothing was written
	st := f.Opened()
	if size != anySize && st.Size != size {
		return spool.Digest{}, false
	}
	if c.of != nil && c.of.Same(st) {
		return c.digest, true
	}
	h := sha256.New()
	if _, err := io.Copy(h, io.NewSectionReader(f, 0, st.Size)); err != nil {
		return spool.Digest{}, false
	}
	c.of = &st
	c.digest = spool.Digest(h.Sum(nil))
	now, err := root.Stat(path)
	return c.digest, err == nil && now.Same(st)
}

// compareAhead reads the files with which the publisher would compare an item, so that it need not read them while other
// items wait.
func (s *staging) compareAhead() {
	if s.isOfRun() {
		if s.claims.Run.IsCopied {
			s.in.runs.adoptOnce()
		}
		if s.claims.Run.IsLast {
			s.claims.readAhead(s.row)
		}
		return
	}
	s.in.singles.examineAhead(s)
	if s.isUpdate {
		s.examineAhead()
	}
	if s.in.cfg.OnConflict != ConflictReplace || s.row.size < largeFile {
		return
	}
	tag, _ := s.in.tags.tagAt(s.in.dirs.root, s.row.publishedAs, s.row.publishedAs) // checkVersion reports an error
	existing, hasExisting := versionOf(tag)
	staged, hasStaged := versionOf(s.tag)
	if hasExisting && hasStaged && existing.id.Spool != staged.id.Spool && existing.supersedes(staged) {
		s.comparison.hasContentOf(s.in.dirs.root, s.row)
	}
}
