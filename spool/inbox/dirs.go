package inbox

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const (
	relayDir  = ".relay"
	stageDir  = "stage"
	deadDir   = "dead"
	probeName = "probe" // a file of the self-test; no stage file has this name
	// probeMoved is the name to which the self-test renames its file. It looks like the stage file
	// of an upload without an idempotency key, so every release removes it at startup.
	probeMoved = plainPrefix + "00000000000000000000000000000000"

	reasonSuffix = ".reason.json"
)

// dirs holds the directories of an inbox open. All operations go through them, so a directory that
// is moved away or replaced by a symbolic link is detected and never followed.
type dirs struct {
	path    string
	openDir func(string) (disk.Dir, error)
	wasLink bool       // the path was a symbolic link when it was opened
	root    *disk.Tree // the inbox
	relay   disk.Dir   // .relay
	stage   disk.Dir   // .relay/stage
	dead    disk.Dir   // .relay/dead
	lock    *os.File

	inheritance     disk.Inheritance // of root, when the inbox was opened
	fileSystem      disk.FileSystem
	hasWindowsNames bool // see disk.HasWindowsNames
}

// openDirs opens the directories except stage/, creates missing ones, and takes the lock. It
// follows a symbolic link at path only if followLink is set.
func openDirs(path string, open func(string) (disk.Dir, error), followLink bool) (d *dirs, err error) {
	d = &dirs{path: path, openDir: open}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.close())
		}
	}()
	root, err := open(path)
	if err != nil {
		return d, err
	}
	d.root = disk.NewTree(root)
	d.fileSystem, err = root.FileSystem()
	if err != nil {
		return d, err
	}
	d.hasWindowsNames = disk.HasWindowsNames(root)
	d.wasLink = disk.IsLink(path)
	if d.wasLink && !followLink {
		return d, disk.ErrLink
	}
	d.relay, err = d.root.Sub(relayDir, true)
	if err != nil {
		return d, err
	}
	if err = checkNotWorldWritable(d.relay, d.fileSystem); err != nil {
		return d, err
	}
	d.root.IgnoresCase, err = disk.IgnoresCase(root, relayDir)
	if err != nil {
		return d, err
	}
	d.lock, err = disk.LockFile(filepath.Join(path, relayDir), "lock")
	if err != nil {
		return d, err
	}
	d.dead, err = d.relay.Sub(deadDir, true)
	return d, err
}

// CheckFileSystem returns a *spool.RemedyError that wraps spool.ErrUnsafe if path is on a network or
// FUSE file system. An inbox needs a rename that is atomic and never replaces a file, a durable
// directory sync, a lock and a coherent memory map. These file systems lack some of them or only
// pretend to have them. A path that cannot be examined is not an error here.
func CheckFileSystem(path string) error {
	fsys, err := disk.FileSystemOf(path)
	if err != nil || fsys.IsLocal() {
		return nil
	}
	return &spool.RemedyError{
		Err:    message.Errorf("%w: %s is on %s, where files could be lost or duplicated after a crash", spool.ErrUnsafe, message.PathAfter("the inbox", path), fsys.Name),
		Remedy: message.Of("put the inbox on a local file system; `bucket-relay each` with --out and --share can move its files to the share"),
	}
}

// openStage opens or creates stage/ and reports whether it existed. stage/ is created after the
// ledger, so stage/ without a ledger means that a ledger was lost. On return, all entries of .relay
// are durable. The entry for .relay in the inbox directory is synced later, by recover.
func (d *dirs) openStage() (existed bool, err error) {
	d.stage, err = d.relay.Sub(stageDir, false)
	existed = err == nil
	if errors.Is(err, fs.ErrNotExist) {
		d.stage, err = d.relay.Sub(stageDir, true)
	}
	if err != nil {
		return existed, err
	}
	if err := d.relay.Sync(); err != nil {
		return existed, err
	}
	return existed, d.checkSameFileSystem()
}

