package sftp

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// remoteDir is the directory of the URL, as seen through one connection. The names in its methods are
// relative to it.
type remoteDir struct {
	*Server
	conn *conn
}

func (d remoteDir) path(name string) string { return path.Join(d.dir, name) }

func (d remoteDir) remove(name string) error { return d.conn.Remove(d.path(name)) }

func (d remoteDir) rename(from, to string) error {
	err := d.conn.Rename(d.path(from), d.path(to))
	if err == nil {
		d.hasRenamed.Store(true)
	}
	return err
}

// presence says whether a name exists on the server.
type presence int

const (
	absent presence = iota
	present
	unknown // the server does not let this user check it
)

// entry describes a name on the server. FileInfo is nil unless the name is present.
type entry struct {
	presence presence
	fs.FileInfo
}

func newEntry(st fs.FileInfo, err error) (entry, error) {
	switch {
	case err == nil:
		return entry{present, st}, nil
	case errors.Is(err, fs.ErrNotExist):
		return entry{presence: absent}, nil
	case isResponse(err) && badName(err) == nil:
		return entry{presence: unknown}, nil
	}
	return entry{}, cmp.Or(badName(err), err)
}

// stat describes a name. It follows a symbolic link only if the server rejects the request lstat.
func (d remoteDir) stat(name string) (entry, error) {
	if e, err := newEntry(d.conn.Lstat(d.path(name))); err != nil || e.presence != unknown {
		return e, err
	}
	return newEntry(d.conn.Stat(d.path(name)))
}

// check returns a Failure if the directory is known not to exist.
func (d remoteDir) check() error { return d.checkWith("create it, or correct the URL") }

// checkWith is like check, with another remedy.
func (d remoteDir) checkWith(remedy string) error {
	st, err := d.conn.Stat(d.dir)
	switch {
	case err == nil && !st.IsDir():
		return d.missing(remedy)
	case errors.Is(err, fs.ErrNotExist):
		// A server that hides everything from a write-only account also hides the home directory.
		if _, err = d.conn.Stat("."); err == nil {
			return d.missing(remedy)
		}
	}
	if isResponse(err) {
		return nil
	}
	return err
}

func (d remoteDir) missing(remedy string) error {
	remedy += "; a path that begins with /~/ is relative to the home directory"
	if home, err := d.conn.Getwd(); err == nil {
		remedy += ", which is " + printable(home) + "; in a chroot, the path starts at the chroot"
	}
	return &remote.Failure{Cause: remote.Missing, Reason: d.address + " has no directory " + d.dir, Remedy: remedy}
}

// create opens a file for writing, and creates its directories below the destination.
func (d remoteDir) create(name string, flag int) (*sftp.File, error) {
	flag |= os.O_WRONLY | os.O_CREATE
	out, err := d.conn.OpenFile(d.path(name), flag)
	if !errors.Is(err, fs.ErrNotExist) {
		return out, err
	}
	if err := d.check(); err != nil {
		return nil, err
	}
	refusal := d.makeParents(name)
	if refusal != nil && !isResponse(refusal) {
		return nil, refusal
	}
	if out, err = d.conn.OpenFile(d.path(name), flag); errors.Is(err, fs.ErrNotExist) {
		err = cmp.Or(refusal, err)
	}
	return out, err
}

// recreate is create for a name that may hold an obsolete file. Some servers let a user remove a file
// but not overwrite it, which is the default of ProFTPD. mayRemain reports that the server has rejected
// both requests, so that an obsolete file may be in the way.
func (d remoteDir) recreate(name string) (out *sftp.File, mayRemain bool, err error) {
	out, refusal := d.create(name, os.O_TRUNC)
	if !isResponse(refusal) {
		return out, false, refusal
	}
	old, err := d.stat(name)
	if err != nil {
		return nil, false, refusal
	}
	if old.presence == present && old.IsDir() {
		return nil, false, refusal
	}
	if err := d.remove(name); isResponse(err) {
		return nil, !errors.Is(err, fs.ErrNotExist), refusal
	} else if err != nil {
		return nil, false, err
	}
	out, err = d.create(name, os.O_TRUNC)
	return out, false, err
}

