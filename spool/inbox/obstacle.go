package inbox

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// An obstacle is a file or directory below the inbox's top that keeps some files from being published. Their rejection
// is final. A sender would retry a disk error, and the files would fill its queue and delay all others.

// cause is what an error means for the path that a sender has chosen.
type cause uint8

const (
	causeDisk       cause = iota // the disk or the node has failed, whatever the path is
	causeName                    // the file system cannot store the name
	causeFileSystem              // the path leads to another file system
	causePermission              // the node's user may not write to a directory
	causeProtected               // an attribute, a sticky bit or a mount protects the entry
	causeLinks                   // the directory cannot have more subdirectories
	causeDamage                  // the directory is damaged or locked
	causeAbsent                  // the path leads to no file that the node may open
	causeInUse                   // another program keeps the file open, and does not share it
	causeIO                      // a block cannot be read or written
)

// blocksPath reports whether an error in publishing a file concerns only its path, and lasts. A failed write is a failure
// of the disk, whereas a failed read shows one damaged entry.
func (c cause) blocksPath() bool {
	return !slices.Contains([]cause{causeDisk, causeAbsent, causeInUse, causeIO}, c)
}

// hidesFile reports whether the file at a path may be intact although the node cannot read it.
func (c cause) hidesFile() bool {
	return c == causePermission || c == causeProtected || c == causeInUse
}

// causes classifies the errors of looking up a path, reading its file, creating its directories and renaming a file to it.
// The first matching row applies, and any other error is a causeDisk. For a delivery, an entry of the wrong type is a name
// conflict; see renameOne.
var causes = []struct {
	matches func(error) bool
	cause   cause
}{
	{disk.IsRejectedName, causeName},
	{disk.IsCrossDevice, causeFileSystem},
	// The inbox is on a local file system, so the errors of a lost server come from a mount inside it.
	{isOneOf(syscall.EXDEV, syscall.ESTALE, syscall.ENOTCONN, syscall.EHOSTDOWN), causeFileSystem},
	{isOneOf(syscall.EPERM, syscall.EBUSY, syscall.ETXTBSY), causeProtected},
	{isOneOf(fs.ErrPermission), causePermission},
	{isOneOf(syscall.EMLINK), causeLinks},
	{isOneOf(damageErrors...), causeDamage},
	{isOneOf(fs.ErrNotExist, spool.ErrUnsafe, spool.ErrNotRegular), causeAbsent},
	{disk.IsOwn, causeAbsent},
	{isOneOf(spool.ErrInUse), causeInUse},
	{isOneOf(syscall.EIO), causeIO},
}