// checkNotWorldWritable rejects a world-writable directory. Files placed there would be published
// as if they had been received.
func checkNotWorldWritable(d disk.Dir, on disk.FileSystem) error {
	st, err := d.Self()
	if err != nil {
		return err
	}
	if st.Mode&0o002 == 0 {
		return nil
	}
	remedy := "chmod o-w " + d.Path()
	if on.Kind == disk.FAT { // it ignores chmod
		remedy = "mount the disk with the options uid=" + threadUser() + ",umask=002"
	}
	return &spool.RemedyError{
		Err:    message.Errorf("%w: %s is world-writable", spool.ErrUnsafe, message.Path(d.Path())),
		Remedy: message.Of(remedy),
	}
}

// threadUser names the user of the calling thread. Set-up runs [Probe] on a thread that has the ids of the node's user.
func threadUser() string {
	id := strconv.Itoa(os.Geteuid())
	if u, err := userdb.Lookup(id); err == nil {
		return u.Name
	}
	return id
}

// checkSameFileSystem verifies that a file can be renamed from stage/ to the inbox. It renames a
// file that does not exist, so that the consumer never sees a test file. The kernel compares the
// mounts before it looks up the name. The error is therefore "not found" within one mount, and
// EXDEV across mounts, even for a bind mount.
func (d *dirs) checkSameFileSystem() error {
	none := ".relay-" + randomHex(8)
	err := d.stage.RenameNew(none, d.root, none)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if known, ok := errors.AsType[*spool.RemedyError](err); ok { // the kernel is the cause
		return known
	}
	return fmt.Errorf("%w: cannot rename files from %s into the inbox: %w", spool.ErrUnsafe, d.stage.Path(), err)
}

// probe tests that the disk accepts writes and syncs, that mode and group can be set, and that a
// no-replace rename works. It reports whether the umask or a default ACL gives new files the wrong
// mode. A full disk is not an error here, because it is temporary and each upload reports it.
func (d *dirs) probe(mode fs.FileMode, gid int) (chmod bool, err error) {
	chmod, err = d.tryProbe(mode, gid)
	if disk.IsFull(err) {
		return true, errors.Join(disk.RemoveIfExists(d.stage, probeName), disk.RemoveIfExists(d.stage, probeMoved))
	}
	return chmod, err
}

func (d *dirs) tryProbe(mode fs.FileMode, gid int) (chmod bool, err error) {
	if err := errors.Join(disk.RemoveIfExists(d.stage, probeName), disk.RemoveIfExists(d.stage, probeMoved)); err != nil {
		return false, err
	}
	f, err := d.stage.Create(probeName, stageMode(mode))
	if err != nil {
		return false, err
	}
	chmod, err = writeProbe(f, mode, gid)
	if err := errors.Join(err, f.Close()); err != nil {
		return false, err
	}
	if err := d.stage.RenameNew(probeName, d.stage, probeMoved); err != nil {
		return false, fmt.Errorf("%w: the file system cannot rename a file without replacing the target: %w", spool.ErrUnsafe, err)
	}
	if err := d.stage.Remove(probeMoved); err != nil {
		return false, err
	}
	return chmod, d.stage.Sync()
}

// writeProbe gives the test file its mode, group and content, and syncs it. It reports whether the file was created
// with another mode.
func writeProbe(f disk.File, mode fs.FileMode, gid int) (chmod bool, err error) {
	st, err := f.Stat()
	if err != nil {
		return false, err
	}
	chmod = st.Mode.Perm() != mode.Perm()
	if chmod || gid >= 0 {
		if err := f.SetOwner(mode, gid); err != nil {
			return false, ownerError(mode, gid, err)
		}
	}
	if _, err := f.Write([]byte("probe\n")); err != nil {
		return false, err
	}
	return chmod, f.Sync()
}

