package each

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// workName returns the name of the work directory for the file with the given inbox path. The name
// is a hash of the path. Recovery can thus distinguish the input from files that a command created beside
// it: only the input's path has that hash.
func workName(path string) string {
	sum := sha256.Sum256([]byte(path))
	return hex.EncodeToString(sum[:16])
}

// workPath returns the location of an input relative to the parent of its work directory.
func workPath(path string) string { return workName(path) + "/" + path }

// maxEmbeddedBytes is the longest path that is stored as part of a directory entry.
const maxEmbeddedBytes = 200

// fitsInEntry reports whether the flat form of path leaves space for a prefix and a suffix in one
// directory entry. This is true for every path of format version 1.
func fitsInEntry(path string) bool {
	if !strings.Contains(path, "/") {
		return len(path) <= maxEmbeddedBytes
	}
	return len(path)+strings.Count(path, "%") <= maxEmbeddedBytes
}

// findInput returns the inbox path of the input in the work directory name, or "" if there is none.
func findInput(parent disk.Dir, name string) (string, error) {
	return findFile(parent, name, "", func(path string, kind fs.FileMode) bool {
		return kind.IsRegular() && workName(path) == name
	})
}

// findFile returns the path of the first non-directory below parent/name that matches, or "".
// A directory that may not be read is passed to match like a file.
func findFile(parent disk.Dir, name, prefix string, match func(path string, kind fs.FileMode) bool) (found string, err error) {
	d, err := parent.Sub(name, false)
	if prefix != "" && disk.IsNotPermitted(err) {
		if match(prefix, fs.ModeDir) {
			return prefix, nil
		}
		return "", nil
	}
	if err != nil {
		return "", err
	}
	err = disk.Each(d, func(e disk.Entry) (err error) {
		switch {
		case found != "":
		case e.Type.IsDir():
			found, err = findFile(d, e.Name, prefix+e.Name+"/", match)
		case match(prefix+e.Name, e.Type):
			found = prefix + e.Name
		}
		return err
	})
	return found, errors.Join(err, d.Close())
}

// removeTree removes a file or a directory with its contents, including read-only directories.
// It follows no symbolic link and does not enter another file system.
func removeTree(parent disk.Dir, name string) error {
	st, err := parent.Stat(name)
	if err != nil {
		return err
	}
	if !st.Mode.IsDir() {
		return parent.Remove(name)
	}
	if above, err := parent.Self(); err != nil || above.Dev != st.Dev {
		return errors.Join(err, parent.RemoveSub(name)) // fails for a mount point
	}
	makeWritable(filepath.Join(parent.Path(), name), st.Mode)
	d, err := parent.Sub(name, false)
	if err != nil {
		return err
	}
	err = disk.Each(d, func(e disk.Entry) error { return removeTree(d, e.Name) })
	if err := errors.Join(err, d.Close()); err != nil {
		return err
	}
	return parent.RemoveSub(name)
}

// makeWritable restores the owner's permissions on a directory. If that fails, the operation
// that needs them reports the error.
func makeWritable(path string, mode fs.FileMode) {
	if mode.IsDir() && mode&0o700 != 0o700 {
		_ = safepath.Chmod(path, mode|0o700)
	}
}

// checkInput returns fs.ErrNotExist if the command has removed its input or has replaced it with
// something that is not a regular file. It first undoes a chmod of the input's directories, which
// tar does when it extracts there.
func (in *input) checkInput() error {
	for i, c := range in.name {
		if c != '/' {
			continue
		}
		if st, err := in.dir.Stat(in.name[:i]); err == nil {
			makeWritable(filepath.Join(in.dir.Path(), in.name[:i]), st.Mode)
		}
	}
	st, err := in.dir.Stat(in.name)
	isOtherType := err == nil && !st.Mode.IsRegular()
	if isOtherType || errors.Is(err, spool.ErrUnsafe) {
		return fs.ErrNotExist
	}
	return err
}

