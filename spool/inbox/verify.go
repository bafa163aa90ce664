package inbox

import (
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A verification compares the files of another program, as a takeover does, and the files that the sender has
// delivered. The owner of a file is checked before its size or content can affect the result, so a file of another
// sender looks like a missing file. Directories have no owner.

// writebackTime is the age at which the operating system has certainly written a file of another program to the disk.
const writebackTime = 10 * time.Minute

// verification is one call of TakeOver that is a verification.
type verification struct {
	*takeover
	// parent is the directory of the previous file, because most files share it. It is nil for the top.
	parent     disk.Dir
	parentPath string

	hasUnsyncedNames bool
}

func (in *Inbox) verify(q spool.Takeover) (spool.Matches, error) {
	t, err := in.newTakeover(q)
	if err != nil {
		return spool.Matches{}, err
	}
	v := &verification{takeover: t}
	defer v.closeParent()
	if refusal := v.refusal(); refusal != "" {
		return spool.Matches{Refusal: refusal}, nil
	}
	if len(q.Files) == 0 {
		return spool.Matches{IsFresh: v.isFresh(v.isUnrelated), Replaces: v.replaces()}, nil
	}
	matches := make([]spool.Match, len(q.Files))
	for i, c := range q.Files {
		if i > 0 && v.isOverdue() {
			matches[i] = spool.MatchPending
			continue
		}
		matches[i], err = v.verify(c)
		if err != nil {
			return spool.Matches{}, fmt.Errorf("the inbox cannot check its file %q: %s", c.Name, disk.RootCauseText(err))
		}
	}
	if v.hasUnsyncedNames {
		if err := v.syncNames(); err != nil {
			return spool.Matches{}, err
		}
	}
	return spool.Matches{Files: matches, Replaces: v.replaces(), BySender: in.cfg.BySender}, nil
}

// refusal returns why the inbox cannot verify the sender's files, or "".
func (v *verification) refusal() spool.Refusal {
	lacksTags := !v.created.IsZero()
	switch {
	case v.in.cfg.Numbered:
		return spool.RefusalNumbered
	case v.Origin.Sender.Proof == spool.ProofNone:
		return spool.RefusalAnonymous
	case lacksTags && !v.in.isFromSender("", v.Origin):
		return spool.RefusalUntagged
	}
	return ""
}

func (v *verification) verify(c spool.Candidate) (spool.Match, error) {
	a := v.Origin
	a.Name = c.Name
	wanted := v.in.layout.pathOf(a)
	if v.in.layout.checkName(a) != nil {
		return spool.MatchRefused, nil
	}
	if v.in.layout.checkWindowsPath(wanted) != nil {
		return spool.MatchNone, nil // the cause may be the name of another sender's file
	}
	if spool.IsDirectory(wanted) {
		st, err := v.tree.Stat(strings.TrimSuffix(wanted, "/"))
		if err != nil || !st.Mode.IsDir() {
			return spool.MatchNone, v.unlessMissing(c.Name, err)
		}
		return positiveMatch(c), nil
	}
	match, err := v.compareAt(wanted, c)
	isAbsent := match == spool.MatchNone || match == spool.MatchDiffers
	if err != nil || !isAbsent || !v.mayBeRenamed(wanted, match) {
		return match, err
	}
	return v.findRenamed(wanted, c, match)
}

// replaces reports whether a delivery would take the place of a file of the sender that differs.
func (v *verification) replaces() bool { return v.in.cfg.isMirror() || v.in.cfg.updatesFrom(v.Origin) }

// mayBeRenamed reports whether the content under a numbered name is all that a delivery should achieve, given the result
// for the wanted path. An outdated file of the sender must be replaced, unless it is from another copied directory.
func (v *verification) mayBeRenamed(wanted string, match spool.Match) bool {
	switch {
	case v.in.cfg.OnConflict == ConflictReplace, v.in.cfg.OnConflict == ConflictReject:
		return false
	case !v.replaces(), match == spool.MatchNone:
		return true
	}
	tag, _ := v.in.tags.tagAt(v.tree, wanted, wanted) // compareAt has just read it
	source := fingerprintOf(tag).source
	return source != "" && source != v.Origin.Source
}

// positiveMatch returns the result for a file in which no difference was found.
func positiveMatch(c spool.Candidate) spool.Match {
	if c.SHA256 == (spool.Digest{}) {
		return spool.MatchSize
	}
	return spool.MatchSame
}

// findRenamed looks for the content under the names that a delivery gets after a conflict, and otherwise returns
// fallback. Without this search, every repair would add another copy.
func (v *verification) findRenamed(wanted string, c spool.Candidate, fallback spool.Match) (spool.Match, error) {
	for _, other := range newRenamer(v.in).alternatives(wanted) {
		switch match, err := v.compareAt(other, c); {
		case err != nil, match == spool.MatchPending, match == spool.MatchSize:
			return match, err
		case match == spool.MatchSame:
			return spool.MatchRenamed, nil
		}
	}
	return fallback, nil
}

// compareAt compares a candidate with the file at a path.
func (v *verification) compareAt(at string, c spool.Candidate) (spool.Match, error) {
	dir, err := v.openParent(at)
	if err != nil {
		return spool.MatchNone, v.unlessMissing(c.Name, err)
	}
	f, err := dir.Open(path.Base(at))
	if err != nil {
		return spool.MatchNone, v.unlessMissing(c.Name, err)
	}
	defer func() { _ = f.Close() }() // it was only read
	st := f.Opened()
	tag := f.Tag()
	if v.in.tags.inLedger {
		tag, err = v.in.tags.storedTag(at, st)
	}
	switch {
	case err != nil, !v.mayCompare(tag):
		return spool.MatchNone, err
	case st.Size != c.Size, !v.hasMode(st, c.Mode):
		return spool.MatchDiffers, nil
	case c.SHA256 == (spool.Digest{}) && !v.HashesAhead:
		return spool.MatchSize, nil
	}
	if match := v.compareDigest(at, f, c); match != spool.MatchSame {
		return match, nil
	}
	if now, err := dir.Stat(path.Base(at)); err != nil || !now.Same(st) {
		return spool.MatchDiffers, nil
	}
	if v.mayBeUnsynced(tag, st) {
		return v.makeDurable(at, f)
	}
	return spool.MatchSame, nil
}

// makeDurable syncs an identical file. A failed sync is a result and no error, because the sender would repeat the
// request, and the second sync would succeed without the lost pages.
func (v *verification) makeDurable(at string, f disk.File) (spool.Match, error) {
	err := v.sync(at, f)
	if causeOf(err).hidesFile() {
		return spool.MatchNone, err
	}
	if err != nil {
		v.in.log.Warn("cannot sync a file for a verification, so it counts as different", "name", at, "err", err, "remedy", "check the disk of the inbox")
		return spool.MatchDiffers, nil
	}
	v.tree.MarkUnsynced(at)
	v.hasUnsyncedNames = true
	return spool.MatchSame, nil
}

// compareDigest continues to hash a file. It keeps the hash of a large file that the sender may ask for again.
func (v *verification) compareDigest(at string, f disk.File, c spool.Candidate) spool.Match {
	h, err := v.hash(at, f)
	switch {
	case err != nil:
		v.in.log.Warn("cannot read a file for a verification, so it counts as different", "name", at, "err", err, "remedy", "check the disk of the inbox")
		return spool.MatchDiffers
	case !h.isComplete():
		return spool.MatchPending
	case spool.Digest(h.Sum(nil)) == c.SHA256:
		return spool.MatchSame
	}
	if h.file.Size > hashStep {
		v.in.hashes.suspend(partialKey{v.Outbox, at}, h)
	}
	if c.SHA256 == (spool.Digest{}) {
		return spool.MatchSize
	}
	return spool.MatchDiffers
}

// mayCompare reports whether the file with a tag comes from the sender or from another program.
func (v *verification) mayCompare(tag string) bool {
	if tag == "" || v.in.isFromSender(tag, v.Origin) {
		return true
	}
	// The node may have had another name. A sender with a token proves its node id only with a certificate.
	node := lastHopOf(v.Origin.Hops)
	if v.Origin.Sender.Proof == spool.ProofToken {
		node = v.Origin.Sender.Node
	}
	return node != "" && node == lastHopOf(spool.HopsOf(tag))
}

func lastHopOf(hops string) string {
	return strings.TrimSpace(hops[strings.LastIndexByte(hops, ',')+1:])
}

// hasMode reports whether a file has the executable bit that a delivery would give it.
func (v *verification) hasMode(st disk.Stat, mode spool.Mode) bool {
	if mode == spool.ModeAny || !v.in.cfg.Tree || v.in.dirs.hasWindowsNames {
		return true
	}
	delivered := v.in.layout.modeOf(spool.Arrival{Executable: mode == spool.ModeExecutable})
	return spool.IsExecutable(st.Mode) == spool.IsExecutable(delivered)
}

// mayBeUnsynced reports whether another program has written a file recently. A published file is already durable.
func (v *verification) mayBeUnsynced(tag string, st disk.Stat) bool {
	isPublished := tag != "" || (!v.created.IsZero() && st.Changed().After(v.created))
	return !isPublished && v.in.cfg.seams.now().Sub(st.Changed()) < writebackTime
}

// openParent returns the directory of a path. It stays open until the next call.
func (v *verification) openParent(at string) (disk.Dir, error) {
	dir := path.Dir(at)
	if dir == "." {
		return v.tree.Dir, nil
	}
	if v.parent != nil && v.parentPath == dir {
		return v.parent, nil
	}
	opened, err := v.tree.OpenDir(dir)
	if err != nil {
		return nil, err
	}
	v.closeParent()
	v.parent = opened
	v.parentPath = dir
	return opened, nil
}

func (v *verification) closeParent() {
	if v.parent != nil {
		_ = v.parent.Close() // it was only read
	}
}

// isUnrelated reports whether a verification ignores the file at a path, because another sender has delivered it.
func (v *verification) isUnrelated(path string) (bool, error) {
	if !v.created.IsZero() { // without tags, any file may be the sender's
		return false, nil
	}
	tag, err := v.in.tags.tagAt(v.tree, path, path)
	return !v.mayCompare(tag), err
}
