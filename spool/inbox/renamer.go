package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// maxNameAttempts limits how often an item gets a new name because its name was taken between the
// check and the rename.
const maxNameAttempts = 8

// maxAlternatives is the number of a name's newest alternatives, such as NAME~2, that are searched for a file. A sender can
// choose names that make the highest number arbitrarily large.
const maxAlternatives = 100

// renamer chooses the names of one group, and renames its files into the inbox.
type renamer struct {
	in          *Inbox
	chosen      map[string]bool        // names assigned in this group, whether or not they are published yet
	checkFirst  bool                   // check the inbox before choosing a name
	yielded     map[yieldedName]string // the paths that updates have got in this group instead of their own
	sawConflict bool                   // a check found a name in use
}

func newRenamer(in *Inbox) *renamer { return &renamer{in: in, chosen: map[string]bool{}} }

// hasDuplicateNames reports whether two files of a group have the same name. Such a group must
// check its names first. Otherwise a conflict may be detected only by the rename, and that file is
// numbered after the others. An older version of a file could then get a higher number than a newer
// one.
func hasDuplicateNames(group []*staging) bool {
	seen := make(map[string]struct{}, len(group))
	for _, s := range group {
		seen[s.row.path()] = struct{}{}
	}
	return len(seen) < len(group)
}

// choose sets the name under which an item is published. Most names are free, so it normally does not
// look at the inbox, and the rename detects a conflict. It does look if n.checkFirst is set.
//
// On Windows, a file that another program has open cannot be replaced. That delays only its own new version: the content
// is kept as a part, and the sender gets ErrInUse (in-use). Its retries then resume at the end of the file.
//
// Errors: ErrName, ErrNameTaken, ErrUnwritable, ErrInUse, ErrIO.
func (n *renamer) choose(s *staging) error {
	err := n.assignName(s)
	return n.in.obstacles.explain(s.row.path(), err)
}

// assignName is choose without the search for an obstacle.
func (n *renamer) assignName(s *staging) error {
	r := &s.row
	if r.isSuperseded {
		return nil
	}
	if n.in.cfg.Numbered {
		return n.in.numbers.assign(r)
	}
	if s.yields {
		return n.assignAlternative(s)
	}
	wanted := r.path()
	if n.in.cfg.OnConflict == ConflictReplace || s.isUpdate || spool.IsDirectory(wanted) {
		n.chosen[wanted] = true
		r.publishedAs = wanted              // a directory of that name makes the rename fail
		if n.in.dirs.root.IsInUse(wanted) { // the rename would wait for a scanner, and so delay the whole group
			return fmt.Errorf("replace %q: %w", wanted, spool.ErrInUse)
		}
		return nil
	}
	return n.assignFreeName(r)
}

// assignFreeName is assignName for an item that replaces nothing.
func (n *renamer) assignFreeName(r *row) error {
	wanted := r.path()
	n.in.reserved.releaseFor(wanted, r.digest)
	isReserved := n.in.reserved.has(wanted)
	if isReserved && n.in.cfg.OnConflict == ConflictReject { // the sender waits for the name
		return fmt.Errorf("%q is the name of a recalled file: %w", wanted, spool.ErrInUse)
	}
	if !n.checkFirst && !isReserved {
		r.publishedAs = wanted
		n.chosen[wanted] = true
		return nil
	}
	name, err := n.usablePath(wanted)
	if err != nil {
		return err
	}
	taken, err := n.isTaken(name)
	n.sawConflict = n.sawConflict || taken
	if taken && n.in.cfg.OnConflict == ConflictReject {
		return fmt.Errorf("%w: %q", spool.ErrNameTaken, wanted)
	}
	if taken {
		name, err = n.numberedName(name)
	}
	if err != nil {
		return err
	}
	if name != wanted && n.in.layout.checkPath(name) != nil {
		return fmt.Errorf("%w: %q, and the path is too long to add a number", spool.ErrNameTaken, wanted)
	}
	r.publishedAs = name
	n.chosen[name] = true
	return nil
}

// usablePath chooses another directory if a component of path exists but is not a directory. If sub
// is a file, sub/a.json becomes sub~2/a.json, and a later sub/b.json goes to sub~2 too.
func (n *renamer) usablePath(path string) (string, error) {
	slash := strings.LastIndexByte(path, '/')
	if slash < 0 {
		return path, nil
	}
	dir, err := n.usableDir(path[:slash])
	return dir + path[slash:], err
}

