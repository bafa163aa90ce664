package outbox

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// archive is the directory that delivered files are moved to. It is safe for concurrent use.
//
// A file in the archive is never overwritten. A file is durable in the archive before it is durably
// removed from the outbox. Each batch of files goes to the directory that is at the path at that time.
type archive struct {
	path           string
	openDir        func(path string) (disk.Dir, error)
	wasLink        bool     // the path was a symbolic link when it was opened
	subdirectories bool     // listings and sweeps include subdirectories
	shared         disk.Dir // the directory of the outbox from which probe moves a file
	order          orderLog

	// mu is read-locked while files are put into the archive; see acquire.
	mu        sync.RWMutex
	dir       *disk.Tree // guarded by mu
	needsCopy bool       // guarded by mu: files are copied; see archiveNeedsCopy
}

func openArchive(cfg Config) (*archive, error) {
	a := &archive{path: cfg.Archive, openDir: cfg.OpenDir, wasLink: disk.IsLink(cfg.Archive), subdirectories: cfg.Subdirectories}
	d, err := a.openDir(a.path)
	if err != nil {
		return nil, fmt.Errorf("archive: %w", err)
	}
	a.dir = disk.NewTree(d)
	return a, nil
}

// probe finds out how files get from shared into the archive. Open calls it before any other method.
func (a *archive) probe(shared disk.Dir) (err error) {
	a.shared = shared
	a.needsCopy, err = archiveNeedsCopy(shared, a.dir, disk.ProbeName)
	return err
}

// archiveNeedsCopy reports whether files must be copied to an archive. That is the case on another file
// system. It is also the case without RenameNew, because the node may not link files of other users.
// The test moves a file with the given name.
func archiveNeedsCopy(shared, archive disk.Dir, name string) (bool, error) {
	err := disk.ProbeMove(shared, archive, name)
	crossDevice := disk.IsCrossDevice(err)
	if err != nil && !crossDevice && !disk.IsFull(err) {
		return false, fmt.Errorf("archive: %w", err)
	}
	// The next Open removes a probe file that a crash left. Outboxes that share an archive use
	// different names.
	probe := fmt.Sprintf("%s-%08x", disk.ProbeName, crc32.Checksum([]byte(shared.Path()), castagnoli))
	renames, err := probeRenameNew(archive, probe)
	switch {
	case errors.Is(err, spool.ErrUnsafe):
		return false, err
	case err != nil: // a full or unwritable archive is reported when a file is archived
		return crossDevice, nil
	}
	return crossDevice || !renames, nil
}

// acquire read-locks mu and makes sure that dir is the directory now at the path. The directory may
// have been recreated or mounted since it was opened. After a nil error, the caller must call
// release.
func (a *archive) acquire() error {
	for {
		a.mu.RLock()
		err := disk.CheckAtPath(a.openDir, a.dir, a.wasLink)
		if err == nil {
			return nil
		}
		a.mu.RUnlock()
		if errors.Is(err, disk.ErrReplaced) {
			err = a.replace()
		}
		if err != nil {
			return fmt.Errorf("archive: %w", err)
		}
	}
}

func (a *archive) release() { a.mu.RUnlock() }

// openHandle opens a separate handle for the current directory. A long listing can use the handle
// without delaying Close or a replacement.
func (a *archive) openHandle(calls *callGate) (*disk.Tree, error) {
	if err := calls.enter(); err != nil {
		return nil, err
	}
	defer calls.leave()
	if err := a.acquire(); err != nil {
		return nil, err
	}
	defer a.release()
	if _, err := a.dir.Stat(relayName); !errors.Is(err, fs.ErrNotExist) {
		return nil, cmp.Or(err, errArchiveIsSpool)
	}
	top, err := a.dir.Sub(".", false)
	if err != nil {
		return nil, err
	}
	return disk.NewTree(top), nil
}