// checkNoLeftovers returns errLeftFiles if the work directory has a file other than the input. Such a file may be all that
// the command has made of its input, as with gzip.
func (in *input) checkNoLeftovers() error {
	work := workName(in.path)
	if st, err := in.dir.Stat(work); err == nil {
		makeWritable(filepath.Join(in.dir.Path(), work), st.Mode)
	}
	isLeftover := func(path string, _ fs.FileMode) bool { return path != in.path }
	leftover, _ := findFile(in.dir, work, "", isLeftover) // the command may have removed the directory
	if leftover == "" {
		return nil
	}
	return fmt.Errorf("%w beside its input, such as %q, and the worker would delete them; make it write to an absolute path, or to $TMPDIR if they are temporary, "+
		"or use {result} and an invitation with --send", errLeftFiles, leftover)
}

// removeInput removes the input if it still exists. The next Sync of in.dir makes that durable.
func (in *input) removeInput() error {
	err := in.checkInput()
	if err != nil {
		return ignoreMissing(err)
	}
	return disk.RemoveIfExists(in.dir, in.name)
}

// removeInputDurably removes the input and syncs its directories.
func (in *input) removeInputDurably() error {
	if err := in.removeInput(); err != nil {
		return err
	}
	in.dir.MarkUnsynced(in.name)
	return in.dir.Sync()
}

// removeWorkDirDurably removes the input with its work directory, in which no command has run. That
// saves the sync of the work directory.
func (in *input) removeWorkDirDurably() error {
	if err := in.dir.Remove(in.name); err != nil { // an earlier call may have removed it
		return in.removeInputDurably()
	}
	if err := in.dir.RemoveSub(workName(in.path)); err != nil { // there is no work directory, or it has subdirectories
		return in.removeInputDurably()
	}
	return in.dir.Sync()
}

// deleteWorkDir removes a work directory after its input has been moved elsewhere. Any leftovers are
// deleted too, because the command can create them again from the input. If the directory cannot be
// removed, deleteWorkDir passes it to clearEntry and returns clearEntry's result.
func (s *store) deleteWorkDir(in *input) (kept string, err error) {
	name := workName(in.path)
	if err := removeTree(in.dir, name); err == nil {
		return "", nil
	}
	return s.clearEntry(in.dir, name)
}

// clearEntry clears an entry that holds no input. Empty directories are removed. Anything else may be
// the only copy of a file, so it moves to leftovers/, and clearEntry returns its new path. With
// Config.Cache it is deleted if possible, because no operator collects leftovers from a temporary directory.
func (s *store) clearEntry(parent disk.Dir, name string) (kept string, err error) {
	if parent.RemoveSub(name) == nil {
		return "", nil
	}
	if s.cache != nil && removeTree(parent, name) == nil {
		return "", nil
	}
	st, err := parent.Stat(name)
	if err != nil {
		return "", ignoreMissing(err)
	}
	if st.Mode.IsDir() {
		makeWritable(filepath.Join(parent.Path(), name), st.Mode)
		file, err := firstFile(parent, name)
		if hasNoFiles := err == nil && file == ""; hasNoFiles {
			if err := removeTree(parent, name); err == nil {
				return "", nil
			}
		}
	}
	return s.moveToLeftovers(parent, name, st.Mode.IsDir() && isWorkName(name))
}

func isWorkName(name string) bool {
	sum, err := hex.DecodeString(name)
	return err == nil && len(sum) == 16
}

// leftoversStamp is the layout of the time in the name of leftovers.
const leftoversStamp = "20060102T150405.000000Z"

// moveToLeftovers moves an entry to a new directory in leftovers/. If the entry is a work
// directory, it is itself renamed to leftovers/<time>.
func (s *store) moveToLeftovers(parent disk.Dir, name string, isWork bool) (kept string, err error) {
	dir, err := connector.DurableSub(s.each, leftoversDir) // opened each time: the operator may remove it
	if err != nil {
		return "", err
	}
	leftovers := disk.NewTree(dir)
	defer func() { err = errors.Join(err, leftovers.Close()) }()
	for {
		stamp := time.Now().UTC().Format(leftoversStamp)
		to := stamp
		if !isWork {
			to += "/" + name
		}
		err := leftovers.Put(parent, name, to, false)
		if err == nil {
			return filepath.Join(dir.Path(), stamp), leftovers.Sync()
		}
		if !errors.Is(err, fs.ErrExist) {
			return "", err
		}
	}
}