func isOneOf(targets ...error) func(error) bool {
	return func(err error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
}

func causeOf(err error) cause {
	for _, row := range causes {
		if row.matches(err) {
			return row.cause
		}
	}
	return causeDisk
}

// nameError is diskError for an operation on a name that a sender has chosen. It returns spool.ErrName if the file system
// rejects the name, or if the name leads to the node's own files. Only the operation shows whether the file system can
// store a name.
func (d *dirs) nameError(err error) error {
	switch {
	case disk.IsOwn(err):
		return fmt.Errorf("%w: in this inbox, the name leads to the node's own configuration, secrets or state; rename the file", spool.ErrName)
	case causeOf(err) != causeName:
		return diskError(err)
	case d.fileSystem.Kind == disk.FAT:
		return fmt.Errorf("%w: the inbox is on %s, and its mount cannot store this name; rename the file, or mount the disk with the option utf8", spool.ErrName, d.fileSystem.Name)
	}
	errno, _ := errors.AsType[syscall.Errno](err)
	return fmt.Errorf("%w: the file system of the inbox cannot store this name (%s); rename the file", spool.ErrName, errno.Error())
}

// obstacle is an entry of the inbox, and the error that it causes.
type obstacle struct {
	path   string // below the inbox
	isFile bool
	errno  syscall.Errno
	// isVisible reports that inspect finds the obstacle, so that no attempt is needed to see whether it still exists.
	isVisible bool
}

// describe returns the cause and the remedy. place and user are the entry and the node's user, as the reader knows them.
func (o obstacle) describe(place, user string) (reason, remedy string) {
	reason = fmt.Sprintf("cannot write to the directory %s (%v)", place, o.errno)
	if o.isFile {
		reason = fmt.Sprintf("cannot replace the file %s (%v)", place, o.errno)
	}
	switch causeOf(o.errno) {
	case causeFileSystem:
		return fmt.Sprintf("the directory %s is on another file system, such as a mount, a ZFS dataset or a btrfs subvolume (%v)", place, o.errno), spool.RemedyChildFileSystem
	case causeProtected:
		return reason, "remove what protects it or its directory: the attribute immutable or append-only, a sticky bit, or a mount"
	case causeLinks:
		return reason, "move some subdirectories out of it, because the file system allows no more"
	case causeDamage:
		return reason, "check the file system, or unlock the directory if it is encrypted"
	}
	return reason, "give " + user + " write access to it and to everything in it"
}

// forSender returns the rejection of a file. It reveals neither the inbox's path nor its user.
func (o obstacle) forSender(bySender bool) *spool.UnwritableError {
	reason, remedy := o.describe(fmt.Sprintf("%q", o.path), "the user of the inbox's node")
	e := &spool.UnwritableError{Obstacle: o.path, Detail: "in the inbox, " + reason + "; " + remedy}
	if !bySender {
		return e
	}
	e.Obstacle = spool.WholeInbox
	if _, below, isBelow := strings.Cut(o.path, "/"); isBelow {
		e.Obstacle = below
	}
	return e
}

// forOperator returns the obstacle as the inbox's own node reports it.
func (o obstacle) forOperator(top string) Obstacle {
	path := filepath.Join(top, filepath.FromSlash(o.path))
	reason, remedy := o.describe(path, "user "+userdb.OwnName())
	return Obstacle{Path: path, Reason: reason, Remedy: remedy}
}

// findObstacle returns the entry that has caused an error at a path. ok is false if the error concerns the whole inbox.
func (d *dirs) findObstacle(path string, errno syscall.Errno) (_ obstacle, ok bool) {
	if !d.isWritable() {
		return obstacle{}, false
	}
	seen, deepest := d.inspect(path)
	failure := causeOf(errno)
	switch {
	case seen.isVisible && causeOf(seen.errno) == causeFileSystem: // no other repair would help
		return seen, true
	case !failure.blocksPath():
		return obstacle{}, false
	case seen.isVisible:
		return seen, true
	}
	mayBeFile := failure == causeProtected || failure == causePermission
	if st, err := d.root.Stat(path); mayBeFile && err == nil && !st.Mode.IsDir() {
		return obstacle{path: path, isFile: true, errno: errno}, true
	}
	return obstacle{path: deepest, errno: errno}, deepest != ""
}

// isWritable reports whether the inbox as a whole accepts files, as far as that shows without writing.
func (d *dirs) isWritable() bool {
	return disk.MayWrite(d.root) == nil && disk.MayWrite(d.stage) == nil
}

// inspect examines the existing directories of a path without changing them. It returns the last of them, and the
// obstacle that it can see, if any. Only the last directory must be writable. If its parents are closed too, as after
// chown -R, the obstacle is the first of them.
func (d *dirs) inspect(path string) (seen obstacle, deepest string) {
	for end, c := range path {
		if c != '/' {
			continue
		}
		err := d.checkSubdirectory(path[:end])
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, spool.ErrUnsafe) {
			break
		}
		deepest = path[:end]
		errno, _ := errors.AsType[syscall.Errno](err)
		found := obstacle{path: deepest, errno: errno, isVisible: true}
		switch failure := causeOf(errno); {
		case failure == causeFileSystem:
			return found, deepest
		case !failure.blocksPath(), failure == causeName:
			seen = obstacle{}
		case !seen.isVisible:
			seen = found
		}
	}
	return seen, deepest
}

// checkSubdirectory returns the error that a rename into a directory would get, as far as that shows without writing.
func (d *dirs) checkSubdirectory(path string) error {
	top, err := d.root.Self()
	if err != nil {
		return err
	}
	st, err := d.root.Stat(path)
	if err != nil {
		return err
	}
	if st.Mode.IsDir() && st.Dev != top.Dev {
		return syscall.EXDEV
	}
	dir, err := d.root.OpenDir(path)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }() // nothing was written
	// A bind mount has the same device. See checkSameFileSystem for the rename.
	none := ".relay-" + randomHex(8)
	if err := d.stage.Rename(none, dir, none); disk.IsCrossDevice(err) {
		return err
	}
	return disk.MayWrite(dir)
}

