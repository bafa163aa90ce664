package sftp

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/each"
)

// The values of each.Progress.Step.
const (
	stepRename  = "rename"   // the part is complete and may have been renamed
	stepInPlace = "in-place" // the saved name may hold the start of the file
)

// partName returns the hidden name under which a file is uploaded. It is short enough for any server.
func partName(f *each.File) string {
	dir, name := path.Split(f.Name)
	return dir + "." + strings.ToValidUTF8(name[:min(len(name), 100)], "") + "." + f.Fingerprint[:32] + ".part"
}

// upload is one call of Deliver. Its names are relative to the destination directory.
type upload struct {
	*Server
	conn   *conn
	file   *each.File
	part   string
	chosen string // the name that this upload has reserved, or ""
}

func (u *upload) path(name string) string { return path.Join(u.dir, name) }

func (u *upload) save(p each.Progress) error {
	if err := u.file.Save(p); err != nil {
		return localError{err}
	}
	return nil
}

// run delivers the file and returns its name on the server.
func (u *upload) run() (string, error) {
	if u.file.Progress.Step == stepRename {
		u.part = u.file.Progress.Upload
		if as, err := u.resume(); as != "" || err != nil {
			return as, err
		}
	}
	if u.cfg.InPlace {
		return u.writeInPlace()
	}
	if err := u.write(u.part, os.O_TRUNC); err != nil {
		return "", err
	}
	return u.rename()
}

// resume continues after a rename whose outcome is unknown. It returns "" if the upload must start again.
func (u *upload) resume() (string, error) {
	if err := u.checkDir(u.conn); err != nil { // otherwise an unmounted disk would put the file in doubt
		return "", err
	}
	// Look at the part first. If it is gone, the rename can no longer happen between the two checks.
	part, err := u.stat(u.part)
	if err != nil {
		return "", err
	}
	name := u.file.Progress.Name
	size, content, err := u.compare(name)
	switch {
	case err != nil:
		return "", err
	case size == u.file.Size && content == matches && part != nil: // OpenSSH renames with a link and an unlink
		_ = u.conn.Remove(u.path(u.part)) // a hidden leftover does no harm
		return name, nil
	case size == u.file.Size && content != differs && part == nil:
		return name, nil
	case part == nil:
		return "", &each.Failure{
			Cause: each.InDoubt, Reason: fmt.Sprintf("the rename to %s was interrupted, and the file is no longer on the server", name),
			Remedy: "ask the partner whether it arrived; `bucket-relay dead retry` sends it again, and `dead rm` discards it",
		}
	case part.Size() != u.file.Size || u.cfg.InPlace:
		return "", u.discardPart()
	}
	return u.rename()
}

// discardPart forgets the rename and removes the part. In the other order, a crash would put the file in doubt.
func (u *upload) discardPart() error {
	if err := u.save(each.Progress{}); err != nil {
		return err
	}
	_ = u.conn.Remove(u.path(u.part)) // the next upload truncates it
	return nil
}

// rename gives the complete part the first free name.
func (u *upload) rename() (string, error) {
	for _, name := range u.file.Names() {
		if free, err := u.reserve(name); err != nil {
			return "", err
		} else if !free {
			continue
		}
		if err := u.save(each.Progress{Name: name, Step: stepRename, Upload: u.part}); err != nil {
			return "", err
		}
		refusal := u.conn.Rename(u.path(u.part), u.path(name))
		if refusal == nil {
			return name, nil
		}
		if !isResponse(refusal) {
			return "", refusal
		}
		// SFTP reports only "failure" for a name that is taken.
		part, err := u.stat(u.part)
		if err != nil {
			return "", err
		}
		if part == nil { // the rename of a broken connection may have arrived late
			return u.resume()
		}
		if other, err := u.stat(name); err != nil {
			return "", err
		} else if other == nil {
			return "", u.renameRefused(refusal)
		}
	}
	return "", cmp.Or(u.discardPart(), error(errNoFreeName))
}

var errNoFreeName = &each.Failure{Cause: each.Conflict, Reason: "other files have the name and all its alternatives", Remedy: "ask the partner to remove some of them"}

// renameRefused removes the part and explains why the server refused to rename it to a free name.
func (u *upload) renameRefused(refusal error) error {
	full := u.checkSpace(u.conn)
	if err := cmp.Or(u.discardPart(), full, badName(refusal)); err != nil {
		return err
	}
	return &each.Failure{
		Cause: each.Unsupported, Reason: fmt.Sprintf("%s refuses to rename files in %s: %.200v", u.address, u.dir, refusal),
		Remedy: "ask the server's operator to allow renames, or use --in-place",
	}
}

// badName returns a Failure if err means that the server cannot have a file of this name. OpenSSH
// reports EINVAL and ENAMETOOLONG as a bad message.
func badName(err error) error {
	if !hasStatus(err, sftp.ErrSSHFxBadMessage) {
		return nil
	}
	return &each.Failure{Cause: each.Rejected, Reason: "the server does not accept the name", Remedy: "send the file again with a shorter or simpler name"}
}