// replace switches to the directory that is now at the path.
func (a *archive) replace() error {
	d, err := a.openDir(a.path)
	if err != nil {
		return err
	}
	needsCopy, err := archiveNeedsCopy(a.shared, d, disk.ProbeName)
	if err != nil {
		return errors.Join(err, d.Close())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	was := a.dir
	a.dir = disk.NewTree(d)
	a.needsCopy = needsCopy
	return was.Close()
}

// archiveNames returns the candidate names for a file in the archive, in order of preference. For a
// path, the last candidate has no directory, because a file may occupy the name of that directory.
func archiveNames(it Item) []string {
	names := []string{
		it.Name,
		spool.SuffixedName(it.Name, fmt.Sprintf("%x", it.ID.Seq)),
		spool.SuffixedName(it.Name, fmt.Sprintf("%016x-%x", it.ID.Epoch, it.ID.Seq)),
	}
	if strings.Contains(it.Name, "/") {
		flat := it.fileName()
		if len(flat) > spool.MaxNameBytes {
			flat = spool.SuffixedName(path.Base(it.Name), fmt.Sprintf("%016x-%x", it.ID.Epoch, it.ID.Seq))
		}
		names = append(names, flat)
	}
	return slices.DeleteFunc(names, func(name string) bool { return spool.CheckPath(name) != nil })
}

// findArchived returns the name of an item in the archive, or "". The names with a suffix come first,
// because an earlier file under the plain name may have the same size and time.
func findArchived(d *disk.Tree, it Item) string {
	for _, name := range slices.Backward(archiveNames(it)) {
		if st, err := d.Stat(name); err == nil && st.Size == it.Size && isStoredTime(st.MTime, it.MTime) {
			return name
		}
	}
	return ""
}

// isNameTaken reports whether err means that an existing entry blocks a name.
func isNameTaken(err error) bool {
	return errors.Is(err, fs.ErrExist) || errors.Is(err, spool.ErrUnsafe)
}

// move renames a file into the archive under a free name. If the process is killed before the
// following syncs, the file stays in the archive. A power cut leaves it in the archive or in its
// queue. The file has been delivered in either case.
func (a *archive) move(from disk.Dir, at string, it Item) error {
	var err error
	for _, name := range archiveNames(it) {
		err = a.dir.PutNew(from, at, name)
		if !isNameTaken(err) {
			return err
		}
		if isLinkOrCopy(a.dir, name, from, at, it) {
			return from.Remove(at)
		}
	}
	return err
}

// isLinkOrCopy reports whether the file name in d is a link to the item or a copy of it. Format version 1
// created links when it retried a dead letter, and without queue links each queue has a copy.
func isLinkOrCopy(d disk.Dir, name string, from disk.Dir, at string, it Item) bool {
	st, err := d.Stat(name)
	if err != nil || !st.Mode.IsRegular() {
		return false
	}
	if st.Ino != 0 && st.Ino == it.stat.Ino && st.Dev == it.stat.Dev {
		return true
	}
	if st.Size != it.Size || !st.MTime.Equal(it.MTime) {
		return false
	}
	src, err := from.Open(at)
	if err != nil {
		return false
	}
	defer func() { _ = src.Close() }()
	return isCopy(d, name, src, it)
}

func (a *archive) sync() error {
	if err := a.dir.Sync(); err != nil {
		return fmt.Errorf("archive: %w", err)
	}
	disk.Crash(disk.PointArchived)
	return nil
}

// copyAll durably copies the files that belong in the archive but cannot be renamed into it. It changes their
// disposals to copyContent. Their originals may be removed only after it succeeds.
func (a *archive) copyAll(q *Queue, items []Item, disposals []disposal, errs []error) error {
	for i, it := range items {
		if disposals[i] != archiveContent || errs[i] != nil {
			continue
		}
		mustCopy := a.needsCopy
		if !mustCopy {
			mustCopy, errs[i] = mustNotKeepLinks(q, it)
		}
		if mustCopy {
			disposals[i] = copyContent
			errs[i] = a.copy(q, it)
		}
	}
	if !slices.Contains(disposals, copyContent) {
		return nil
	}
	return a.sync()
}

// mustNotKeepLinks reports whether a file has a second hard link that must not lead into the archive. A write
// through that link would change the archived content of a retained file. An output of `each --out` whose
// input a sender retains has a tracking id, and `each` waits for its link count to drop to 1.
func mustNotKeepLinks(q *Queue, it Item) (bool, error) {
	if it.stat.Links == 1 {
		return false, nil
	}
	f, st, err := q.open(it)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil // archived and removed by an earlier call
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	return st.Links > 1 && (it.retained || spool.TrackingIDOf(f.Tag()) != ""), nil
}

// copy copies one file into the archive. It recognizes the copy of an interrupted call by its
// content and does not create a second one.
func (a *archive) copy(q *Queue, it Item) error {
	src, _, err := q.open(it)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // archived and removed by an earlier call
	}
	if err != nil {
		return err
	}
	defer func() { _ = src.Close() }()
	part := "." + it.fileName() + ".part"
	if len(part) > spool.MaxNameBytes {
		part = "." + bodyName(it.ID) + ".part"
	}
	if err := disk.RemoveIfExists(a.dir, part); err != nil {
		return err
	}
	for _, name := range archiveNames(it) {
		if isCopy(a.dir, name, src, it) {
			return nil
		}
	}
	if sp, err := a.dir.Space(); err == nil { // leave the reserve for other users of the disk
		if reason := sp.Shortage(sp.Reserve(), it.Size); reason != "" {
			return fmt.Errorf("%w: the disk of archive %s: %s", spool.ErrFull, a.path, reason)
		}
	}
	if err = copyFile(src, a.dir, part); err != nil {
		return errors.Join(err, disk.RemoveIfExists(a.dir, part))
	}
	for _, name := range archiveNames(it) {
		if err = a.dir.PutNew(a.dir.Dir, part, name); !isNameTaken(err) {
			break
		}
	}
	if err != nil {
		return errors.Join(err, disk.RemoveIfExists(a.dir, part))
	}
	return nil
}

