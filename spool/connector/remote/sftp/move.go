package sftp

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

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
	hasStat, err := s.verifyToRemove(d, v)
	if err != nil {
		return false, err
	}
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
