package inbox

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Under ConflictUpdate, a file from a copied directory is an update. It overwrites only an unchanged earlier version of
// itself from the same source. The tag of the file at its path is the evidence, and a file without that evidence is kept.
// DESIGN.md has the reasons, under "Updates".

// errOccupied is returned for an update whose path has a file that must be set aside first. The sender gets it only if
// other files keep taking the path.
var errOccupied = fmt.Errorf("other files keep taking its name: %w", spool.ErrInUse)

// fingerprint is the line of a tag that identifies a copied file or a result, and its content. It is zero for a moved file, and in a tag
// of version 0.12.0 or earlier.
type fingerprint struct {
	name    string // a hash of the name that the sender has stated; the file may have been renamed since
	content string // the start of the digest
	source  string // see spool.Arrival.Source
}

func newFingerprint(name string, content spool.Digest, source string) fingerprint {
	sum := sha256.Sum256([]byte(name))
	return fingerprint{name: hex.EncodeToString(sum[:8]), content: shortDigest(content), source: source}
}

func shortDigest(d spool.Digest) string { return hex.EncodeToString(d[:16]) }

func (f fingerprint) isZero() bool { return f == fingerprint{} }

func (f fingerprint) tagLine() string {
	return spool.CopyTag + f.name + " " + f.content + " " + f.source
}

func fingerprintOf(tag string) (f fingerprint) {
	name, rest := tagFields(tag, spool.CopyTag)
	f.name = name
	f.content, f.source, _ = strings.Cut(rest, " ")
	return f
}

// hasSourceOf reports whether two versions come from one copied directory. The outbox follows a directory to a new path,
// and the sender's name and the path outlast the outbox.
func (v version) hasSourceOf(other version) bool {
	if v.id.Spool == other.id.Spool { // a sender without credentials can state any outbox id
		return (v.sender == spool.UnknownSender) == (other.sender == spool.UnknownSender)
	}
	return v.fingerprint.source != "" && v.fingerprint.source == other.fingerprint.source && v.isFromNodeOf(other)
}

// isVersionOf reports whether the published version v belongs to the same file of the same source as an update.
func (v version) isVersionOf(update version) bool {
	return v.hasSourceOf(update) && (v.fingerprint.isZero() || v.fingerprint.name == update.fingerprint.name)
}

// occupant classifies the entry at the path of an update.
type occupant int

const (
	occupantNone      occupant = iota
	occupantObsolete           // an unchanged earlier version, or the update's content without an owner
	occupantNewer              // a later version
	occupantChanged            // an earlier version that has been changed, or a file of unknown origin
	occupantForeign            // another file of a sender, or an entry that is no file
	occupantDirectory          // it is never moved
)

// examine classifies the entry at the path of an update. It may read the whole file, unless that is unchanged since the
// last call.
func (s *staging) examine() (occupant, error) {
	root, at := s.in.dirs.root, s.row.publishedAs
	st, err := root.Stat(at)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return occupantNone, nil
	case err != nil:
		return occupantNone, err
	case st.Mode.IsDir():
		return occupantDirectory, nil
	case !st.Mode.IsRegular():
		return occupantForeign, nil
	}
	tag, err := s.in.tags.tagAt(root, at, at)
	if err != nil {
		return occupantNone, diskError(err)
	}
	update, _ := versionOf(s.tag)
	existing, hasVersion := versionOf(tag)
	var isObsolete bool
	switch {
	case hasVersion && existing.isVersionOf(update):
		if existing.supersedes(update) {
			return occupantNewer, nil
		}
		isObsolete = s.isUnchanged(existing, st.MTime)
	case !existing.fingerprint.isZero(), isFromOtherNode(tag, update):
		return occupantForeign, nil
	}
	if isObsolete || s.comparison.hasContentOf(root, s.row) {
		return occupantObsolete, nil
	}
	return occupantChanged, nil
}

// isUnchanged reports whether the file at the path of an update is still the version in its tag. The size and the time
// would not prove that, because some programs preserve both. They decide only for a tag without a fingerprint.
func (s *staging) isUnchanged(v version, mtime time.Time) bool {
	if v.fingerprint.isZero() {
		return mtime.Sub(v.mtime).Abs() < time.Microsecond // NTFS rounds the time
	}
	digest, isRead := s.comparison.digestAt(s.in.dirs.root, s.row.publishedAs, anySize)
	return isRead && shortDigest(digest) == v.fingerprint.content
}

// isFromOtherNode reports whether a tag names a sender, and that is not the sender of an update.
func isFromOtherNode(tag string, update version) bool {
	sent := version{sender: spool.SenderOf(tag), hops: spool.HopsOf(tag)}
	return sent.sender != "" && !sent.isFromNodeOf(update)
}

// examineAhead reads a large file at the path of an update, so that the publisher need not read it while other items wait.
func (s *staging) examineAhead() {
	if st, err := s.in.dirs.root.Stat(s.row.publishedAs); err == nil && st.Size >= largeFile {
		_, _ = s.examine() // the publisher reports an error
	}
}

