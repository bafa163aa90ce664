package sftp

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// The values of remote.Progress.Step.
const (
	stepRename  = "rename"   // the part is complete, and may have been closed and renamed
	stepInPlace = "in-place" // the saved name may hold the start of the file
)

// upload is one call of Deliver.
type upload struct {
	remoteDir
	file   *remote.File
	part   string   // the temporary name
	names  []string // the final names that are left to try
	chosen string   // the final name that this upload has reserved, or ""
}

var (
	errNoFreeName = &remote.Failure{
		Cause:  remote.Conflict,
		Reason: "other files have the name and all its alternatives",
		Remedy: "ask the partner to remove some of them, or use --overwrite",
	}
	errSameName = &remote.Failure{
		Cause:  remote.Busy,
		Reason: "another file with the same name is being uploaded",
		Remedy: "use --ordered to upload such files one after the other",
	}
)

// run delivers the file and returns its name on the server.
func (u *upload) run() (string, error) {
	if shared := u.sharedName(); shared != "" {
		if _, busy := u.exclusive.LoadOrStore(shared, true); busy {
			return "", errSameName
		}
		defer u.exclusive.Delete(shared)
	}
	defer u.release()
	if u.file.Progress.Step == stepRename {
		u.part = u.file.Progress.Upload
		u.names = u.candidates()
		if as, err := u.resume(); as != "" || err != nil {
			return as, err
		}
	}
	u.part = u.temp.expand(u.file.Name, u.file.Fingerprint[:idDigits])
	u.names = u.candidates()
	if u.cfg.InPlace {
		return u.writeInPlace()
	}
	if err := u.checkRenames(u.file.Name); err != nil {
		return "", err
	}
	if err := u.writePart(); err != nil {
		return "", err
	}
	as, err := u.publish()
	if isStranded(err) {
		u.hasStrandedPart.Store(true)
	}
	return as, err
}

// sharedName returns the name on the server that the upload of another file could write at the same
// time, or "" if there is none.
func (u *upload) sharedName() string {
	switch {
	case !u.temp.hasID():
		return u.temp.fixed(u.file.Name)
	case u.cfg.Overwrite:
		return u.file.Name
	}
	return ""
}

func (u *upload) candidates() []string {
	if u.cfg.Overwrite {
		return []string{u.file.Name}
	}
	return u.file.Names()
}

func (u *upload) save(p remote.Progress) error {
	if err := u.file.Save(p); err != nil {
		return localError{err}
	}
	return nil
}

// writePart uploads the part and chooses the final name. The progress is saved before the close, because
// some partners take a file as soon as it is closed.
func (u *upload) writePart() error {
	out, err := u.createPart()
	if err != nil {
		return err
	}
	if err := send(out, u.file); err != nil {
		return u.abort(out, u.part, err)
	}
	if err := u.chooseName(); err != nil {
		return u.abort(out, u.part, err)
	}
	closeErr := u.closePart(out)
	err = u.writeFailure(u.part, closeErr)
	if err != nil && !u.conn.isBroken {
		return cmp.Or(u.discardPart(), err)
	}
	return err
}

// closePart closes the part and compares its size.
func (u *upload) closePart(out *sftp.File) error {
	if err := out.Close(); err != nil {
		return err
	}
	return u.checkSize()
}

// createPart opens an empty part. It uses another ID if the part of an interrupted upload can be neither
// overwritten nor removed.
func (u *upload) createPart() (*sftp.File, error) {
	if u.temp.hasDir() { // otherwise the part is in the file's directory
		if err := u.makeParents(u.file.Name); err != nil && !isResponse(err) {
			return nil, err
		}
	}
	out, mayRemain, err := u.recreate(u.part)
	if mayRemain && u.temp.hasID() {
		var random [idDigits / 4]byte
		_, _ = rand.Read(random[:]) // never fails
		other := u.temp.expand(u.file.Name, fmt.Sprintf("%s%x", u.ownID(), random))
		if out, err := u.create(other, os.O_TRUNC); !isResponse(err) {
			u.part = other
			return out, err
		}
	}
	if bad := badName(err); bad != nil && u.temp == DefaultTempName { // otherwise the pattern may be at fault
		return nil, bad
	}
	if _, isNamed := errors.AsType[*requestError](err); isResponse(err) && !isNamed {
		err = &requestError{
			action: "create the temporary file " + u.path(u.part),
			err:    err,
			advice: "if the server accepts only certain names, use --temp-name or --in-place",
		}
	}
	return out, err
}

// ownID returns the digits with which every ID of this file begins.
func (u *upload) ownID() string { return u.file.Fingerprint[:idDigits/2] }

// checkSize verifies the size of the part if the server shows it. The rename detects a missing part.
func (u *upload) checkSize() error {
	part, err := u.stat(u.part)
	if err != nil || part.presence != present || part.Size() == u.file.Size {
		return err
	}
	return &remote.Failure{
		Cause:  remote.Damaged,
		Reason: fmt.Sprintf("the temporary file %s has %d bytes on the server instead of %d", u.path(u.part), part.Size(), u.file.Size),
		Remedy: "ask the partner to leave temporary files alone, or use --temp-name or --in-place",
	}
}

// chooseName reserves and saves the next name that is not known to be taken.
func (u *upload) chooseName() error {
	for len(u.names) > 0 {
		name := u.names[0]
		u.names = u.names[1:]
		switch state, err := u.reserve(name); {
		case err != nil:
			return err
		case state != present || u.cfg.Overwrite:
			return u.save(remote.Progress{Name: name, Step: stepRename, Upload: u.part})
		}
	}
	return errNoFreeName
}