// reserve reports whether a name is free, and keeps other deliveries of this process from choosing it.
// Some servers replace a file in a rename, against the protocol.
func (u *upload) reserve(name string) (free bool, err error) {
	u.release()
	if _, taken := u.reserved.LoadOrStore(name, true); taken {
		return false, nil
	}
	u.chosen = name
	st, err := u.stat(name)
	return st == nil, err
}

func (u *upload) release() {
	if u.chosen != "" {
		u.reserved.Delete(u.chosen)
		u.chosen = ""
	}
}

// writeInPlace writes under the final name. It overwrites only what an earlier attempt has written.
func (u *upload) writeInPlace() (string, error) {
	for _, name := range u.file.Names() {
		free, err := u.reserve(name)
		if err != nil {
			return "", err
		}
		saved := each.Progress{Name: name, Step: stepInPlace}
		if free {
			if err := u.save(saved); err != nil {
				return "", err
			}
			return name, u.write(name, os.O_EXCL)
		}
		if u.file.Progress != saved || u.chosen != name {
			continue
		}
		switch size, content, err := u.compare(name); {
		case err != nil:
			return "", err
		case content == matches && size == u.file.Size:
			return name, nil
		case content == matches:
			return name, u.write(name, os.O_TRUNC)
		}
	}
	return "", errNoFreeName
}

// write uploads the content and makes it durable if the server can. If the server responds with an
// error, write removes the incomplete file.
func (u *upload) write(name string, flag int) error {
	out, err := u.create(name, flag)
	if err != nil {
		return err
	}
	_, err = out.ReadFrom(localReader{io.NewSectionReader(u.file.Content, 0, u.file.Size)})
	if err == nil {
		if err = out.Sync(); hasStatus(err, sftp.ErrSSHFxOpUnsupported) || errors.Is(err, fs.ErrPermission) {
			err = nil
		}
	}
	if err = cmp.Or(err, out.Close()); err == nil && name == u.part { // the partner may take a file with its final name at once
		err = u.checkSize(name)
	}
	if err = u.failure(u.conn, err); err != nil && each.CauseOf(err) != each.Unreachable {
		_ = u.conn.Remove(u.path(name)) // the next attempt truncates it
	}
	if err != nil && each.CauseOf(err) == "" {
		return localError{err}
	}
	return err
}

func (u *upload) checkSize(name string) error {
	st, err := u.stat(name)
	if err != nil || st != nil && st.Size() == u.file.Size {
		return err
	}
	return &each.Failure{
		Cause: each.Damaged, Reason: "the uploaded file is missing on the server or has another size",
		Remedy: "ask the partner to leave files alone whose names begin with a dot",
	}
}

// create opens a file for writing, and creates its directories below the destination.
func (u *upload) create(name string, flag int) (*sftp.File, error) {
	flag |= os.O_WRONLY | os.O_CREATE
	out, err := u.conn.OpenFile(u.path(name), flag)
	if !errors.Is(err, fs.ErrNotExist) {
		return out, cmp.Or(badName(err), err)
	}
	if err := u.checkDir(u.conn); err != nil {
		return nil, err
	}
	for i, c := range name {
		if c != '/' {
			continue
		}
		refusal := u.conn.Mkdir(u.path(name[:i]))
		if refusal == nil {
			continue
		}
		switch st, err := u.conn.Stat(u.path(name[:i])); {
		case err != nil:
			return nil, cmp.Or(badName(refusal), refusal)
		case !st.IsDir():
			return nil, &each.Failure{Cause: each.Conflict, Reason: name[:i] + " on the server is not a directory", Remedy: "ask the partner to remove it"}
		}
	}
	return u.conn.OpenFile(u.path(name), flag)
}

// stat returns nil and no error if the name does not exist.
func (u *upload) stat(name string) (fs.FileInfo, error) {
	st, err := u.conn.Lstat(u.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return st, cmp.Or(badName(err), err)
}

// comparison says whether a file on the server holds the start of the local file.
type comparison int

const (
	differs comparison = iota // or does not exist
	matches
	unreadable // the server does not let this user read it
)

// compare reads a file on the server. Only a repeat needs that.
func (u *upload) compare(name string) (size int64, content comparison, err error) {
	st, err := u.stat(name)
	if st == nil || !st.Mode().IsRegular() || st.Size() > u.file.Size {
		return 0, differs, err
	}
	in, err := u.conn.Open(u.path(name))
	if isResponse(err) {
		return st.Size(), unreadable, nil
	}
	if err != nil {
		return 0, differs, err
	}
	defer func() { _ = in.Close() }() // opened for reading
	theirs, ours := make([]byte, min(st.Size(), 1<<20)), make([]byte, min(st.Size(), 1<<20))
	for at := int64(0); at < st.Size(); at += int64(len(ours)) {
		n := min(int64(len(ours)), st.Size()-at)
		if _, err := u.file.Content.ReadAt(ours[:n], at); err != nil {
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

// localReader marks the errors of the input. Its Size lets the library send writes concurrently.
type localReader struct{ *io.SectionReader }

func (r localReader) Read(p []byte) (int, error) {
	n, err := r.SectionReader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = localError{err}
	}
	return n, err
}
