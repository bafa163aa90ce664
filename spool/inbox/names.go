package inbox

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// nameTries bounds how often an item gets another name because the one it
// had was taken between the look and the rename.
const nameTries = 8

// names chooses the names of one group.
type names struct {
	in     *Inbox
	chosen map[string]bool // by the group: in the inbox, or not yet
	look   bool            // at the inbox before a name is chosen: some are taken
	taken  bool            // one was
}

func newNames(in *Inbox) *names { return &names{in: in, chosen: map[string]bool{}} }

// shareName reports whether two files have one name. They are looked at first: one that the rename
// finds to be taken gets its number after the others, and an old state would come behind a newer one.
func shareName(group []*staging) bool {
	seen := make(map[string]struct{}, len(group))
	for _, s := range group {
		seen[s.row.name] = struct{}{}
	}
	return len(seen) < len(group)
}

// choose sets the name that a row is published under. Most names are free, and the rename
// finds those that are not, so the first look is left to it. Errors: ErrNameTaken, ErrIO.
func (n *names) choose(r *row) error {
	if n.in.cfg.OnConflict == ConflictReplace {
		r.publishedAs = r.name // a directory of that name makes the rename fail
		return nil
	}
	if !n.look && !strings.Contains(r.name, "/") {
		r.publishedAs = r.name
		n.chosen[r.name] = true
		return nil
	}
	name, err := n.detour(r.name)
	if err != nil {
		return err
	}
	taken, err := n.isTaken(name)
	n.taken = n.taken || taken
	if taken && n.in.cfg.OnConflict == ConflictReject {
		return fmt.Errorf("%w: %q", spool.ErrNameTaken, r.name)
	}
	if taken {
		name, err = n.number(name)
	}
	if err != nil {
		return err
	}
	if name != r.name && spool.CheckPath(name) != nil {
		return fmt.Errorf("%w: %q, and the path is too long to add a number", spool.ErrNameTaken, r.name)
	}
	r.publishedAs = name
	n.chosen[name] = true
	return nil
}

// detour gives a file another directory when something else has the name of one on the way: where sub is a
// file, sub/a.json becomes sub~2/a.json, and so does b.json after it.
func (n *names) detour(path string) (string, error) {
	slash := strings.LastIndexByte(path, '/')
	if slash < 0 {
		return path, nil
	}
	dir, err := n.directory(path[:slash])
	return dir + path[slash:], err
}

func (n *names) directory(dir string) (string, error) {
	if may, err := n.mayBeDir(dir); may || err != nil {
		return dir, err
	}
	if slash := strings.LastIndexByte(dir, '/'); slash >= 0 {
		up, err := n.directory(dir[:slash])
		if err != nil {
			return "", err
		}
		if up != dir[:slash] {
			return n.directory(up + dir[slash:])
		}
	}
	for i := 2; i <= detours && n.in.cfg.OnConflict != ConflictReject; i++ {
		other := spool.SuffixedName(dir, strconv.Itoa(i))
		if may, err := n.mayBeDir(other); may || err != nil {
			return other, err
		}
	}
	return "", notADirectory(dir)
}

// detours bounds the numbers that are tried.
const detours = 100

// mayBeDir reports whether a directory is there, or nothing yet.
func (n *names) mayBeDir(path string) (bool, error) {
	st, err := n.in.dirs.root.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return true, nil
	case errors.Is(err, spool.ErrUnsafe):
		return false, nil
	case err != nil:
		return false, diskError(err)
	}
	return st.Mode.IsDir(), nil
}

func notADirectory(dir string) error {
	return fmt.Errorf("%w: there is something else where %q should be a directory", spool.ErrNameTaken, dir)
}

// number finds a free name for one that is taken: the first number behind those in
// use, from 2 on. Thousands may lie there, so it is searched for by doubling and halving.
func (n *names) number(name string) (string, error) {
	var err error
	taken := func(i int) bool {
		taken, e := n.isTaken(spool.SuffixedName(name, strconv.Itoa(i)))
		err = errors.Join(err, e)
		return taken
	}
	low, high := 1, 2
	for step := 1; taken(high); step *= 2 {
		low, high = high, high+step
	}
	for high-low > 1 {
		if mid := low + (high-low)/2; taken(mid) {
			low = mid
		} else {
			high = mid
		}
	}
	return spool.SuffixedName(name, strconv.Itoa(high)), err
}

// isTaken reports whether a name was chosen or is in the inbox.
func (n *names) isTaken(name string) (bool, error) {
	if n.chosen[name] {
		return true, nil
	}
	_, err := n.in.dirs.root.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, diskError(err)
	}
	return true, nil
}