// ownerError explains why the test file cannot get its mode and group.
func ownerError(mode fs.FileMode, gid int, cause error) error {
	err := fmt.Errorf("set file mode %#o and group %d: %w", mode, gid, cause)
	if gid < 0 || !errors.Is(cause, fs.ErrPermission) {
		return err
	}
	return &spool.RemedyError{Err: err, Remedy: message.Of("add the node's user to the group that `file_group` names, or remove that setting")}
}

// stageMode returns the mode of an incomplete file. The inbox must be able to reopen the file and
// set its tag, whatever the final mode is.
func stageMode(published fs.FileMode) fs.FileMode { return published | 0o600 }

// checkInPlace returns an error if the paths no longer lead to the open directories. The consumer
// would not find files that are published in a directory that has moved. The error is
// disk.ErrReplaced if usable directories have taken their place.
func (d *dirs) checkInPlace() error {
	err := disk.CheckAtPath(d.openDir, d.root, d.wasLink)
	switch {
	case errors.Is(err, disk.ErrReplaced):
		return err
	case err != nil:
		return fmt.Errorf("the inbox directory is no longer at its path: %w", err)
	}
	if err := disk.Within(d.root, relayDir, d.relay); err != nil {
		return err
	}
	if err := disk.Within(d.relay, stageDir, d.stage); err != nil {
		return err
	}
	return disk.Within(d.relay, deadDir, d.dead)
}

// deadReason is the content of the reason file of an entry in dead/.
type deadReason struct {
	Name   string    `json:"name"`
	Reason string    `json:"reason"`
	At     time.Time `json:"at"`
}

// setAside moves an unexpected or unusable entry from the given directory to dead/. Such an entry
// is not a dead letter: the dead commands neither list nor retry it. It writes the reason file
// first, so that every entry in dead/ has one.
func (d *dirs) setAside(from disk.Dir, name, reason string) error {
	to := randomHex(4) + "." + name
	if most := spool.MaxNameBytes - len(disk.NewPrefix) - len(reasonSuffix); len(to) > most {
		to = to[:most] // the reason file has the full name
	}
	text, err := json.MarshalIndent(deadReason{Name: name, Reason: reason, At: time.Now().UTC()}, "", "  ")
	if err != nil {
		return err
	}
	if err := disk.ReplaceFile(d.dead, to+reasonSuffix, append(text, '\n'), 0o640); err != nil {
		return err
	}
	if err := from.RenameNew(name, d.dead, to); err != nil {
		return err
	}
	return errors.Join(d.dead.Sync(), from.Sync())
}

// countDead counts the entries of dead/ by their reason files.
func (d *dirs) countDead() (n int, err error) {
	err = disk.Each(d.dead, func(e disk.Entry) error {
		if strings.HasSuffix(e.Name, reasonSuffix) {
			n++
		}
		return nil
	})
	return n, err
}

// close closes the open directories and releases the lock.
func (d *dirs) close() error {
	var errs []error
	for _, one := range []disk.Dir{d.dead, d.stage, d.relay} {
		if one != nil {
			errs = append(errs, one.Close())
		}
	}
	if d.root != nil {
		errs = append(errs, d.root.Close())
	}
	if d.lock != nil {
		errs = append(errs, disk.Unlock(d.lock))
	}
	return errors.Join(errs...)
}

func randomHex(bytes int) string {
	b := make([]byte, bytes)
	_, _ = rand.Read(b) // never fails, see crypto/rand
	return hex.EncodeToString(b)
}

// checkSize returns spool.ErrTooLarge if the file system cannot store a file of that size.
func (d *dirs) checkSize(size int64) error {
	if limit := d.fileSystem.MaxFileBytes(); limit > 0 && size > limit {
		return fmt.Errorf("%w: the inbox is on %s, which stores no file of 4 GiB or more; move the inbox to another file system", spool.ErrTooLarge, d.fileSystem.Name)
	}
	return nil
}