// makeParents creates the directories in a name. If it returns an error response, the directory may exist
// all the same, because some servers hide it.
func (d remoteDir) makeParents(name string) (firstRefusal error) {
	for i, c := range name {
		if c != '/' {
			continue
		}
		refusal := d.conn.Mkdir(d.path(name[:i]))
		if refusal == nil {
			continue
		}
		switch e, err := newEntry(d.conn.Stat(d.path(name[:i]))); {
		case err != nil:
			return err
		case e.presence != present:
			firstRefusal = cmp.Or(firstRefusal, during("create the directory "+d.path(name[:i]), refusal))
		case !e.IsDir():
			return &remote.Failure{
				Cause:  remote.Conflict,
				Reason: name[:i] + " on the server is not a directory",
				Remedy: "ask the partner to remove it",
			}
		}
	}
	return firstRefusal
}

// send writes the content, and makes it durable if the server can.
func send(out *sftp.File, f *remote.File) error {
	if _, err := out.ReadFrom(localReader{io.NewSectionReader(f.Content, 0, f.Size)}); err != nil {
		return err
	}
	if err := out.Sync(); !hasStatus(err, sftp.ErrSSHFxOpUnsupported) && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}

// writeFailure describes an error of an upload. It must be called before the file is removed, because
// the removal hides a full disk.
func (d remoteDir) writeFailure(name string, err error) error {
	return d.failure(d.conn, during("write "+d.path(name), err))
}

// abort ends an upload that has failed, and describes the error. It removes the file before it closes it,
// because some partners take every closed file.
func (d remoteDir) abort(out *sftp.File, name string, err error) error {
	if err = d.writeFailure(name, err); d.conn.isBroken {
		return err
	}
	refusal := d.remove(name)
	if err := out.Close(); err != nil && !isResponse(err) {
		d.conn.isBroken = true
	} else if refusal != nil {
		_ = d.remove(name) // some servers cannot remove an open file; the next attempt deals with a leftover
	}
	return err
}

// localReader marks the errors of the input. Its Size lets the library send writes concurrently.
type localReader struct{ *io.SectionReader }

func (r localReader) Read(p []byte) (int, error) {
	n, err := r.SectionReader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = localError{err}
	}
	return n, err
}

// comparison says whether a file on the server holds the start of the local file.
type comparison int

const (
	differs comparison = iota // or is not known to exist
	matches
	unreadable // the server does not let this user read it
)

// compare reads a file on the server. Only a repeat needs that.
func (d remoteDir) compare(name string, f *remote.File) (size int64, content comparison, err error) {
	st, err := d.stat(name)
	if st.presence != present || !st.Mode().IsRegular() || st.Size() > f.Size {
		return 0, differs, err
	}
	in, err := d.conn.Open(d.path(name))
	if isResponse(err) {
		return st.Size(), unreadable, nil
	}
	if err != nil {
		return 0, differs, err
	}
	defer func() { _ = in.Close() }() // opened for reading
	theirs := make([]byte, min(st.Size(), 1<<20))
	ours := make([]byte, min(st.Size(), 1<<20))
	for at := int64(0); at < st.Size(); at += int64(len(ours)) {
		n := min(int64(len(ours)), st.Size()-at)
		if _, err := f.Content.ReadAt(ours[:n], at); err != nil {
			return 0, differs, localError{err}
		}
		switch _, err := in.ReadAt(theirs[:n], at); {
		case isResponse(err):
			return st.Size(), unreadable, nil
		case err != nil:
			return 0, differs, err
		case !bytes.Equal(ours[:n], theirs[:n]):
			return st.Size(), differs, nil
		}
	}
	return st.Size(), matches, nil
}
