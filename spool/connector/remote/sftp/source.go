package sftp

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"strings"
	"sync/atomic"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// Source is the remote.Source for a directory on an SFTP server. It is safe for concurrent use.
type Source struct {
	server  *Server
	quirks  quirks
	handles handleLimit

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

// Location returns the [Source.Location] for a URL. It needs no credentials.
func Location(address string) (string, error) {
	server, err := serverAt(address)
	if err != nil {
		return "", err
	}
	return (&Source{server: server}).Location(), nil
}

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
	s.quirks.forgetUsual()
	s.handles.isLimited.Store(false)
	s.descends.Store(enter != nil)
	var isStale bool
	list := func(d remoteDir) error {
		entries, err := d.readDir(d.dir)
		if err != nil {
			isStale = !isResponse(err) && !d.conn.usedAt.IsZero()
			return d.listFailure(err)
		}
		l := &listing{remoteDir: d, enter: enter, page: page}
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
	return s.withHandle(ctx, func(d remoteDir) error {
		if _, err := s.verifyToRemove(d, v); err != nil {
			return err
		}
		return d.fileFailure(v.Name, "remove the file", d.remove(v.Name))
	})
}

// withHandle is with for a function that may open a file or a directory while other calls run.
func (s *Source) withHandle(ctx context.Context, do func(remoteDir) error) error {
	return s.handles.share(func() error { return s.with(ctx, do) })
}

// with is Server.with for a function that may also return the errors of package remote that are no Failure.
func (s *Source) with(ctx context.Context, do func(remoteDir) error) error {
	return s.server.with(ctx, func(d remoteDir) error {
		err := do(d)
		isOutdated := errors.Is(err, remote.ErrGone) || errors.Is(err, remote.ErrChanged)
		if isOutdated || errors.Is(err, remote.ErrDoubtful) || errors.Is(err, remote.ErrPartial) {
			return localError{err}
		}
		return err
	})
}

// fileFailure describes an error response to a request about a file. It returns other errors unchanged.
func (d remoteDir) fileFailure(name, action string, err error) error {
	if !isResponse(err) {
		return err
	}
	if d.isGone(name) {
		return remote.ErrGone
	}
	return d.refusal(action, err)
}

// refusal describes an error response to a Source.
func (d remoteDir) refusal(action string, err error) *remote.Failure {
	f := &remote.Failure{MayConcernFile: true, Reason: fmt.Sprintf("%s cannot %s (%s)", d.address, action, statusText(err))}
	switch {
	case errors.Is(err, fs.ErrPermission), errors.Is(err, fs.ErrNotExist):
		f.Cause = remote.Denied
		f.Reason = fmt.Sprintf("%s denies user %s permission to %s", d.address, d.user, action)
		f.Remedy = "ask the server's operator to allow it"
		if errors.Is(err, errUnsearchable) {
			f.Remedy = "ask the server's operator to give the directory its search permission (chmod +x)"
		}
	case hasStatus(err, sftp.ErrSSHFxOpUnsupported):
		f.Cause = remote.Unsupported
		f.Remedy = "ask the server's operator to allow it"
	default:
		f.Cause = remote.ServerError
		f.Remedy = "if this persists, ask the server's operator to check the log"
	}
	return f
}