// diskError wraps a disk error in spool.ErrFull or spool.ErrIO. A file in use is not a disk error.
func diskError(err error) error {
	if errors.Is(err, spool.ErrInUse) {
		return err
	}
	if disk.IsFull(err) {
		return fmt.Errorf("%w: %w", spool.ErrFull, err)
	}
	return fmt.Errorf("%w: %w", spool.ErrIO, err)
}

// A file gets its group and ACL when it is created in stage/, and keeps them when it is published. stage/ must
// therefore pass on the same setgid group and default ACL as the inbox directory. The node may be unable to
// assign that group or the setgid bit, so it replaces stage/ with a directory that has inherited them.

// nextStage is the name of the replacement before the exchange, and of the former stage/ after it. It holds
// only second links to stage files, so it can be removed whenever the entries of .relay are durable.
const nextStage = disk.NewPrefix + stageDir

var errUploadsUnfinished = errors.New("on this file system, the interrupted uploads must finish first")

// inherit replaces stage/ if necessary. It runs between openStage and recovery. A failure that leaves stage/
// usable is only a warning.
func (d *dirs) inherit(log *slog.Logger) (warning string, err error) {
	reopen, err := d.exchangeStage()
	if err != nil {
		warning = fmt.Sprintf("new files may lack the group or default ACL of the inbox directory (%v); "+
			"remove the cause and restart the node", err)
		log.Warn("new files may lack the group or default ACL of the inbox directory", "err", err)
	}
	if reopen {
		_ = d.stage.Close() // nothing was written to it
		if _, err := d.openStage(); err != nil {
			return warning, err
		}
	}
	if err := d.removeNextStage(); err != nil {
		log.Warn("cannot remove a temporary directory of the inbox; the next start tries again", "err", err)
	}
	return warning, nil
}

// inheritanceChanged reports whether the inbox directory has another setgid group or default ACL than at Open.
func (d *dirs) inheritanceChanged() bool {
	now, err := disk.InheritanceOf(d.root)
	return err == nil && now != d.inheritance
}

// exchangeStage replaces stage/ unless it agrees with the inbox directory. Recovery takes a missing stage file
// for a published one, so both directories durably have all files before they are exchanged. reopen reports
// that d.stage may be the former directory, even after an error.
func (d *dirs) exchangeStage() (reopen bool, err error) {
	d.inheritance, err = disk.InheritanceOf(d.root)
	if err != nil {
		return false, err
	}
	if has, err := disk.InheritanceOf(d.stage); err != nil || has == d.inheritance {
		return false, err
	}
	next, err := d.createNextStage()
	if err != nil {
		return false, err
	}
	err = disk.Each(d.stage, func(e disk.Entry) error { return d.stage.Link(e.Name, next, e.Name) })
	if err := errors.Join(err, next.Sync(), next.Close()); err != nil {
		return false, err
	}
	if err := disk.Exchange(d.relay, nextStage, stageDir); !disk.LacksRenameNew(err) {
		return true, err
	}
	// OpenZFS before 2.2 cannot exchange. A rename is atomic too, but replaces only an empty directory.
	err = d.relay.Rename(nextStage, d.relay, stageDir)
	if errors.Is(err, fs.ErrExist) {
		return true, errUploadsUnfinished
	}
	return true, err
}

// createNextStage creates an empty directory in the inbox directory, and moves it to .relay.
func (d *dirs) createNextStage() (disk.Dir, error) {
	if err := d.removeNextStage(); err != nil {
		return nil, err
	}
	if err := d.root.RemoveSub(nextStage); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	created, err := d.root.Sub(nextStage, true)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(created.Close(), d.root.RenameNew(nextStage, d.relay, nextStage), d.root.Sync(), d.relay.Sync()); err != nil {
		return nil, err
	}
	return d.relay.Sub(nextStage, false)
}

func (d *dirs) removeNextStage() error {
	next, err := d.relay.Sub(nextStage, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	err = disk.Each(next, func(e disk.Entry) error { return next.Remove(e.Name) })
	return errors.Join(err, next.Close(), d.relay.RemoveSub(nextStage))
}