const (
	// maxObstacles limits the obstacles that an inbox remembers. The files for further obstacles are rejected too.
	maxObstacles = 64
	// obstacleAge is how long an obstacle is reported after its last rejection. Senders may retry such files
	// rarely or never, and the inbox does not learn that a sender has excluded them.
	obstacleAge = 24 * time.Hour
)

// Obstacle is a file or directory in the inbox because of which files were rejected with spool.ErrUnwritable.
type Obstacle struct {
	Path           string // absolute
	Reason, Remedy string
}

// obstacleSet finds and remembers the obstacles of an inbox. Safe for concurrent use.
type obstacleSet struct {
	cfg  *Config
	dirs *dirs

	mu    sync.Mutex               // never held while the disk is used
	known map[string]knownObstacle // by obstacle.path
}

type knownObstacle struct {
	obstacle
	rejected string // the path of the last rejected file
	at       time.Time
}

// explain turns a disk error at a path into a *spool.UnwritableError if an obstacle has caused it. It returns any other
// error unchanged.
func (s *obstacleSet) explain(path string, err error) error {
	if !isDiskFailure(err) {
		return err
	}
	errno, _ := errors.AsType[syscall.Errno](err)
	found, ok := s.dirs.findObstacle(path, errno)
	if !ok {
		return err
	}
	return s.reject(path, found)
}

// check rejects a file before its content is transferred, if a known obstacle is still in its way.
func (s *obstacleSet) check(path string) error {
	if spool.IsDirectory(path) || !s.isBelowKnown(path) { // an existing directory needs no write access
		return nil
	}
	if seen, _ := s.dirs.inspect(path); seen.isVisible && s.dirs.isWritable() {
		return s.reject(path, seen)
	}
	return nil
}

func (s *obstacleSet) isBelowKnown(path string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for dir := range s.known {
		if strings.HasPrefix(path, dir+"/") {
			return true
		}
	}
	return false
}

func (s *obstacleSet) reject(path string, o obstacle) error {
	s.remember(knownObstacle{obstacle: o, rejected: path, at: s.cfg.seams.now()})
	return o.forSender(s.cfg.BySender)
}

func (s *obstacleSet) remember(k knownObstacle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.known == nil {
		s.known = map[string]knownObstacle{}
	}
	if _, isKnown := s.known[k.path]; isKnown || len(s.known) < maxObstacles {
		s.known[k.path] = k
	}
}

// recordPublished forgets the obstacles whose repair only a published file can show.
func (s *obstacleSet) recordPublished(published string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, entry := range [...]string{published, path.Dir(published)} {
		if !s.known[entry].isVisible {
			delete(s.known, entry)
		}
	}
}

// recheck forgets the obstacles that are repaired or outdated. A partial repair may reveal another obstacle.
func (s *obstacleSet) recheck() {
	for _, k := range s.sorted() {
		if s.cfg.seams.now().Sub(k.at) > obstacleAge {
			s.forget(k.path)
			continue
		}
		if !k.isVisible {
			continue
		}
		seen, _ := s.dirs.inspect(k.rejected)
		if seen.path != k.path {
			s.forget(k.path)
		}
		if seen.isVisible {
			k.obstacle = seen
			s.remember(k)
		}
	}
}

func (s *obstacleSet) forget(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.known, path)
}

func (s *obstacleSet) sorted() []knownObstacle {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.known), func(a, b knownObstacle) int { return cmp.Compare(a.path, b.path) })
}

// Obstacles returns the entries because of which files were rejected, sorted by path. An entry is listed until the inbox
// notices its repair, and at most for a day after the last rejection. Obstacles does not block.
func (in *Inbox) Obstacles() (all []Obstacle) {
	for _, k := range in.obstacles.sorted() {
		all = append(all, k.forOperator(in.cfg.Dir))
	}
	return all
}
