package fetch

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Names below an outbox; see the package comment.
const (
	fetchDir    = ".fetch"
	ledgerName  = "versions"
	writingName = "writing"
	statusName  = "status"
	originsName = "origins"
	loginName   = "login"
)

// store is an outbox and the directory of one source in it. One process holds it at a time.
type store struct {
	*connector.Outbox
	id    string // the name of Stage
	lock  *os.File
	owner *owner
}

// openStore locks the source's directory in the outbox, and creates it if necessary. It returns
// spool.ErrLocked if another process holds it.
func openStore(cfg Config) (_ *store, err error) {
	s := &store{id: shortHash(cfg.location)}
	s.Outbox, err = connector.OpenOutbox(cfg.OpenDir, cfg.Out, fetchDir, s.id)
	if err != nil {
		return nil, outboxError(cfg.Out, err)
	}
	s.owner, err = openOwner(s.Root)
	if err != nil {
		return nil, errors.Join(outboxError(cfg.Out, err), s.close())
	}
	s.owner.grantDir(fetchDir)
	s.owner.grantDir(path.Join(fetchDir, s.id))
	s.lock, err = connector.Lock(s.Stage)
	if errors.Is(err, spool.ErrLocked) {
		err = fmt.Errorf("%w: another 'fetch' is running for %s and this outbox; stop it first, or wait until it has ended", spool.ErrLocked, cfg.location)
	}
	if err != nil {
		return nil, errors.Join(outboxError(cfg.Out, err), s.close())
	}
	s.grantAccess(connector.LockName)
	return s, nil
}

// checkFileSystem rejects a file system that cannot rename without overwriting. A link and an unlink cannot replace
// that rename, because a crash between them would publish the file twice. The first round reports any other error.
func (s *store) checkFileSystem() error {
	const first, second = disk.ProbeName, disk.ProbeName + ".2"
	defer func() {
		_ = disk.RemoveIfExists(s.Stage, first)
		_ = disk.RemoveIfExists(s.Stage, second)
	}() // or the next start does
	if f, err := s.Stage.Create(first, 0o600); err == nil {
		_ = f.Close() // it is empty
	}
	err := s.Stage.RenameNew(first, s.Stage, second)
	if known, ok := errors.AsType[*spool.RemedyError](err); ok { // the kernel is the cause
		return known
	}
	if disk.LacksRenameNew(err) {
		return fmt.Errorf("the file system of the outbox %s cannot rename a file without overwriting another, like NFS and most FUSE mounts: "+
			"fetch into an outbox on a local file system", s.Root.Path())
	}
	return nil
}

// rejectInbox returns an error if a node uses a directory as an inbox, where `each --to` could return the fetched
// files to the partner.
func rejectInbox(dir string) error {
	exists := func(name string) bool { _, err := os.Lstat(filepath.Join(dir, ".relay", name)); return err == nil }
	if exists("ledger.db") && !exists("queues") {
		return message.Errorf("%s is an inbox: --out must name an outbox, which %s lists", dir, message.Run("spools"))
	}
	return nil
}

func outboxError(path string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: --out must name an existing outbox", err)
	}
	if errors.Is(err, fs.ErrPermission) {
		err = message.Errorf("%w: run this command as the node's user, or give its user access with %s", err, message.Grant(userdb.OwnName(), path))
	}
	return spool.ErrorAt("outbox", path, err)
}

// grantAccess lets the other users of the outbox use a new file in the source's directory.
func (s *store) grantAccess(name string) { s.owner.grantFile(path.Join(fetchDir, s.id, name)) }

// checkPath returns a failure unless the path of the source's directory still leads to that directory.
func (s *store) checkPath(open func(string) (disk.Dir, error)) *remote.Failure {
	err := disk.CheckPathLeadsTo(open, s.Stage.Path(), s.Stage)
	if err == nil {
		return nil
	}
	return &remote.Failure{
		Reason: fmt.Sprintf("the record of fetched files in %s is no longer accessible: %s", s.Stage.Path(), disk.RootCauseText(err)),
		Remedy: "stop `fetch`, mount or restore that directory, and start `fetch` again; without it, all files on the server are fetched again unless you first run --skip-existing",
	}
}