func (n *renamer) usableDir(dir string) (string, error) {
	if may, err := n.mayBeDir(dir); may || err != nil {
		return dir, err
	}
	if slash := strings.LastIndexByte(dir, '/'); slash >= 0 {
		up, err := n.usableDir(dir[:slash])
		if err != nil {
			return "", err
		}
		if up != dir[:slash] {
			return n.usableDir(up + dir[slash:])
		}
	}
	for i := 2; i <= maxDirNumber && n.in.cfg.OnConflict != ConflictReject; i++ {
		other := spool.SuffixedName(dir, strconv.Itoa(i))
		if may, err := n.mayBeDir(other); may || err != nil {
			return other, err
		}
	}
	return "", notADirectory(dir)
}

// maxDirNumber is the highest number that is tried for a directory.
const maxDirNumber = 100

// mayBeDir reports whether path is a directory or does not exist.
func (n *renamer) mayBeDir(path string) (bool, error) {
	st, err := n.in.dirs.root.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return true, nil
	case errors.Is(err, spool.ErrUnsafe):
		return false, nil
	case err != nil:
		return false, n.in.dirs.nameError(err)
	}
	return st.Mode.IsDir(), nil
}

func notADirectory(dir string) error {
	return fmt.Errorf("%q: %w", dir, spool.ErrFileInTheWay)
}

// numberedName returns a free alternative for a name in use.
func (n *renamer) numberedName(name string) (string, error) {
	number, err := n.freeNumber(name)
	return spool.SuffixedName(name, strconv.Itoa(number)), err
}

// alternatives returns the paths that files may have got instead of a wanted path, the newest first. After an error it
// returns none, and a delivery reports that error.
func (n *renamer) alternatives(wanted string) (paths []string) {
	first, err := n.usablePath(wanted)
	if err != nil {
		return nil
	}
	free, err := n.freeNumber(first)
	if err != nil {
		return nil
	}
	for number := free - 1; number >= max(2, free-maxAlternatives); number-- {
		paths = append(paths, spool.SuffixedName(first, strconv.Itoa(number)))
	}
	if first != wanted {
		paths = append(paths, first)
	}
	return paths
}

// freeNumber returns the first number after the numbers that the alternatives of a name use, starting at 2. Thousands
// may be in use, so it uses an exponential search.
func (n *renamer) freeNumber(name string) (int, error) {
	var err error
	taken := func(i int) bool {
		taken, e := n.isTaken(spool.SuffixedName(name, strconv.Itoa(i)))
		err = errors.Join(err, e)
		return taken
	}
	low, high := 1, 2
	for step := 1; taken(high); step *= 2 {
		low = high
		high += step
	}
	for high-low > 1 {
		if mid := low + (high-low)/2; taken(mid) {
			low = mid
		} else {
			high = mid
		}
	}
	return high, err
}

// isTaken reports whether a name was chosen, is reserved or is in the inbox.
func (n *renamer) isTaken(name string) (bool, error) {
	if n.chosen[name] || n.in.reserved.has(name) {
		return true, nil
	}
	_, err := n.in.dirs.root.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil && !errors.Is(err, disk.ErrOwnFile) {
		return false, n.in.dirs.nameError(err)
	}
	return true, nil
}

// rename performs S6: it moves each prepared item from stage/ to its name in the inbox. If names
// are taken, it commits new names for all affected items before it retries, so that the name in a
// receipt is always the name in the ledger.
//
// It returns the items that are now in the inbox (done) and the items that are definitely not
// (failed). The latter have their rejection field set. An error means that the state of some item
// is unknown. The function between is called between any two renames, as a crash point for tests.
func (n *renamer) rename(group []*staging, between func()) (done, failed []*staging, err error) {
	for try := 0; len(group) > 0; try++ {
		var taken, occupied, superseded []*staging
		for i, s := range group {
			if try+i > 0 {
				between()
			}
			if !s.mayBeRenamed() {
				s.rejection = spool.ErrBehind
				failed = append(failed, s)
				continue
			}
			unpublished, err := n.renameOne(s)
			if errors.Is(err, errSuperseded) {
				superseded = append(superseded, s)
				err = nil
			}
			switch {
			case err == nil:
				s.step = stepRenamed
				done = append(done, s)
			case !unpublished:
				return done, failed, err
			case errors.Is(err, fs.ErrExist) && try < maxNameAttempts:
				taken = append(taken, s)
			case errors.Is(err, errOccupied) && try < maxNameAttempts:
				occupied = append(occupied, s)
			default:
				s.rejection = n.in.obstacles.explain(s.row.publishedAs, err)
				failed = append(failed, s)
			}
		}
		if err := n.supersede(superseded); err != nil {
			return done, failed, err
		}
		var rejected []*staging
		if group, rejected, err = n.renumber(taken); err != nil {
			return done, failed, err
		}
		failed = append(failed, rejected...)
		occupied, rejected, err = n.setAside(occupied)
		if err != nil {
			return done, failed, err
		}
		group = append(group, occupied...)
		failed = append(failed, rejected...)
	}
	if slices.ContainsFunc(done, func(s *staging) bool { return s.isUpdate }) {
		if err := n.in.replacements.sync(); err != nil {
			return done, failed, err
		}
	}
	return done, failed, n.finishDirectories(done)
}

