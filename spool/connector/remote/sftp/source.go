package sftp

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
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
	keepsTime atomic.Bool            // a rename has kept the modification time of a file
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

// handleLimit adapts a Source to a server that allows an account one open handle over all its connections. SFTP has
// no status for that, so the evidence is a call that fails beside others and succeeds alone.
type handleLimit struct {
	mu             sync.RWMutex // held exclusively by a call that runs alone
	started, ended atomic.Int64
	isLimited      atomic.Bool // reset by each listing
}

// share runs a call that may open a handle, and repeats it alone if the server may have had none left.
func (h *handleLimit) share(call func() error) error {
	if !h.isLimited.Load() {
		overlapped, err := h.runShared(call)
		f, ok := errors.AsType[*remote.Failure](err)
		mayLackHandle := ok && f.Cause == remote.ServerError && f.MayConcernFile && !errors.Is(err, remote.ErrOpened)
		if !overlapped || !mayLackHandle {
			return err
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	err := call()
	if err == nil {
		h.isLimited.Store(true)
	}
	return err
}

func (h *handleLimit) runShared(call func() error) (overlapped bool, err error) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	defer h.ended.Add(1)
	endedBefore := h.ended.Load()
	h.started.Add(1)
	err = call()
	return h.started.Load()-endedBefore > 1, err
}

// Move implements remote.Source.
func (s *Source) Move(ctx context.Context, v remote.Version, dir string) error {
	if !path.IsAbs(dir) {
		dir = path.Join(s.server.dir, dir)
	}
	if dir = path.Clean(dir); dir == s.server.dir {
		return remote.MovesOntoItself()
	}
	return s.withHandle(ctx, func(d remoteDir) error {
		if err := s.checkMoveTarget(d, dir); err != nil {
			return err
		}
		for _, name := range v.MoveNames() {
			if isTaken, err := s.move(d, v, path.Join(dir, name)); !isTaken {
				return err
			}
		}
		return remote.MoveNamesTaken()
	})
}

// checkMoveTarget rejects a directory that leads back into the listing, where each moved file would be fetched
// again. The caller excludes only a subdirectory that it can recognize by its path.
func (s *Source) checkMoveTarget(d remoteDir, dir string) error {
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
	if strings.EqualFold(source, target) && d.isAlsoAt(dir) { // the server ignores case
		return remote.MovesOntoItself()
	}
	if below, ok := strings.CutPrefix(target, strings.TrimSuffix(source, "/")+"/"); ok && s.descends.Load() && dir != path.Join(d.dir, below) {
		return &remote.Failure{
			Cause:  remote.Unsupported,
			Reason: "--move-to leads through a link or another spelling into the directory from which the files are fetched",
			Remedy: "use --move-to " + printable(below),
		}
	}
	s.validMove.Store(&dir)
	return nil
}

// isAlsoAt reports whether another path is proven to name the directory, as on a server that ignores case. The
// proof is a subdirectory with a random name that it creates through one path and finds through the other.
func (d remoteDir) isAlsoAt(other string) bool {
	probe := "." + probeMark + "-" + rand.Text()
	if d.conn.Mkdir(path.Join(other, probe)) != nil {
		return false
	}
	_, err := d.conn.Lstat(d.path(probe))
	_ = d.conn.RemoveDirectory(path.Join(other, probe)) // an empty directory does no harm
	return err == nil
}

// move renames a file to a path on the server, unless that path is taken.
func (s *Source) move(d remoteDir, v remote.Version, to string) (isTaken bool, err error) {
	if isTaken, err = d.isTaken(to, true); isTaken || err != nil { // some servers replace a file in a rename
		return isTaken, err
	}
	current, err := s.verifyToRemove(d, v)
	if err != nil {
		return false, err
	}
	hasStat := current.presence == present
	if !hasStat {
		if isTaken, err = d.isTaken(to, hasStat); isTaken || err != nil {
			return isTaken, err
		}
	}
	refusal := d.conn.Rename(d.path(v.Name), to)
	if !isResponse(refusal) {
		return false, refusal
	}
	if isTaken, err = d.isTaken(to, hasStat); isTaken || err != nil {
		return isTaken, err
	}
	// Servers use various statuses for a missing directory. Another move may create it at the same time.
	mkdirErr := d.makeDirectory(path.Dir(to), hasStat)
	if _, isPathError := errors.AsType[*fs.PathError](mkdirErr); isPathError || isResponse(mkdirErr) {
		return false, d.refusal("create the directory "+printable(path.Dir(to)), mkdirErr)
	} else if mkdirErr != nil {
		return false, mkdirErr
	}
	if _, err := s.verifyToRemove(d, v); err != nil {
		return false, err
	}
	return false, d.fileFailure(v.Name, "move the file to "+printable(path.Dir(to)), d.conn.Rename(d.path(v.Name), to))
}

// isTaken reports whether a path on the server is known to exist. Without stat, it lists the path's directory.
func (d remoteDir) isTaken(to string, hasStat bool) (bool, error) {
	if !hasStat {
		entries, err := d.conn.ReadDir(path.Dir(to))
		if isResponse(err) {
			return false, nil
		}
		return slices.ContainsFunc(entries, func(st fs.FileInfo) bool { return strings.EqualFold(st.Name(), path.Base(to)) }), err
	}
	e, err := newEntry(d.conn.Lstat(to))
	if remote.CauseOf(err) != "" { // the rename reports the name
		return false, nil
	}
	return e.presence == present, err
}

// makeDirectory creates a directory on the server with its parents. Without stat, a refusal may mean that the
// directory exists, so only the next request shows the result.
func (d remoteDir) makeDirectory(dir string, hasStat bool) error {
	if hasStat {
		return d.conn.MkdirAll(dir)
	}
	for i, c := range dir + "/" {
		if c != '/' || i == 0 {
			continue
		}
		if err := d.conn.Mkdir(dir[:i]); err != nil && !isResponse(err) {
			return err
		}
	}
	return nil
}
