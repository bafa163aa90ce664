package each

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

var errNotMounted = errors.New("is not mounted")

// share guards the directory for the outputs if [Config.Share] is set.
type share struct {
	out  string
	open func(path string) (disk.Dir, error)
}

// openAny is the runner's opener. For s.out, it returns a directory on a share or an error with a remedy.
func (s share) openAny(path string) (disk.Dir, error) {
	if path != s.out {
		return s.open(path)
	}
	d, err := s.openMounted(path)
	if errors.Is(err, errNotMounted) {
		return nil, cmp.Or(mount.Inherited().CheckVisible(path), err)
	}
	return d, explainShare(path, err)
}

// openMounted opens or creates a directory on the share. It classifies the open directory, so a concurrent unmount
// cannot lead it to the bare mount point.
func (s share) openMounted(path string) (disk.Dir, error) {
	d, err := s.open(path)
	if errors.Is(err, fs.ErrNotExist) && path != filepath.Dir(path) {
		return s.create(path)
	}
	if errors.Is(err, fs.ErrPermission) { // a bare mount point is often closed on purpose
		if _, on := mount.Nearest(path); on.IsLocal() {
			return nil, s.notMounted()
		}
	}
	if err != nil {
		return nil, err
	}
	on, err := d.FileSystem()
	if err == nil && !on.IsLocal() {
		return d, nil
	}
	_ = d.Close() // only read
	return nil, cmp.Or(err, s.notMounted())
}

func (s share) create(path string) (disk.Dir, error) {
	parent, err := s.openMounted(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer func() { _ = parent.Close() }() // Sync reports its errors
	tree := disk.NewTree(parent)
	tree.Writer = rand.Text() // other machines may use the share
	d, err := tree.EnsureDir(filepath.Base(path))
	if err != nil {
		return nil, err
	}
	if err := parent.Sync(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (s share) notMounted() error {
	return &spool.RemedyError{
		Err:    fmt.Errorf("the share of %s %w", s.out, errNotMounted),
		Remedy: message.Of("mount it where this user can reach it; for a local directory, leave out --share"),
	}
}

// explainShare adds the remedy to an error of the directory out on a share.
func explainShare(out string, err error) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return connector.DeniedError(out)
	case mount.IsUnreachable(err):
		return &spool.RemedyError{Err: err, Remedy: message.Of("bring the server of the share back, or mount the share again")}
	}
	return err
}

// checkShare verifies with a hidden file that outputs can be published on the share.
func checkShare(cfg Config) error {
	d, err := cfg.seams.open(cfg.Out)
	if err != nil {
		return err
	}
	first := disk.ProbeName + "-" + rand.Text() // several runners may use one directory
	second := first + ".2"
	defer func() { _ = errors.Join(disk.RemoveIfExists(d, first), disk.RemoveIfExists(d, second), d.Close()) }() // a leftover is empty
	if err := disk.CreateFile(d, first, nil, 0o600); err != nil {
		return explainShare(cfg.Out, fmt.Errorf("cannot write to %s: %w", cfg.Out, withoutPath(err)))
	}
	if err := disk.WithLinkFallback(d).RenameNew(first, d, second); err != nil {
		return &spool.RemedyError{
			Err:    fmt.Errorf("cannot publish files in %s without the risk of overwriting others: %s", cfg.Out, disk.RootCauseText(err)),
			Remedy: message.Of("use an NFS or SMB share that allows this user to rename files, or upload them with --to"),
		}
	}
	return nil
}

// withoutPath removes a random name from an error, so that a repeated cause is recognized.
func withoutPath(err error) error {
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		return failure.Err
	}
	return err
}

// awaitsInbox reports whether the runner must wait for a node to create the inbox. The node rejects an inbox on a share
// with a command line of each, which the operator may run before the local inbox exists.
func (c Config) awaitsInbox() bool {
	_, err := os.Stat(c.Inbox)
	return c.Share && errors.Is(err, fs.ErrNotExist)
}
