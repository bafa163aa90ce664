package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// writer is the [safepath.Disk] that writes one entry, which may be a directory.
type writer struct {
	safepath.OS
	entry Entry
	isNew bool
	sync  func(*os.File) error // of a file or directory; a test uses it to track what is durable
}

// write gives a new file or directory its name only after its content and permissions are durable. After an error, a
// path that was missing is missing again, because the next restore would trust an identity or a parent.
func (w writer) write() error {
	path := w.entry.Path
	w.isNew = !exists(path)
	if !w.isNew && w.entry.Kind != KindFile {
		return perm.WithDir(path, func(dir *os.File) error { return entryFile{dir, w}.Sync() })
	}
	return safepath.Replace(w, path, filepath.Join(filepath.Dir(path), safepath.PartialName()), 0o600, w.writeContent)
}

func (w writer) writeContent(to io.Writer) error {
	_, err := bytes.NewReader(w.entry.content).WriteTo(to) // writes nothing to a directory
	return err
}

func (w writer) Create(path string, mode fs.FileMode) (safepath.PartialFile, error) {
	if w.entry.Kind == KindFile {
		f, err := safepath.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
		return entryFile{f, w}, err
	}
	if err := safepath.Mkdir(path, 0o700); err != nil {
		return nil, err
	}
	dir, err := safepath.OpenDir(path)
	if err != nil {
		return nil, errors.Join(err, safepath.Remove(path))
	}
	return entryFile{dir, w}, nil
}

func (w writer) SyncDir(path string) error {
	err := perm.WithDir(path, w.sync)
	if err != nil && w.isNew {
		return errors.Join(err, safepath.Remove(w.entry.Path))
	}
	return err
}

// entryFile is an open entry. Sync also gives it its permissions.
type entryFile struct {
	*os.File
	w writer
}

func (f entryFile) Sync() error { return errors.Join(f.w.entry.apply(f.File), f.w.sync(f.File)) }

// trial finds out whether entries can be written, by writing them under temporary names. Mounts, owners, capabilities,
// support for ACLs and free space therefore count as they do in the restore.
type trial struct {
	paths []string // they stay until remove, so that their sizes add up
}

// write returns the reasons for which an entry cannot be written. A file gets zeros in place of its content.
func (t *trial) write(e Entry) (causes []error) {
	for _, account := range e.accounts() {
		if _, err := account.localID(); err != nil {
			causes = append(causes, err)
		}
	}
	if uid, _, err := e.LocalOwner(); err == nil && e.User.Name != "" && os.Geteuid() > 0 && uid != os.Geteuid() {
		causes = append(causes, fmt.Errorf("only root can restore the files of the user %s; run the command with sudo", e.User.Name))
	}
	if len(causes) > 0 {
		return causes
	}
	dir := nearestExisting(filepath.Dir(e.Path))
	if e.Kind != KindFile && exists(e.Path) {
		dir = e.Path
	}
	e.content = make([]byte, len(e.content))
	if err := t.create(dir, e); err != nil {
		return []error{explainWrite(dir, err)}
	}
	return nil
}

// canCreateIn reports whether this user can create its own files in a directory.
func (t *trial) canCreateIn(dir string) bool {
	own := Permissions{Mode: 0o600, User: Account{ID: os.Geteuid()}, Group: Account{ID: os.Getegid(), IsGroup: true}}
	return t.create(dir, Entry{Kind: KindFile, Permissions: own}) == nil
}

func (t *trial) create(dir string, e Entry) error {
	w := writer{entry: e, sync: func(*os.File) error { return nil }}
	path := filepath.Join(dir, safepath.PartialName())
	err := safepath.WritePartial(w, path, 0o600, w.writeContent)
	if err == nil {
		t.paths = append(t.paths, path)
	}
	return err
}

func (t *trial) remove() (err error) {
	for _, path := range t.paths {
		err = errors.Join(err, safepath.Remove(path))
	}
	return err
}

// explainWrite omits the temporary name from an error, so that all entries of a directory share one message.
func explainWrite(dir string, err error) error {
	step := "write"
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		step = failure.Op
		err = failure.Err
	}
	remedy := "provide a writable file system with free space there"
	switch {
	case errors.Is(err, fs.ErrPermission) && os.Geteuid() > 0:
		remedy = "run the command with sudo, or as the user and group of the saved node"
	case errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported):
		remedy = "provide a file system there on which this user can set owners and ACLs"
	}
	return fmt.Errorf("cannot %s the files in %s: %w; %s", verbOf(step), dir, err, remedy)
}

// verbOf describes the Op of a PathError.
func verbOf(op string) string {
	switch op {
	case "chown":
		return "set the owners of"
	case "chmod", perm.OpSetACL:
		return "set the permissions of"
	}
	return "write"
}
