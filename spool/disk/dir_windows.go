package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/windows"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// osDir is a directory held open by its handle. It implements NTFSDir. All of its handles share reading, writing and
// deletion, so they obstruct only a program that shares nothing. Modes and owners are left to the inherited ACL.
type osDir struct {
	f    *os.File
	path string
}

// listAccess is the access of an open directory.
const listAccess = windows.FILE_LIST_DIRECTORY | windows.FILE_TRAVERSE

// Open opens a directory by path. It follows symbolic links, because the operator chose the path.
func Open(path string) (Dir, error) {
	h, err := openForListing(path)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: translate(err)}
	}
	d := &osDir{os.NewFile(uintptr(h), path), path}
	st, err := d.Self()
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if !st.Mode.IsDir() {
		return nil, errors.Join(d.fail("open", "", windows.ERROR_DIRECTORY), d.Close())
	}
	return FromNTFS(d), nil
}

func openForListing(path string) (windows.Handle, error) {
	name, err := ExtendedPath(path)
	if err != nil {
		return windows.InvalidHandle, err
	}
	return windows.CreateFile(name, listAccess|windows.FILE_READ_ATTRIBUTES,
		shareAll, nil, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
}

// ExtendedPath returns the form of a directory's path that may exceed 260 characters. It appends the names unchanged.
func ExtendedPath(dir string, names ...string) (*uint16, error) {
	path, err := filepath.Abs(dir)
	switch {
	case err != nil:
		return nil, err
	case strings.HasPrefix(path, `\\?\`), strings.HasPrefix(path, `\\.\`):
	case strings.HasPrefix(path, `\\`):
		path = `\\?\UNC` + path[1:]
	default:
		path = `\\?\` + path
	}
	for _, name := range names {
		path = strings.TrimSuffix(path, `\`) + `\` + name
	}
	return windows.UTF16PtrFromString(path)
}

func (d *osDir) Path() string { return d.path }
func (d *osDir) Close() error { return d.f.Close() }

// fail returns nil if err is nil.
func (d *osDir) fail(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: filepath.Join(d.path, name), Err: err}
}

// control calls use with the handle of f, which stays valid meanwhile.
func control(f *os.File, use func(windows.Handle) error) error {
	conn, err := f.SyscallConn()
	if err == nil && conn.Control(func(h uintptr) { err = use(windows.Handle(h)) }) != nil {
		return os.ErrClosed
	}
	return err
}

// open opens an entry. The name "." means the directory itself.
func (d *osDir) open(name string, how opening) (*os.File, error) {
	if name == "." {
		name = ""
	}
	var h windows.Handle
	if err := control(d.f, func(dir windows.Handle) (err error) { h, err = openAt(dir, name, how); return err }); err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(h), filepath.Join(d.path, name)), nil
}

// withEntry calls use with a handle of the entry itself, even if that is a link.
func (d *osDir) withEntry(name string, how opening, use func(windows.Handle) error) error {
	how.options |= windows.FILE_OPEN_REPARSE_POINT
	f, err := d.open(name, how)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // nothing is buffered
	return control(f, use)
}

func (d *osDir) Stat(name string) (st Stat, err error) {
	err = d.withEntry(name, opening{}, func(h windows.Handle) (err error) { st, err = statHandle(h); return err })
	return st, d.fail("stat", name, err)
}

func (d *osDir) Self() (Stat, error) { return osFile{File: d.f}.Stat() }

func (d *osDir) SetOwner(fs.FileMode, int) error { return nil }

func (d *osDir) Rename(name string, to Dir, newName string) error {
	return d.giveName("rename", name, windows.DELETE, to, newName, func(h, dir windows.Handle) error {
		err := renameHandle(h, dir, newName, true)
		if errors.Is(err, fs.ErrPermission) && mayReplace(dir, newName) {
			return spool.ErrInUse // Windows reports an open target as "access denied"
		}
		return err
	})
}

// mayReplace reports whether a file exists, and neither its permissions nor its attributes prevent its replacement.
func mayReplace(dir windows.Handle, name string) bool {
	h, err := openAt(dir, name, opening{access: windows.DELETE, options: windows.FILE_OPEN_REPARSE_POINT})
	if err != nil {
		return errors.Is(err, spool.ErrInUse)
	}
	defer func() { _ = windows.CloseHandle(h) }()
	st, err := statHandle(h)
	return err == nil && st.Mode.IsRegular() && st.Mode&0o200 != 0
}

func (d *osDir) RenameNew(name string, to Dir, newName string) error {
	return d.giveName("renamenew", name, windows.DELETE, to, newName, func(h, dir windows.Handle) error {
		return renameHandle(h, dir, newName, false)
	})
}

func (d *osDir) Link(name string, to Dir, newName string) error {
	return d.giveName("link", name, windows.FILE_WRITE_ATTRIBUTES, to, newName, func(h, dir windows.Handle) error {
		return translate(setName(h, dir, newName, fileLinkInformation, 0))
	})
}

// giveName calls do with the handles of an entry and of the target directory. Write-through makes NTFS flush its
// journal before the call returns, as MOVEFILE_WRITE_THROUGH does. Callers still sync the directory.
func (d *osDir) giveName(op, name string, access uint32, to Dir, newName string, do func(h, dir windows.Handle) error) error {
	t, err := unwrapOSDir(to)
	if err != nil {
		return err
	}
	err = d.withEntry(name, opening{access: access, options: windows.FILE_WRITE_THROUGH}, func(h windows.Handle) error {
		return control(t.f, func(dir windows.Handle) error { return do(h, dir) })
	})
	if err != nil {
		return &os.LinkError{Op: op, Old: filepath.Join(d.path, name), New: filepath.Join(t.path, newName), Err: err}
	}
	return nil
}

// Symlink is unsupported, because only some accounts may create symbolic links. All accounts thus run the same code.
func (d *osDir) Symlink(_, name string) error { return d.fail("symlink", name, errors.ErrUnsupported) }

func (d *osDir) Readlink(name string) (string, error) {
	if _, err := d.Stat(name); err != nil {
		return "", err
	}
	return "", d.fail("readlink", name, errors.ErrUnsupported)
}

func (d *osDir) SetLinkTime(name string, _ time.Time) error {
	return d.fail("utimens", name, errors.ErrUnsupported)
}

func (d *osDir) Remove(name string) error {
	return d.fail("remove", name, d.withEntry(name, opening{access: windows.DELETE, options: windows.FILE_NON_DIRECTORY_FILE}, removeHandle))
}

func (d *osDir) RemoveSub(name string) error {
	return d.fail("rmdir", name, d.withEntry(name, opening{access: windows.DELETE, options: windows.FILE_DIRECTORY_FILE}, removeHandle))
}

func (d *osDir) Sub(name string, create bool) (Dir, error) {
	how := opening{access: listAccess, options: windows.FILE_DIRECTORY_FILE}
	if create {
		how.disposition = windows.FILE_OPEN_IF
	}
	if create && strings.HasPrefix(name, ".") && !strings.HasPrefix(name, NewPrefix) {
		how.attributes = windows.FILE_ATTRIBUTE_HIDDEN
	}
	f, err := d.open(name, how)
	if errors.Is(err, errLink) || errors.Is(err, windows.ERROR_DIRECTORY) {
		return nil, fmt.Errorf("%w: %s is a symbolic link or not a directory", spool.ErrUnsafe, filepath.Join(d.path, name))
	}
	if err != nil {
		return nil, d.fail("open", name, err)
	}
	return &osDir{f, filepath.Join(d.path, name)}, nil
}

func (d *osDir) List() (Lister, error) {
	f, err := d.open(".", opening{access: listAccess, options: windows.FILE_DIRECTORY_FILE})
	if err != nil {
		return nil, d.fail("list", "", err)
	}
	return reparseLister{osLister{f}}, nil
}

// reparseLister gives a reparse point the type that Stat reports. Package os lists both a junction and a cloud file as
// irregular.
type reparseLister struct{ osLister }

func (l reparseLister) Next(n int) ([]Entry, error) {
	entries, err := l.osLister.Next(n)
	for i, e := range entries {
		if e.Type&fs.ModeIrregular == 0 {
			continue
		}
		if st, err := (&osDir{f: l.f}).Stat(e.Name); err == nil {
			entries[i].Type = st.Mode.Type()
		}
	}
	return entries, err
}

func (d *osDir) Sync() error { return safepath.Sync(d.f) }

// SyncAll is unsupported, because only an administrator may flush a volume.
func (d *osDir) SyncAll() error { return errors.ErrUnsupported }

func (d *osDir) Space() (Space, error) { return SpaceAt(d.path) }

// SpaceAt returns the space of the volume that holds the directory at path, within the quota of the process's user.
func SpaceAt(path string) (Space, error) {
	name, err := ExtendedPath(path, "")
	if err != nil {
		return Space{}, &fs.PathError{Op: "GetDiskFreeSpaceEx", Path: path, Err: err}
	}
	var free, total uint64
	if err := windows.GetDiskFreeSpaceEx(name, &free, &total, nil); err != nil {
		return Space{}, &fs.PathError{Op: "GetDiskFreeSpaceEx", Path: path, Err: err}
	}
	return Space{FreeBytes: int64(free), TotalBytes: int64(total)}, nil
}

func (d *osDir) Truncate(name string, size int64) error {
	return d.fail("truncate", name, d.withEntry(name, opening{access: windows.FILE_GENERIC_WRITE}, func(h windows.Handle) error {
		return translate(windows.Ftruncate(h, size))
	}))
}

func (d *osDir) ClearReadOnly(name string) error {
	return d.fail("chmod", name, d.withEntry(name, opening{access: windows.FILE_WRITE_ATTRIBUTES}, func(h windows.Handle) error {
		return setBasicInfo(h, basicInfo{attributes: windows.FILE_ATTRIBUTE_NORMAL})
	}))
}

func (d *osDir) ListedName(name string) (string, error) {
	pattern, err := ExtendedPath(d.path, name)
	if err := errors.Join(err, checkEntryName(name)); err != nil {
		return "", d.fail("find", name, err)
	}
	var found windows.Win32finddata
	h, err := windows.FindFirstFile(pattern, &found)
	if err != nil {
		return "", d.fail("find", name, err)
	}
	return windows.UTF16ToString(found.FileName[:]), windows.FindClose(h)
}

func (d *osDir) IsInUse(name string) bool {
	return errors.Is(d.withEntry(name, opening{access: windows.DELETE}, func(windows.Handle) error { return nil }), spool.ErrInUse)
}
