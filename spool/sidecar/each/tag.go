package each

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A command may replace or remove its input, and the tracking id is then lost with the input's tag. While
// a command runs, the runner therefore keeps the input open, and saves a tracked input's tag beside the work directory.
// The saved tag is removed before the runner moves or removes the input.

// savedTagPrefix precedes the name of a work directory in the name of a saved tag.
const savedTagPrefix = ".tag."

func isSavedTag(e disk.Entry) bool {
	return e.Type == fs.ModeSymlink && strings.HasPrefix(e.Name, savedTagPrefix)
}

func (t *input) savedTagName() string { return savedTagPrefix + workName(t.path) }

// trackingID returns "" if the input is not tracked, or if its tag has not been read.
func (t *input) trackingID() spool.TrackingID { return spool.TrackingIDOf(t.tag) }

// identify reads the input's tag unless it is known.
func (t *input) identify() {
	if t.isIdentified {
		return
	}
	tag, err := readTag(t.dir, t.name)
	if t.isUnreadable = err != nil; err == nil {
		t.setTag(tag)
	}
}

// saveTag reads the input's tag, and prepares the input for a command that replaces or removes
// it. The next Sync of t.dir makes the saved tag durable.
func (t *input) saveTag() error {
	f, err := t.dir.Open(t.name)
	if err != nil {
		return nil // the command cannot read the file either
	}
	t.setTag(f.Tag())
	t.original, t.tag = f, withFileID(t.tag, t.fileID(f))
	if t.trackingID() == "" {
		return nil
	}
	// The path replaces the hops. The result is short enough for a symbolic link on every file system.
	name := t.path
	if !fitsInEntry(name) {
		name = path.Base(name)
	}
	err = t.dir.Symlink(name+strings.TrimPrefix(t.tag, spool.HopsOf(t.tag)), t.savedTagName())
	if t.hasSavedTag = !disk.IsUnsupported(err); !t.hasSavedTag {
		return nil
	}
	return err
}

// withFileID adds a file id to a tag that has none.
func withFileID(tag string, id spool.FileID) string {
	if id == "" || spool.FileIDOf(tag) != "" {
		return tag
	}
	rest := strings.TrimSuffix(tag, spool.DuplicateTag) // stays the last line
	return rest + spool.FileIDTag + string(id) + tag[len(rest):]
}

// closeOriginal closes the file that saveTag has opened. NFS keeps a removed file under another name while it is open.
func (t *input) closeOriginal() {
	if t.original != nil {
		_ = t.original.Close() // opened for reading
		t.original = nil
	}
}

// readSavedTag returns a saved tag and the path of its input. A long path is reduced to its last element.
func readSavedTag(dir disk.Dir, entry string) (inputPath, tag string, err error) {
	target, err := dir.Readlink(entry)
	inputPath, _, _ = strings.Cut(target, "\n")
	return cmp.Or(inputPath, strings.TrimPrefix(entry, savedTagPrefix)), target[len(inputPath):], err
}

// removeSavedTag removes the tag that saveTag has saved.
func (t *input) removeSavedTag() error {
	if !t.hasSavedTag {
		return nil
	}
	return disk.RemoveIfExists(t.dir, t.savedTagName())
}

// recoverTag identifies the input of an interrupted attempt, and returns its saved tag to it.
func (t *input) recoverTag() error {
	_, tag, err := readSavedTag(t.dir, t.savedTagName())
	if errors.Is(err, fs.ErrNotExist) {
		t.identify()
		return nil
	}
	if err != nil {
		return err
	}
	t.tag, t.isIdentified, t.hasSavedTag = tag, true, true
	t.restoreTag()
	return nil
}

// restoreTag returns its tag to an input that a command has replaced, as `sed -i` does. The input would
// otherwise lose its tracking id and its sender, and with the sender its place in the order. restoreTag also
// stores a file id that the runner has chosen, except in a file with other names, which may be other inputs.
func (t *input) restoreTag() {
	if t.tag == "" {
		return
	}
	f, err := t.dir.Open(t.name)
	if err != nil {
		return // the command has removed the input
	}
	defer func() { _ = f.Close() }() // opened for reading
	if t.trackingID() == "" && f.Opened().Links > 1 {
		return
	}
	stored := f.Tag()
	if tag := withFileID(cmp.Or(stored, t.tag), spool.FileIDOf(t.tag)); tag != stored && f.SetTag(tag) == nil {
		_ = f.Sync() // the command's own changes are not durable either
	}
}

// needsRestore reports whether the command has replaced its input, or has removed a tracked input or its tag.
// The sender would otherwise retain a file that no operator can retry or discard.
func (t *input) needsRestore() (bool, error) {
	if t.original == nil {
		return false, nil
	}
	if t.checkInput() != nil && t.trackingID() != "" {
		return true, nil
	}
	st, err := t.dir.Stat(t.name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, spool.ErrUnsafe) {
		return false, err
	}
	if err == nil && st.Mode.IsRegular() && st.Ino != t.original.Opened().Ino { // the number of an open file is not reused
		t.wasReplaced = true
	}
	if t.wasReplaced || t.trackingID() == "" {
		return t.wasReplaced, nil
	}
	t.restoreTag()
	tag, _ := readTag(t.dir, t.name) // a copy replaces an input that cannot be read
	return spool.TrackingIDOf(tag) != t.trackingID(), nil
}

// restore recreates the input of an unsuccessful command from the file that saveTag has opened, if necessary.
func (t *input) restore() error {
	if needed, err := t.needsRestore(); !needed {
		return err
	}
	if st, err := t.dir.Stat(workName(t.path)); err == nil {
		makeWritable(filepath.Join(t.dir.Path(), workName(t.path)), st.Mode)
	}
	work, err := t.dir.Sub(workName(t.path), true)
	if err != nil {
		return err
	}
	const copyName = disk.NewPrefix + "input"
	if err = disk.RemoveIfExists(work, copyName); err == nil {
		err = errors.Join(t.copyOriginal(work, copyName), work.Sync())
	}
	if err == nil && t.checkInput() != nil { // the leftovers may be the only copy until now, and may occupy the input's path
		err = disk.Each(work, func(e disk.Entry) error {
			if e.Name == copyName {
				return nil
			}
			return removeTree(work, e.Name)
		})
	}
	if err == nil {
		err = t.dir.Put(work, copyName, t.name, true)
	}
	if err == nil {
		err = t.dir.Sync()
	}
	return errors.Join(err, work.Close())
}

// copyOriginal writes a durable copy of the file that saveTag has opened.
func (t *input) copyOriginal(to disk.Dir, name string) error {
	st, err := t.original.Stat()
	if err != nil {
		return err
	}
	f, err := to.Create(name, t.original.Opened().Mode.Perm()|0o600)
	if err != nil {
		return err
	}
	if _, err = io.Copy(f, io.NewSectionReader(t.original, 0, st.Size)); err == nil {
		err = errors.Join(f.SetTag(t.tag), f.SetTimes(st.MTime))
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
