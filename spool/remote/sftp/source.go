package sftp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/remote"
)

// Source is the remote.Source for a directory on an SFTP server. It is safe for concurrent use.
type Source struct {
	server *Server

	descends  atomic.Bool            // the last listing has included subdirectories
	validMove atomic.Pointer[string] // the directory that checkMoveTarget has accepted last
}

// NewSource validates the configuration and reads its files. It does not contact the server. The
// settings for uploads have no effect.
func NewSource(cfg Config) (*Source, error) {
	server, err := New(cfg)
	if err != nil {
		return nil, err
	}
	return &Source{server: server}, nil
}

// Close closes the connections. No other call may be running.
func (s *Source) Close() error { return s.server.Close() }

// Location implements remote.Source.
func (s *Source) Location() string {
	u := url.URL{Scheme: "sftp", User: url.User(s.server.user), Host: strings.ToLower(s.server.address), Path: s.server.dir}
	if !path.IsAbs(u.Path) {
		u.Path = path.Join("/~", u.Path)
	}
	return u.String()
}

// List implements remote.Source. The library returns all entries of one directory at once.
func (s *Source) List(ctx context.Context, enter func(string) bool, page func([]remote.Entry) error) error {
	s.server.pool.forgetRejection()
	s.descends.Store(enter != nil)
	var isStale bool
	list := func(d directory) error {
		entries, err := d.conn.ReadDir(d.dir)
		if err != nil {
			isStale = !isResponse(err) && !d.conn.usedAt.IsZero()
			return d.listFailure(err)
		}
		l := &listing{directory: d, enter: enter, page: page}
		if err := l.walk("", entries); err != nil {
			return err
		}
		return l.finish()
	}
	err := s.with(ctx, list)
	if isStale && ctx.Err() == nil { // the server has closed the connection since the last listing
		err = s.with(ctx, list)
	}
	if f, ok := errors.AsType[*remote.Failure](err); ok && f.MayConcernFile {
		f.MayConcernFile = false
	}
	return err
}

// Remove implements remote.Source.
func (s *Source) Remove(ctx context.Context, v remote.Version) error {
	return s.with(ctx, func(d directory) error {
		if err := d.verify(v); err != nil {
			return err
		}
		return d.fileFailure(v.Name, "remove the file", d.remove(v.Name))
	})
}

// Move implements remote.Source.
func (s *Source) Move(ctx context.Context, v remote.Version, dir string) error {
	if !path.IsAbs(dir) {
		dir = path.Join(s.server.dir, dir)
	}
	if dir = path.Clean(dir); dir == s.server.dir {
		return remote.MovesOntoItself()
	}
	return s.with(ctx, func(d directory) error {
		if err := s.checkMoveTarget(d, dir); err != nil {
			return err
		}
		for _, name := range v.MoveNames() {
			if isTaken, err := d.move(v, path.Join(dir, name)); !isTaken {
				return err
			}
		}
		return remote.MoveNamesTaken()
	})
}

// checkMoveTarget rejects a directory that a link leads back into the listing, where each moved file would be fetched
// again. The caller excludes only a subdirectory that it can recognize by its path.
func (s *Source) checkMoveTarget(d directory, dir string) error {
	if valid := s.validMove.Load(); valid != nil && *valid == dir {
		return nil
	}
	source, sourceErr := d.conn.RealPath(d.dir)
	target, targetErr := d.conn.RealPath(dir)
	if sourceErr != nil || targetErr != nil { // the move creates the directory, or reports the broken connection
		return nil
	}
	if source == target {
		return remote.MovesOntoItself()
	}
	if below, ok := strings.CutPrefix(target, strings.TrimSuffix(source, "/")+"/"); ok && s.descends.Load() && dir != path.Join(d.dir, below) {
		return &remote.Failure{
			Cause: remote.Unsupported, Reason: "--move-to leads through a link into the directory from which the files are fetched",
			Remedy: "use --move-to " + printable(below),
		}
	}
	s.validMove.Store(&dir)
	return nil
}