// reserve keeps other deliveries of this process from choosing a name, and reports whether it is taken.
// Some servers replace a file in a rename, against the protocol.
func (u *upload) reserve(name string) (presence, error) {
	u.release()
	if _, taken := u.reserved.LoadOrStore(name, true); taken {
		return present, nil
	}
	u.chosen = name
	other, err := u.stat(name)
	if u.cfg.Overwrite && other.presence == present && other.IsDir() {
		err = &remote.Failure{Cause: remote.Conflict, Reason: name + " on the server is a directory", Remedy: "ask the partner to remove it"}
	}
	return other.presence, err
}

func (u *upload) release() {
	if u.chosen != "" {
		u.reserved.Delete(u.chosen)
		u.chosen = ""
	}
}

// resume continues after a close or a rename whose outcome is unknown. It returns "" if the upload must
// start again.
func (u *upload) resume() (string, error) {
	if err := u.check(); err != nil { // otherwise an unmounted disk would put the file in doubt
		return "", err
	}
	// Look at the part first. If it is gone, the rename can no longer happen between the two checks.
	part, err := u.statOwnPart()
	if err != nil {
		return "", err
	}
	name := u.file.Progress.Name
	switch done, err := u.hasArrived(name, part.presence); {
	case err != nil:
		return "", err
	case done:
		if part.presence == present { // OpenSSH renames with a link and an unlink
			_ = u.remove(u.part) // a leftover with a temporary name does no harm
		}
		return name, nil
	case part.presence == absent:
		return "", u.inDoubt("the upload was complete when it was interrupted, and neither " + u.path(u.part) + " nor " + u.path(name) + " holds it now")
	case u.cfg.InPlace, part.presence == present && part.Size() != u.file.Size:
		return "", u.withdrawPart(part.presence, nil)
	}
	if err := u.chooseName(); errors.Is(err, errNoFreeName) {
		return "", u.withdrawPart(part.presence, err)
	} else if err != nil {
		return "", err
	}
	return u.publish()
}

// statOwnPart describes the part of an earlier attempt. A name without an ID may hold another file by
// now, so such a part counts as absent unless its content matches.
func (u *upload) statOwnPart() (entry, error) {
	if !strings.Contains(u.part, u.ownID()) {
		if size, content, err := u.compare(u.part, u.file); err != nil || content != matches || size != u.file.Size {
			return entry{presence: absent}, err
		}
	}
	return u.stat(u.part)
}

// hasArrived reports whether an earlier rename has given the file this name.
func (u *upload) hasArrived(name string, part presence) (bool, error) {
	if u.cfg.Overwrite && part != absent { // the name may hold an older file with the same content
		return false, nil
	}
	size, content, err := u.compare(name, u.file)
	if err != nil || size != u.file.Size {
		return false, err
	}
	if content == unreadable {
		// The size is enough if the name was free and the part has gone.
		return part == absent && !u.cfg.Overwrite, nil
	}
	return content == matches, nil
}

// discardPart forgets the rename and removes the part. In the other order, a crash would put the file in doubt.
func (u *upload) discardPart() error {
	if err := u.save(remote.Progress{}); err != nil {
		return err
	}
	_ = u.remove(u.part) // the next upload replaces it
	return nil
}

// withdrawPart removes a complete part and returns why, so that the file can be uploaded again. If
// nothing shows that the part was still there, the partner may have taken it, and the file is in doubt.
func (u *upload) withdrawPart(part presence, why error) error {
	if part == present {
		if err := u.save(remote.Progress{}); err != nil {
			return err
		}
	}
	switch err := u.remove(u.part); {
	case errors.Is(err, fs.ErrNotExist):
		return u.vanished()
	case err == nil || part == present:
		return cmp.Or(u.save(remote.Progress{}), why)
	case isResponse(err):
		return u.stranded(why)
	default:
		return err
	}
}

// stranded describes a complete part that can be neither renamed, removed nor checked. If the rename may
// have failed because of the server, the progress stays, so that a repeat only tries the rename again.
func (u *upload) stranded(why error) error {
	if f, ok := errors.AsType[*remote.Failure](why); ok && (f.MayConcernFile || f.Cause == remote.Full) {
		return &remote.Failure{
			Cause:          f.Cause,
			MayConcernFile: f.MayConcernFile,
			MayBeDelivered: true,
			Reason:         f.Reason + ", and this user may not remove or check the complete upload",
			Remedy:         f.Remedy + "; before `bucket-relay dead retry`, ask the partner whether the file arrived",
		}
	}
	return u.inDoubt("the upload to " + u.path(u.part) + " is complete, but the server does not let this user rename, remove or check it")
}

func isStranded(err error) bool {
	f, ok := errors.AsType[*remote.Failure](err)
	return ok && f.MayBeDelivered
}

func (u *upload) vanished() error {
	return u.inDoubt("the upload to " + u.path(u.part) + " was complete, but the file has vanished before its rename")
}

func (u *upload) inDoubt(reason string) error {
	return &remote.Failure{
		Cause:  remote.InDoubt,
		Reason: reason,
		Remedy: "ask the partner whether it arrived; `bucket-relay dead retry` sends it again, and `dead rm` discards it; " +
			"if the partner takes each file as soon as it is closed, use --in-place",
	}
}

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