// renumber chooses other names for items whose names are taken, and commits them.
func (n *renamer) renumber(taken []*staging) (again, rejected []*staging, err error) {
	n.checkFirst = true
	var w ledgerWrite
	for _, s := range taken {
		s.rejection = n.choose(s)
		if s.rejection != nil {
			rejected = append(rejected, s)
			continue
		}
		again = append(again, s)
		w.prepare = append(w.prepare, s.row)
	}
	if len(again) == 0 {
		return nil, rejected, nil
	}
	w.tags, err = n.in.tags.changesFor(again) // the ledger stores a tag under its path
	if err != nil {
		return nil, nil, err
	}
	return again, rejected, n.in.publisher.write(w)
}

// renameOne moves one item into the inbox. After an error, unpublished reports that the item is
// definitely not in the inbox: the stage file still exists, or another process removed it.
func (n *renamer) renameOne(s *staging) (unpublished bool, err error) {
	r := s.row
	if r.isSuperseded { // a repeated result, or recovery has found the row between the two steps of its S6
		return true, errSuperseded
	}
	if spool.IsDirectory(r.name) {
		return true, n.createDirectory(r.publishedAs)
	}
	if s.isUpdate {
		return n.update(s)
	}
	replace := n.in.cfg.OnConflict == ConflictReplace
	if replace {
		if err := n.in.layout.checkWindowsPath(r.publishedAs); err != nil { // an earlier file of the group may differ only in case
			return true, err
		}
		if err := n.in.tags.checkVersion(s); err != nil {
			return true, err
		}
	}
	return n.move(s, replace)
}

// move is the rename of S6. It has the same results as renameOne.
func (n *renamer) move(s *staging, replace bool) (unpublished bool, err error) {
	r := &s.row
	from := r.key.stageName()
	stage, root := n.in.dirs.stage, n.in.dirs.root
	if err = root.Put(stage, from, r.publishedAs, replace); err == nil {
		return false, nil
	}
	_, statErr := stage.Stat(from)
	stillStaged := statErr == nil
	goneBeforeRename := errors.Is(statErr, fs.ErrNotExist) && errors.Is(err, fs.ErrNotExist)
	if !stillStaged && !goneBeforeRename {
		return false, fmt.Errorf("rename %s: %w", r.key, errors.Join(err, statErr))
	}
	if !replace && errors.Is(err, fs.ErrExist) {
		return true, fmt.Errorf("%w: %w", spool.ErrNameTaken, err)
	}
	if errors.Is(err, spool.ErrUnsafe) {
		err = notADirectory(path.Dir(r.publishedAs))
		if !replace {
			err = fmt.Errorf("%w: %w", err, fs.ErrExist) // another name is chosen
		}
		return true, err
	}
	if st, statErr := root.Stat(r.publishedAs); replace && statErr == nil && st.Mode.IsDir() {
		return true, fmt.Errorf("%q: %w", r.publishedAs, spool.ErrDirectoryInTheWay)
	}
	return true, n.in.dirs.nameError(err)
}

// createDirectory begins S6 for a directory. An existing directory stays as it is.
//
// An empty directory is an item without content, so it shares the ledger, the receipts and the recovery of files. It is
// created in place, because the rename of a staged directory would replace an existing directory or fail. The inbox
// never removes a directory, because the consumer may be about to use it.
func (n *renamer) createDirectory(name string) error {
	if err := n.in.layout.checkWindowsPath(name); err != nil {
		return err
	}
	path := strings.TrimSuffix(name, "/")
	dir, err := n.in.dirs.root.EnsureDir(path)
	if errors.Is(err, spool.ErrUnsafe) {
		return notADirectory(path)
	}
	if err != nil {
		return n.in.dirs.nameError(err)
	}
	_ = dir.Close() // finishDirectories syncs it
	n.in.dirs.root.MarkUnsynced(name)
	return nil
}

// finishDirectories completes S6 for the directories among the items. Recovery treats an item without a stage file as
// published, so the directories are durable before their stage files are removed.
func (n *renamer) finishDirectories(done []*staging) error {
	isDirectory := func(s *staging) bool { return spool.IsDirectory(s.row.name) }
	if !slices.ContainsFunc(done, isDirectory) {
		return nil
	}
	if err := n.in.dirs.root.Sync(); err != nil {
		return err
	}
	for _, s := range done {
		if !isDirectory(s) {
			continue
		}
		if err := n.in.dirs.stage.Remove(s.row.key.stageName()); err != nil {
			return err
		}
	}
	return n.in.dirs.stage.Sync()
}