// checkInPlace returns an error if the source's directory is no longer at its path. The fetcher does not begin a new
// record, because it would fetch all files again, possibly below the mount point of a missing disk.
func (f *fetcher) checkInPlace() error {
	if f.lostRecord != nil {
		return f.lostRecord
	}
	old := f.store
	failure := old.checkPath(f.cfg.OpenDir)
	if failure == nil {
		return nil
	}
	// The node reports a missing outbox. If only this directory is gone, the node has lost the status, which needs a new one.
	if disk.CheckPathLeadsTo(f.cfg.OpenDir, f.cfg.Out, old.Root.Dir) != nil {
		return failure
	}
	if replacement, err := openStore(f.cfg); err == nil {
		// their files are gone
		_ = f.closeLedger()
		_ = old.close()
		f.store = replacement
		f.lostRecord = failure
		f.writeStatus()
		f.store.grantAccess(statusName)
	}
	return failure
}

// createStaged creates a file that will be published.
func (s *store) createStaged(name string) (disk.File, error) {
	f, err := s.Stage.Create(name, 0o666) // the umask applies
	if err == nil && s.owner.isOther() {
		s.grantAccess(name)
	}
	return f, err
}

func (s *store) close() error {
	err := s.Close()
	if s.owner != nil {
		err = errors.Join(err, s.owner.root.Close())
	}
	if s.lock != nil {
		err = errors.Join(err, disk.Unlock(s.lock))
	}
	return err
}

// owner gives new entries the outbox's group and permissions, so that the node can use them although another
// user runs the fetcher. Root also gives them to the outbox's owner, who can then run the fetcher too.
//
// Errors are ignored: only a member may assign a group, and some file systems have no owners. The node
// reports a file that it cannot read.
type owner struct {
	root   *os.File // the outbox
	outbox disk.Stat
}

func openOwner(outbox disk.Dir) (*owner, error) {
	st, err := outbox.Self()
	if err != nil {
		return nil, err
	}
	root, err := safepath.OpenDir(outbox.Path())
	if err != nil {
		return nil, err
	}
	return &owner{root, st}, nil
}

// isOther reports whether the outbox belongs to another user than this process.
func (o *owner) isOther() bool { return runtime.GOOS != "windows" && int(o.outbox.UID) != os.Geteuid() }

func (o *owner) grantDir(name string)  { o.grant(name, o.outbox.Mode.Perm()|0o700) }
func (o *owner) grantFile(name string) { o.grant(name, o.outbox.Mode.Perm()&0o664|0o600) }

func (o *owner) grant(name string, mode fs.FileMode) {
	uid := -1
	if os.Geteuid() == 0 {
		uid = int(o.outbox.UID)
	}
	if f, err := safepath.OpenBelow(o.root, name, os.O_RDONLY, 0); err == nil {
		_ = f.Chown(uid, int(o.outbox.GID))
		_ = f.Chmod(mode)
		_ = f.Close()
	}
}

// handOverParents gives the directories of a published file to the outbox's owner if root has created them.
// They already have the group and the permissions.
func (o *owner) handOverParents(outbox *disk.Tree, name string) {
	for dir := path.Dir(name); dir != "." && os.Geteuid() == 0 && o.isOther(); dir = path.Dir(dir) {
		if st, err := outbox.Stat(dir); err != nil || st.UID != 0 {
			continue
		}
		if f, err := safepath.OpenBelow(o.root, dir, os.O_RDONLY, 0); err == nil {
			_ = f.Chown(int(o.outbox.UID), -1)
			_ = f.Close()
		}
	}
}
