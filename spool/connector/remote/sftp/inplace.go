package sftp

import (
	"cmp"
	"os"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// writeInPlace writes under the final name. Without Config.Overwrite, it replaces only what an earlier
// attempt has demonstrably written.
func (u *upload) writeInPlace() (string, error) {
	var firstRefusal error
	for _, name := range u.names {
		state, err := u.reserve(name)
		if err != nil {
			return "", err
		}
		var out *sftp.File
		switch own := (remote.Progress{Name: name, Step: stepInPlace}); {
		case u.cfg.Overwrite:
			out, _, err = u.recreate(name)
		case state != present:
			if out, err = u.createNew(own, state); isResponse(err) && badName(err) == nil && u.mayBeHidden(state) {
				firstRefusal = cmp.Or(firstRefusal, during("create "+u.path(name), err))
				err = u.save(remote.Progress{}) // a repeat must start with the first name
			}
		case u.file.Progress == own && u.chosen == name:
			var done bool
			if out, done, err = u.reopen(name); done {
				return name, nil
			}
		}
		if err != nil {
			return "", cmp.Or(badName(err), during("create "+u.path(name), err))
		}
		if out != nil {
			return name, u.fill(out, name)
		}
	}
	return "", cmp.Or(firstRefusal, error(errNoFreeName))
}

// createNew creates a file whose name is not known to be taken.
func (u *upload) createNew(own remote.Progress, state presence) (*sftp.File, error) {
	if state == unknown { // a repeat could not recognize the file, so there is no progress to save
		return u.create(own.Name, os.O_EXCL)
	}
	if err := u.save(own); err != nil {
		return nil, err
	}
	out, err := u.create(own.Name, os.O_EXCL)
	if hasStatus(err, sftp.ErrSSHFxOpUnsupported) && !u.mayBeHidden(state) { // some servers lack exclusive creation
		return u.create(own.Name, os.O_TRUNC)
	}
	return out, err
}

// mayBeHidden reports whether a name may be taken although the server has not shown it. A server that
// hides files from a write-only account also hides their directory.
func (u *upload) mayBeHidden(state presence) bool {
	if state == unknown {
		return true
	}
	dir, err := u.stat(".")
	return err == nil && dir.presence != present
}

// reopen continues with the name that an interrupted attempt has saved. It returns no file if the
// upload is done or needs another name.
func (u *upload) reopen(name string) (out *sftp.File, done bool, err error) {
	size, content, err := u.compare(name, u.file)
	if err != nil || content != matches || size == u.file.Size {
		return nil, err == nil && content == matches, err
	}
	out, mayRemain, err := u.recreate(name)
	if mayRemain {
		return nil, false, nil
	}
	return out, false, err
}

// fill writes and closes a file with its final name. It does not check the size, because the partner may
// take the file at once. If the server responds with an error, fill removes the incomplete file.
func (u *upload) fill(out *sftp.File, name string) error {
	if err := send(out, u.file); err != nil {
		return u.abort(out, name, err)
	}
	err := u.writeFailure(name, out.Close())
	if err != nil && !u.conn.isBroken {
		_ = u.remove(name) // the next attempt replaces it or takes another name
	}
	return err
}
