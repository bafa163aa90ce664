package sftp

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// publish renames the complete part to the chosen name, or to the next one if that name is taken.
// If the part stays on the server, a repeat starts with the same name.
func (u *upload) publish() (string, error) {
	first := u.file.Progress
	name, err := u.renameToFreeName()
	if isStranded(err) {
		err = cmp.Or(u.save(first), err)
	}
	return name, err
}

func (u *upload) renameToFreeName() (string, error) {
	for {
		name := u.chosen
		refusal := u.renamePart(name)
		if refusal == nil {
			return name, nil
		}
		if !isResponse(refusal) {
			return "", refusal
		}
		part, err := u.stat(u.part)
		if err != nil {
			return "", err
		}
		if part.presence == absent { // the rename of a broken connection may have arrived late
			if done, err := u.hasArrived(name, absent); done || err != nil {
				return name, err
			}
		}
		if part.presence != present && errors.Is(refusal, fs.ErrNotExist) {
			return "", u.explainMissing(part.presence, refusal)
		}
		if err := u.tryNextName(part.presence, refusal); err != nil {
			return "", err
		}
	}
}

// explainMissing explains a rename for which the part or the directory of the final name is missing.
func (u *upload) explainMissing(part presence, refusal error) error {
	if err := u.check(); err != nil || !u.temp.hasDir() { // a missing directory would have taken the part with it
		return cmp.Or(err, u.vanished())
	}
	return u.withdrawPart(part, u.failure(u.conn, during("rename "+u.path(u.part)+" to "+u.path(u.chosen), refusal)))
}

// checkRenames keeps an account that may only create files from putting each file in doubt. After the
// first stranded part, it renames a temporary name that holds no file. A server that forbids renames
// says so instead of reporting that the file is missing.
func (d remoteDir) checkRenames(name string) error {
	if !d.hasStrandedPart.Load() || d.hasRenamed.Load() {
		return nil
	}
	unused := func(digit string) string { return d.temp.expand(path.Base(name), strings.Repeat(digit, idDigits)) }
	switch err := d.conn.Rename(d.path(unused("2")), d.path(unused("3"))); {
	case errors.Is(err, fs.ErrPermission), hasStatus(err, sftp.ErrSSHFxOpUnsupported):
		return &remote.Failure{
			Cause:          remote.Unsupported,
			MayConcernFile: true,
			Reason:         fmt.Sprintf("%s does not let user %s rename or remove files in %s", d.address, d.user, d.dir),
			Remedy:         "use --in-place, or ask the server's operator to allow renames",
		}
	case isResponse(err):
		return nil
	default:
		return err
	}
}

// tryNextName chooses another name after a rejected rename, if the chosen name is or may be taken. SFTP
// has no status for that. Otherwise it withdraws the part and returns the reason.
func (u *upload) tryNextName(part presence, refusal error) error {
	other, err := u.stat(u.chosen)
	if err != nil {
		return err
	}
	// A server that hides the part also hides other files.
	isFree := other.presence == absent && part == present
	lastNameMayBeFree := len(u.names) == 0 && other.presence != present
	if isFree || u.cfg.Overwrite || lastNameMayBeFree {
		return u.withdrawPart(part, u.renameRefused(refusal))
	}
	if err = u.chooseName(); remote.CauseOf(err) != "" {
		return u.withdrawPart(part, err)
	}
	return err
}

// renameRefused explains why the server has rejected a rename to a name that is not in the way.
func (u *upload) renameRefused(refusal error) error {
	if err := cmp.Or(u.checkSpace(u.conn), badName(refusal)); err != nil {
		return err
	}
	return &remote.Failure{
		Cause:          remote.Unsupported,
		MayConcernFile: true,
		Reason:         fmt.Sprintf("%s refuses to rename %s to %s (%s)", u.address, u.path(u.part), u.path(u.file.Name), statusText(refusal)),
		Remedy:         "ask the server's operator to allow renames and this name, or use --in-place",
	}
}

// renamePart gives the part its final name. It replaces a file only with Config.Overwrite.
func (u *upload) renamePart(name string) error {
	if !u.cfg.Overwrite {
		return u.rename(u.part, name)
	}
	if _, isAtomic := u.conn.HasExtension("posix-rename@openssh.com"); isAtomic {
		if err := u.conn.PosixRename(u.path(u.part), u.path(name)); !isResponse(err) {
			return err
		}
	}
	refusal := u.rename(u.part, name)
	if !isResponse(refusal) || errors.Is(refusal, fs.ErrNotExist) {
		return refusal
	}
	return u.replaceInTwoSteps(name, refusal)
}

// replaceInTwoSteps moves the old file aside and renames the part. If it removed the old file first, a
// server that forbids renames would be left with neither file.
func (u *upload) replaceInTwoSteps(name string, refusal error) error {
	u.replacing.Lock() // files can share the name for the old file
	defer u.replacing.Unlock()
	dir, base := path.Split(name)
	old := u.temp.fixed(dir + "replaced-" + base)
	_ = u.remove(old) // a leftover that stays makes the next rename fail
	if err := u.rename(name, old); isResponse(err) {
		return refusal
	} else if err != nil {
		return err
	}
	err := u.rename(u.part, name)
	if isResponse(err) {
		_ = u.rename(old, name) // the caller reports the first error
	} else if err == nil {
		_ = u.remove(old) // the next replacement tries again
	}
	return err
}