// rename is S6: each prepared item moves from stage/ to its name in the inbox.
// When somebody else has the name, another one is committed before the next try, for all
// such items together, so that the ledger always has the name of the receipt.
//
// done are in the inbox. failed are in stage/ for sure and have a refusal. An
// error means that neither is known of some item. between is called between
// two renames.
func (in *Inbox) rename(names *names, group []*staging, between func()) (done, failed []*staging, err error) {
	for try := 0; len(group) > 0; try++ {
		var taken []*staging
		for i, s := range group {
			if try+i > 0 {
				between()
			}
			stays, err := in.renameOne(s.key.stageName(), s.row)
			switch {
			case err == nil:
				done = append(done, s)
			case !stays:
				return done, failed, err
			case errors.Is(err, fs.ErrExist) && try < nameTries:
				taken = append(taken, s)
			default:
				s.refusal = err
				failed = append(failed, s)
			}
		}
		var refused []*staging
		if group, refused, err = in.renumber(names, taken); err != nil {
			return done, failed, err
		}
		failed = append(failed, refused...)
	}
	return done, failed, nil
}

// renumber chooses other names for items whose names are taken, and commits them.
func (in *Inbox) renumber(names *names, taken []*staging) (again, refused []*staging, err error) {
	names.look = true
	var w ledgerWrite
	for _, s := range taken {
		if s.refusal = names.choose(&s.row); s.refusal != nil {
			refused = append(refused, s)
			continue
		}
		again = append(again, s)
		w.prepare = append(w.prepare, s.row)
	}
	if len(again) > 0 {
		err = in.write(w)
	}
	return again, refused, err
}

// renameOne moves one item. When that fails, stays reports that the stage file
// was seen to be still there, or that somebody else removed it; in both cases
// the item is not in the inbox.
func (in *Inbox) renameOne(from string, r row) (stays bool, err error) {
	stage, root := in.dirs.stage, in.dirs.root
	replace := in.cfg.OnConflict == ConflictReplace
	if replace && in.newerThere(from, r) {
		return true, spool.ErrNewer
	}
	if err = root.Put(stage, from, r.publishedAs, replace); err == nil {
		return false, nil
	}
	_, statErr := stage.Stat(from)
	gone := errors.Is(statErr, fs.ErrNotExist)
	if stays = statErr == nil || gone && errors.Is(err, fs.ErrNotExist); !stays {
		return false, fmt.Errorf("rename %s: %w", r.key, errors.Join(err, statErr))
	}
	if !replace && errors.Is(err, fs.ErrExist) {
		return true, fmt.Errorf("%w: %w", spool.ErrNameTaken, err)
	}
	if errors.Is(err, spool.ErrUnsafe) {
		if err = notADirectory(path.Dir(r.publishedAs)); !replace {
			err = fmt.Errorf("%w: %w", err, fs.ErrExist) // another name is chosen
		}
		return true, err
	}
	if st, statErr := root.Stat(r.publishedAs); replace && statErr == nil && st.Mode.IsDir() {
		return true, fmt.Errorf("%w: %q is a directory", spool.ErrNameTaken, r.publishedAs)
	}
	return true, diskError(err)
}

// origin is what the tag of a file says under ConflictReplace: which item it is, and its
// own time, which a consumer that writes to the file does not change.
type origin struct {
	id    spool.ID
	mtime time.Time
}

// tagOf returns the tag of a file. The first line lists the hops. The origin follows if the file
// has one, and then spool.DuplicateTag if the file is a possible duplicate.
func (in *Inbox) tagOf(k itemKey, a spool.Arrival) string {
	tag := a.Hops
	if in.cfg.OnConflict == ConflictReplace && k.kind == keyItem && !a.MTime.IsZero() {
		tag += "\n" + k.id().String() + " " + strconv.FormatInt(a.MTime.UnixNano(), 10)
	}
	if a.PossibleDuplicate {
		tag += spool.DuplicateTag
	}
	return tag
}

func originOf(tag string) (o origin, ok bool) {
	_, line, _ := strings.Cut(strings.TrimSuffix(tag, spool.DuplicateTag), "\n")
	id, nanos, _ := strings.Cut(line, " ")
	n, err := strconv.ParseInt(nanos, 10, 64)
	if err != nil {
		return origin{}, false
	}
	o.mtime = time.Unix(0, n)
	o.id, err = spool.ParseID(id)
	return o, err == nil
}

// newerThan reports whether a file is a later state of another from the same outbox. Of
// two with the same time the one that was claimed later is.
func (o origin) newerThan(p origin) bool {
	if o.id.Spool != p.id.Spool {
		return false
	}
	if !o.mtime.Equal(p.mtime) {
		return o.mtime.After(p.mtime)
	}
	return o.id.Epoch == p.id.Epoch && o.id.Seq > p.id.Seq
}

// newerThere reports whether the file that a staged one would replace is a later state of
// it. It is asked right before the rename, since that file may itself be on its way when
// the group is prepared. A file that can't be read is replaced.
func (in *Inbox) newerThere(from string, r row) bool {
	there, ok := originAt(in.dirs.root, r.publishedAs)
	if !ok {
		return false
	}
	staged, ok := originAt(in.dirs.stage, from)
	return ok && there.newerThan(staged)
}

// originAt reads the origin of a file, if there is one and it has one.
func originAt(d disk.Dir, name string) (origin, bool) {
	f, err := d.Open(name)
	if err != nil {
		return origin{}, false
	}
	defer func() { _ = f.Close() }() // nothing was written
	return originOf(f.Tag())
}