// update performs S6 for an update. It has the same results as renameOne.
func (n *renamer) update(s *staging) (unpublished bool, err error) {
	if err := n.in.layout.checkWindowsPath(s.row.publishedAs); err != nil { // an earlier file of the group may differ only in case
		return true, err
	}
	unpublished, err = n.moveUpdate(s, false)
	if !unpublished || !errors.Is(err, fs.ErrExist) {
		return unpublished, err
	}
	found, err := s.examine()
	if s.mustYield(found, err) {
		s.yields = true
		return true, fmt.Errorf("%w: %w", spool.ErrNameTaken, fs.ErrExist)
	}
	switch {
	case errors.Is(err, spool.ErrUnsafe):
		return true, notADirectory(path.Dir(s.row.publishedAs))
	case found == occupantDirectory:
		return true, fmt.Errorf("%q: %w", s.row.publishedAs, spool.ErrDirectoryInTheWay)
	case err != nil:
		return true, n.in.dirs.nameError(err)
	case found == occupantNone:
		return true, errOccupied // the next attempt finds the path free
	case found == occupantObsolete:
		return n.moveUpdate(s, true)
	case found == occupantNewer:
		return true, cmp.Or(n.in.tags.checkVersion(s), errOccupied) // the file may have left meanwhile
	}
	s.mustSetAside = true
	return true, errOccupied
}

// moveUpdate is move for an update.
func (n *renamer) moveUpdate(s *staging, replace bool) (unpublished bool, err error) {
	hasSetAside := s.row.beside != "" && s.row.beside != s.row.publishedAs
	return n.in.replacements.around(s, s.row.key.stageName(), replace || hasSetAside, func() (bool, error) { return n.move(s, replace) })
}

// mustYield reports whether an update takes a numbered name itself, given the result of examine. Only a tree renames the
// file of another source, because elsewhere a consumer may be reading that file, and would then remove the update instead.
func (s *staging) mustYield(found occupant, err error) bool {
	switch {
	case s.in.cfg.Tree:
		return false
	case err != nil:
		return errors.Is(err, spool.ErrUnsafe) || disk.IsOwn(err)
	case found == occupantChanged: // the file system may ignore the case of another file's name
		listed, err := s.in.dirs.root.ListedPath(s.row.publishedAs)
		return err != nil || path.Base(listed) != path.Base(s.row.publishedAs)
	}
	return found == occupantForeign || found == occupantDirectory
}

// yieldedName identifies the versions of one file within a group.
type yieldedName struct {
	outbox spool.SpoolID
	path   string
}

// assignAlternative is assignName for an update that yields. It gets the path of another version of its file, if there is
// one, so that the versions do not accumulate.
func (n *renamer) assignAlternative(s *staging) error {
	r := &s.row
	update, _ := versionOf(s.tag)
	key := yieldedName{update.id.Spool, r.path()}
	known := n.yielded[key]
	if known == "" || known == r.publishedAs { // the latter was tried
		known = n.findVersion(update, r.path())
	}
	if known != "" && known != r.publishedAs {
		r.publishedAs = known
	} else if err := n.assignFreeName(r); err != nil {
		return err
	}
	if n.yielded == nil {
		n.yielded = map[yieldedName]string{}
	}
	n.yielded[key] = r.publishedAs
	r.beside = r.publishedAs
	if r.publishedAs == r.path() { // the other entry has left
		r.beside = ""
	}
	return nil
}

// findVersion returns the alternative of a wanted path that has another version of an update's file, or "".
func (n *renamer) findVersion(update version, wanted string) string {
	for _, other := range n.alternatives(wanted) {
		tag, _ := n.in.tags.tagAt(n.in.dirs.root, other, other) // a file without a tag is kept
		if v, ok := versionOf(tag); ok && v.isVersionOf(update) {
			return other
		}
	}
	return ""
}

// setAside gives numbered names to the files that occupy the paths of some updates. The rows get these names first, so that
// a repeated receipt has them too. The renames are durable on return, because a power cut could otherwise keep only the
// rename of an update, which would then have overwritten the file.
func (n *renamer) setAside(updates []*staging) (again, rejected []*staging, err error) {
	var w ledgerWrite
	var moving []*staging
	isMoving := map[string]bool{} // by path, which several versions may share
	for _, s := range updates {
		if s.mustSetAside && !isMoving[s.row.publishedAs] {
			s.rejection = n.chooseAside(&s.row)
			if s.rejection == nil {
				isMoving[s.row.publishedAs] = true
				moving = append(moving, s)
				w.prepare = append(w.prepare, s.row)
			}
		}
		s.mustSetAside = false
	}
	if err := n.moveAside(moving, w); err != nil {
		return nil, nil, err
	}
	for _, s := range updates {
		if s.rejection != nil {
			rejected = append(rejected, s)
		} else {
			again = append(again, s)
		}
	}
	return again, rejected, nil
}

// chooseAside sets the numbered name of the file at the path of a row.
func (n *renamer) chooseAside(r *row) error {
	name, err := n.numberedName(r.publishedAs)
	if err != nil {
		return n.in.obstacles.explain(r.publishedAs, err)
	}
	if n.in.layout.checkPath(name) != nil {
		return fmt.Errorf("%w: %q, and the path is too long to add a number", spool.ErrNameTaken, r.publishedAs)
	}
	n.chosen[name] = true
	r.beside = name
	return nil
}

// moveAside commits the rows of some updates, and renames the files at their paths. It rejects the updates for which that
// fails.
func (n *renamer) moveAside(updates []*staging, rows ledgerWrite) error {
	if len(updates) == 0 {
		return nil
	}
	if err := n.in.publisher.write(rows); err != nil {
		return err
	}
	if err := n.in.replacements.release(updates); err != nil {
		return err
	}
	root := n.in.dirs.root
	for _, s := range updates {
		switch err := root.Put(root, s.row.publishedAs, s.row.beside, false); {
		case err == nil:
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrExist): // the next attempt examines the path again
			s.row.beside = ""
		default:
			s.rejection = n.in.obstacles.explain(s.row.publishedAs, n.in.dirs.nameError(err))
		}
	}
	return root.Sync()
}