// with is Server.with for a function that may also return the errors of package remote that are no Failure.
func (s *Source) with(ctx context.Context, do func(directory) error) error {
	return s.server.with(ctx, func(d directory) error {
		err := do(d)
		if errors.Is(err, remote.ErrGone) || errors.Is(err, remote.ErrChanged) || errors.Is(err, remote.ErrPartial) {
			return localError{err}
		}
		return err
	})
}

func versionOf(name string, st fs.FileInfo) remote.Version {
	return remote.Version{Name: name, Size: st.Size(), ModTime: st.ModTime().UTC()}
}

// version returns the current version of a regular file. It does not follow a link.
func (d directory) version(name string) (remote.Version, error) {
	if !remote.IsRelativePath(name) {
		return remote.Version{}, remote.NotARelativePath()
	}
	var wg sync.WaitGroup
	var isLink bool
	if bytes.Contains(d.conn.ssh.ServerVersion(), []byte("mod_sftp")) { // the lstat of ProFTPD follows links
		wg.Go(func() {
			_, err := d.conn.ReadLink(d.path(name))
			isLink = err == nil
		})
	}
	e, err := d.stat(name)
	wg.Wait()
	switch {
	case err != nil && remote.CauseOf(err) == "":
		return remote.Version{}, err
	case e.presence == unknown:
		return remote.Version{}, d.refusal("read the file's size and time", fs.ErrPermission)
	case e.presence == absent, isLink, !e.Mode().IsRegular(): // includes a name that the server cannot have
		return remote.Version{}, remote.ErrGone
	default:
		return versionOf(name, e), nil
	}
}

// verify returns nil if v is the current version of its name.
func (d directory) verify(v remote.Version) error {
	current, err := d.version(v.Name)
	if err == nil && !current.Same(v) {
		return remote.ErrChanged
	}
	return err
}

// move renames a file to a path on the server, unless that path is taken.
func (d directory) move(v remote.Version, to string) (isTaken bool, err error) {
	exists := func() (bool, error) {
		e, err := newEntry(d.conn.Lstat(to))
		if remote.CauseOf(err) != "" { // the rename reports the name
			return false, nil
		}
		return e.presence == present, err
	}
	rename := func() error {
		if err := d.verify(v); err != nil {
			return err
		}
		return d.conn.Rename(d.path(v.Name), to)
	}
	if isTaken, err = exists(); isTaken || err != nil { // some servers replace a file in a rename
		return isTaken, err
	}
	refusal := rename()
	if !isResponse(refusal) {
		return false, refusal
	}
	if isTaken, err = exists(); isTaken || err != nil {
		return isTaken, err
	}
	// Servers use various statuses for a missing directory. Another move may create it at the same time.
	if err := d.conn.MkdirAll(path.Dir(to)); err != nil {
		if _, isPathError := errors.AsType[*fs.PathError](err); !isPathError && !isResponse(err) {
			return false, err
		}
		return false, d.refusal("create the directory "+printable(path.Dir(to)), err)
	}
	return false, d.fileFailure(v.Name, "move the file to "+printable(path.Dir(to)), rename())
}

// fileFailure describes an error response to a request about a file. It returns other errors unchanged.
func (d directory) fileFailure(name, action string, err error) error {
	if !isResponse(err) {
		return err
	}
	if _, statErr := d.version(name); errors.Is(statErr, remote.ErrGone) {
		return statErr
	}
	return d.refusal(action, err)
}

// refusal describes an error response to a Source.
func (d directory) refusal(action string, err error) *remote.Failure {
	f := &remote.Failure{MayConcernFile: true, Reason: fmt.Sprintf("%s cannot %s (%s)", d.address, action, statusText(err))}
	switch {
	case errors.Is(err, fs.ErrPermission), errors.Is(err, fs.ErrNotExist):
		f.Cause, f.Reason = remote.Denied, fmt.Sprintf("%s denies user %s permission to %s", d.address, d.user, action)
		f.Remedy = "ask the server's operator to allow it"
	case hasStatus(err, sftp.ErrSSHFxOpUnsupported):
		f.Cause, f.Remedy = remote.Unsupported, "ask the server's operator to allow it"
	default:
		f.Cause, f.Remedy = remote.ServerError, "if this persists, ask the server's operator to check the log"
	}
	return f
}
