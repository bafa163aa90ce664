package each

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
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

func (in *input) savedTagName() string { return savedTagPrefix + workName(in.path) }

// trackingID returns "" if the input is not tracked, or if its tag has not been read.
func (in *input) trackingID() spool.TrackingID { return spool.TrackingIDOf(in.tag) }

// identify reads the input's tag unless it is known.
func (in *input) identify() {
	if in.isIdentified {
		return
	}
	tag, err := readTag(in.dir, in.name)
	if err != nil {
		in.isUnreadable = true
		return
	}
	in.setTag(tag)
}

// saveTag reads the input's tag, and prepares the input for a command that replaces or removes
// it. The next Sync of in.dir makes the saved tag durable.
func (in *input) saveTag() error {
	f, err := in.dir.Open(in.name)
	if err != nil {
		return nil // the command cannot read the file either
	}
	in.setTag(f.Tag())
	in.original = f
	in.tag = withFileID(in.tag, in.fileID(f))
	if in.trackingID() == "" {
		return nil
	}
	// The first line of a tag lists the nodes that the file has passed. The saved tag has the input's path there instead,
	// which keeps it short enough for a symbolic link on every file system.
	name := in.path
	if !fitsInEntry(name) {
		name = path.Base(name)
	}
	err = in.dir.Symlink(name+strings.TrimPrefix(in.tag, spool.HopsOf(in.tag)), in.savedTagName())
	if disk.IsUnsupported(err) {
		return nil
	}
	in.hasSavedTag = true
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
func (in *input) closeOriginal() {
	if in.original != nil {
		_ = in.original.Close() // opened for reading
		in.original = nil
	}
}

// readSavedTag returns a saved tag and the path of its input. A long path is reduced to its last element.
func readSavedTag(dir disk.Dir, entry string) (inputPath, tag string, err error) {
	target, err := dir.Readlink(entry)
	inputPath, _, _ = strings.Cut(target, "\n")
	return cmp.Or(inputPath, strings.TrimPrefix(entry, savedTagPrefix)), target[len(inputPath):], err
}

// removeSavedTag removes the tag that saveTag has saved.
func (in *input) removeSavedTag() error {
	if !in.hasSavedTag {
		return nil
	}
	return disk.RemoveIfExists(in.dir, in.savedTagName())
}

// recoverTag identifies the input of an interrupted attempt, and returns its saved tag to it.
func (in *input) recoverTag() error {
	_, tag, err := readSavedTag(in.dir, in.savedTagName())
	if errors.Is(err, fs.ErrNotExist) {
		in.identify()
		return nil
	}
	if err != nil {
		return err
	}
	in.tag = tag
	in.isIdentified = true
	in.hasSavedTag = true
	in.restoreTag()
	return nil
}

// restoreTag returns its tag to an input that a command has replaced, as `sed -i` does. The input would
// otherwise lose its tracking id and its sender, and with the sender its place in the order. restoreTag also
// stores a file id that the runner has chosen, except in a file with other names, which may be other inputs.
func (in *input) restoreTag() {
	if in.tag == "" {
		return
	}
	f, err := in.dir.Open(in.name)
	if err != nil {
		return // the command has removed the input
	}
	defer func() { _ = f.Close() }() // opened for reading
	if in.trackingID() == "" && f.Opened().Links > 1 {
		return
	}
	stored := f.Tag()
	tag := withFileID(cmp.Or(stored, in.tag), spool.FileIDOf(in.tag))
	if tag == stored {
		return
	}
	if err := f.SetTag(tag); err == nil {
		_ = f.Sync() // the command's own changes are not durable either
	}
}

// needsRestore reports whether the command has replaced its input, or has removed a tracked input or its tag.
// The sender would otherwise retain a file that no operator can retry or discard.
func (in *input) needsRestore() (bool, error) {
	if in.original == nil {
		return false, nil
	}
	if in.checkInput() != nil && in.trackingID() != "" {
		return true, nil
	}
	st, err := in.dir.Stat(in.name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, spool.ErrUnsafe) {
		return false, err
	}
	if err == nil && st.Mode.IsRegular() && st.Ino != in.original.Opened().Ino { // the number of an open file is not reused
		in.wasReplaced = true
	}
	if in.wasReplaced || in.trackingID() == "" {
		return in.wasReplaced, nil
	}
	in.restoreTag()
	tag, _ := readTag(in.dir, in.name) // a copy replaces an input that cannot be read
	return spool.TrackingIDOf(tag) != in.trackingID(), nil
}

// restore recreates the input of an unsuccessful command from the file that saveTag has opened, if necessary.
func (in *input) restore() error {
	if needed, err := in.needsRestore(); !needed {
		return err
	}
	if st, err := in.dir.Stat(workName(in.path)); err == nil {
		makeWritable(filepath.Join(in.dir.Path(), workName(in.path)), st.Mode)
	}
	work, err := in.dir.Sub(workName(in.path), true)
	if err != nil {
		return err
	}
	return errors.Join(in.replaceWithOriginal(work), work.Close())
}

// replaceWithOriginal copies the original into the work directory, and durably renames the copy to the input's path.
func (in *input) replaceWithOriginal(work disk.Dir) error {
	const copyName = disk.NewPrefix + "input"
	if err := disk.RemoveIfExists(work, copyName); err != nil {
		return err
	}
	if err := errors.Join(in.copyOriginal(work, copyName), work.Sync()); err != nil {
		return err
	}
	if in.checkInput() != nil {
		// A leftover may occupy the input's path. Until the copy was durable, it may also have been the only copy.
		err := disk.Each(work, func(e disk.Entry) error {
			if e.Name == copyName {
				return nil
			}
			return removeTree(work, e.Name)
		})
		if err != nil {
			return err
		}
	}
	if err := in.dir.Put(work, copyName, in.name, true); err != nil {
		return err
	}
	return in.dir.Sync()
}

// copyOriginal writes a durable copy of the file that saveTag has opened.
func (in *input) copyOriginal(to disk.Dir, name string) (err error) {
	st, err := in.original.Stat()
	if err != nil {
		return err
	}
	f, err := to.Create(name, in.original.Opened().Mode.Perm()|0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := io.Copy(f, io.NewSectionReader(in.original, 0, st.Size)); err != nil {
		return err
	}
	if err := errors.Join(f.SetTag(in.tag), f.SetTimes(st.MTime)); err != nil {
		return err
	}
	return f.Sync()
}

// conflictSuffix matches what an inbox inserts into a name that is in use. See spool.SuffixedName.
var conflictSuffix = regexp.MustCompile(`~[0-9]+([./]|$)`)

// fileID returns the id in the input's tag. If the tag has none, it derives an id from what all copies of a
// file have in common: the first hop, the name at the sender, the modification time and the content.
// The derivation must never change, because runners of different versions must agree. It returns "" if the attempt is
// terminated meanwhile.
func (in *input) fileID(f disk.File) spool.FileID {
	if id := spool.FileIDOf(in.tag); id != "" {
		return id
	}
	st := f.Opened()
	sum, err := in.sumForID(f)
	if errors.Is(err, context.Canceled) {
		return ""
	}
	if err != nil {
		return spool.NewFileID([]byte(rand.Text())) // a shared id would make the consumer skip a file
	}
	name := in.path
	origin, _, _ := strings.Cut(spool.HopsOf(in.tag), ",")
	// An upload without hops may have the time of its arrival. Only its published name then
	// distinguishes it from a simultaneous upload of the same content.
	if origin != "" {
		name = in.nameAtSender()
	}
	return spool.NewFileID(fmt.Appendf(nil, "%s\n%s\n%d\n%s", origin, name, st.MTime.UnixNano(), sum))
}

// sumForID covers the whole content, because a consumer would skip a file that differs from another only outside a sample.
func (in *input) sumForID(f disk.File) (checksum, error) {
	size := f.Opened().Size
	if size <= maxSummedBytes {
		return checksumOf(f, false)
	}
	const stepBytes = 16 << 20
	buf := hashBuffers.Get().(*[128 << 10]byte)
	defer hashBuffers.Put(buf)
	h := sha256.New()
	for offset := int64(0); offset < size; offset += stepBytes {
		if in.kill != nil && in.kill.Err() != nil {
			return "", context.Canceled
		}
		if _, err := io.CopyBuffer(h, io.NewSectionReader(f, offset, stepBytes), buf[:]); err != nil {
			return "", err
		}
	}
	return checksum(hex.EncodeToString(h.Sum(nil))), nil
}

// nameAtSender returns the input's path without the number and the suffixes that an inbox may have added.
func (in *input) nameAtSender() string {
	dir, base := path.Split(in.path)
	if _, name, ok := spool.SplitNumberedName(base); ok {
		if _, err := in.inbox.Stat(relayDir + "/" + spool.NumberedFlag); err == nil {
			base = name
		}
	}
	return conflictSuffix.ReplaceAllString(dir+base, "$1")
}

// A copy of an inbox without extended attributes, as `rsync -a` makes it, has files without tags that
// senders still retain. The runner tracks such a file under a substitute id, which is derived from the
// file's path. A query reads the records of both ids.

const (
	// trackingFlag is a flag file that exists if the inbox acknowledges processed files. Package inbox creates it.
	trackingFlag = relayDir + "/acknowledge-processed"
	// substitutePrefix begins every substitute id. A tracking id that has it by chance is only treated more cautiously.
	substitutePrefix = "000000"
)

// substituteID returns the id under which a file without a tag is tracked.
func substituteID(path string) spool.TrackingID {
	return substitutePrefix + spool.NewTrackingID([]byte(path))[len(substitutePrefix):]
}

func isSubstitute(id spool.TrackingID) bool { return strings.HasPrefix(string(id), substitutePrefix) }

// tracksFiles reports whether senders may retain the files of an inbox.
func tracksFiles(inbox *disk.Tree) bool {
	_, err := inbox.Stat(trackingFlag)
	return !errors.Is(err, fs.ErrNotExist)
}

// setTag records the tag that was read from an input. An input without a tag gets a substitute id if its
// sender may retain it.
func (in *input) setTag(tag string) {
	if tag == "" && tracksFiles(in.inbox) {
		tag = spool.TrackingTag + string(substituteID(in.path))
	}
	in.tag = tag
	in.isIdentified = true
	in.isUnreadable = false
}

// removeDiscardedSubstitute is called when a file with the path succeeds. A query would otherwise report
// that file as discarded too. Both states are final, so an error is harmless.
func (s *store) removeDiscardedSubstitute(path string) {
	name := string(substituteID(path))
	if n, _ := readNote(s.notes, name); n.kind == noteDiscarded {
		_ = s.notes.Remove(name)
	}
}