// copyFile makes a durable copy of a file. It also copies the mode, the modification time and the
// hops where the file system allows that: some shares give all files a fixed owner and mode.
func copyFile(src disk.File, to disk.Dir, name string) error {
	st, err := src.Stat()
	if err != nil {
		return err
	}
	dst, err := to.Create(name, 0o600)
	if err != nil {
		return err
	}
	err = writeCopy(dst, src, st)
	return errors.Join(err, dst.Close())
}

// writeCopy gives the empty file dst the content and the metadata of src, and syncs dst. st describes src.
func writeCopy(dst, src disk.File, st disk.Stat) error {
	if _, err := io.Copy(dst, io.NewSectionReader(src, 0, st.Size)); err != nil {
		return err
	}
	if hops := src.Tag(); hops != "" {
		if err := dst.SetTag(hops); disk.IsFull(err) { // other errors are ignored: not every file system supports tags
			return err
		}
	}
	modeErr := ignoreUnsupported(dst.SetOwner(disk.CopyMode(st.Mode), -1))
	timeErr := ignoreUnsupported(dst.SetTimes(st.MTime))
	if err := errors.Join(modeErr, timeErr); err != nil {
		return err
	}
	return dst.Sync()
}

func ignoreUnsupported(err error) error {
	if disk.IsUnsupported(err) {
		return nil
	}
	return err
}

// isStoredTime reports whether stored is t at the resolution of some file system.
func isStoredTime(stored, t time.Time) bool {
	if stored.Nanosecond() == 0 { // SFTP has whole seconds, and FAT has even ones
		return t.Sub(stored).Abs() < 2*time.Second
	}
	return stored.Truncate(time.Microsecond).Equal(t.Truncate(time.Microsecond))
}

// isCopy reports whether a file has the item's modification time and content.
func isCopy(d disk.Dir, name string, src disk.File, it Item) bool {
	f, err := d.Open(name)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	st, err := f.Stat()
	if err != nil || st.Size != it.Size || !isStoredTime(st.MTime, it.MTime) {
		return false
	}
	return sameBytes(io.NewSectionReader(src, 0, it.Size), f)
}

func sameBytes(a, b io.Reader) bool {
	var bufA, bufB [32 << 10]byte
	for {
		n, errA := io.ReadFull(a, bufA[:])
		m, errB := io.ReadFull(b, bufB[:])
		if n != m || !bytes.Equal(bufA[:n], bufB[:m]) {
			return false
		}
		if errA != nil || errB != nil {
			return isEOF(errA) && isEOF(errB)
		}
	}
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }
