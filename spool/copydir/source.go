package copydir

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	pageSize   = 1000
	bufferSize = 128 << 10
	// minCloneSize is the size from which a reflink is cheaper than a write.
	minCloneSize = 64 << 10
)

var readBuffers = sync.Pool{New: func() any { return new([bufferSize]byte) }}

// Source reads a directory tree. It implements [remote.Reader], and usually leaves out hidden names. The ETag of a version
// covers its size and its exact times.
type Source struct {
	Tree *disk.Tree
	// ChecksWriters makes Read treat a file that is open for writing as changed.
	ChecksWriters bool
	// IsTree includes hidden names, and the directories that have no file or subdirectory.
	IsTree bool

	finder *intake.Finder // knows which shares grant leases; may be nil
	evicts bool           // reads come from the disk, and not from the page cache
	held   disk.File      // if not nil, Read reads this open file, which may have lost its name
}

// List implements remote.Reader.
func (s Source) List(ctx context.Context, enter func(dir string) bool, page func([]remote.Entry) error) error {
	walk, err := s.Tree.Walk(nil)
	if err != nil {
		return err
	}
	walk.Skip = func(dir string) bool { return enter == nil || !enter(dir) }
	if s.IsTree {
		walk.Fills = func(e disk.Entry) bool { return e.Type.IsDir() || e.Type.IsRegular() }
	}
	var entries []remote.Entry
	var partial error
	err = disk.EachOf(walk, func(e disk.Entry) error {
		listed := remote.Entry{Version: remote.Version{Name: e.Name}}
		switch st, err := s.Tree.Stat(e.Name); {
		case spool.IsDirectory(e.Name):
			listed.Version = versionOf(e.Name, disk.Stat{})
		case errors.Is(err, fs.ErrNotExist), disk.IsOwn(err):
			return nil
		case e.Type.IsDir():
			listed.Kind = remote.Unlisted
			listed.Problem = rejection(intake.Unentered(e.Name).Text)
			partial = remote.ErrPartial
		case err != nil:
			listed.Kind = remote.Irregular
			listed.Problem = rejection(disk.RootCauseText(err))
		case !st.Mode.IsRegular():
			listed.Kind = remote.Irregular
			listed.Problem = rejection(disk.DescribeType(st.Mode))
		default:
			listed.Version = versionOf(e.Name, st)
		}
		entries = append(entries, listed)
		if len(entries) < pageSize {
			return ctx.Err()
		}
		defer func() { entries = entries[:0] }()
		return page(entries)
	})
	if err != nil {
		return err
	}
	return cmp.Or(page(entries), partial)
}

// Read implements remote.Reader. It compares only the ETag of v.
func (s Source) Read(ctx context.Context, v remote.Version, have *io.SectionReader, w io.Writer) error {
	if s.IsTree && spool.IsDirectory(v.Name) {
		return s.checkDirectory(v.Name)
	}
	if err := s.read(ctx, v, have, w); err != nil {
		return err
	}
	return s.checkUnchanged(v, w)
}

func (s Source) read(ctx context.Context, v remote.Version, have *io.SectionReader, w io.Writer) error {
	f, err := s.open(v)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // it was only read
	disk.KeepAccessTime(f)
	if s.evicts {
		disk.Evict(f)
	}
	if staged, ok := w.(*stagedWriter); ok {
		staged.begin(f)
	}
	var offset int64
	if have != nil {
		offset = have.Size()
	}
	buffer := readBuffers.Get().(*[bufferSize]byte)
	defer readBuffers.Put(buffer)
	for size := f.Opened().Size; offset < size; {
		n, err := f.ReadAt(buffer[:min(bufferSize, size-offset)], offset)
		if err != nil {
			return readError(err)
		}
		if _, err := w.Write(buffer[:n]); err != nil || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
		offset += int64(n)
		if endsSlice := offset%batchBytes < int64(n); endsSlice && hasChanged(f) {
			return remote.ErrChanged
		}
	}
	return nil
}

// hasChanged lets the read of a large file end early. checkUnchanged makes the final decision.
func hasChanged(f disk.File) bool {
	st, err := f.Stat()
	return err == nil && (st.Size != f.Opened().Size || !st.MTime.Equal(f.Opened().MTime))
}

// lacks reports whether a name is certainly no regular file now.
func (s Source) lacks(name string) bool {
	st, err := s.Tree.Stat(name)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, spool.ErrUnsafe)
	}
	return !st.Mode.IsRegular()
}

// checkUnchanged opens the file again, because only an open makes NFS ask its server. A lease blocks writers, so it is
// not held during the read.
func (s Source) checkUnchanged(v remote.Version, w io.Writer) error {
	f, err := s.open(v)
	if err != nil {
		return err
	}
	st := f.Opened()
	busy := false
	if s.ChecksWriters {
		busy, err = f.Writer()
	}
	if err != nil && s.finder != nil { // without any lease, the settle time is the evidence
		_ = f.Close() // it was not read
		busy = s.finder.IsOpenOnSMB(v.Name, st)
		if f, err = s.open(v); err != nil {
			return err
		}
	}
	defer func() { _ = f.Close() }() // it was not read
	if busy {
		return remote.ErrChanged
	}
	if staged, ok := w.(*stagedWriter); ok {
		staged.end(f)
	}
	return nil
}

// checkDirectory is Read for a directory, which may have got files since it was found.
func (s Source) checkDirectory(name string) error {
	dir, err := s.Tree.OpenDir(strings.TrimSuffix(name, "/"))
	if errors.Is(err, spool.ErrUnsafe) {
		return remote.ErrGone
	}
	if err != nil {
		return readError(err)
	}
	return dir.Close()
}

func (s Source) open(v remote.Version) (disk.File, error) {
	if !remote.IsRelativePath(v.Name) {
		return nil, remote.NotARelativePath()
	}
	f, err := s.openFile(v.Name)
	if err != nil {
		return nil, readError(err)
	}
	if ledger.StampOf(f.Opened()).String() != v.ETag {
		_ = f.Close() // it was not used
		return nil, remote.ErrChanged
	}
	return f, nil
}

func (s Source) openFile(name string) (disk.File, error) {
	if s.held == nil {
		return s.Tree.Open(name)
	}
	st, err := s.held.Stat()
	return reopened{s.held, st}, err
}

// reopened is a further use of an open file. Closing it leaves the file open.
type reopened struct {
	disk.File
	stat disk.Stat
}

func (f reopened) Opened() disk.Stat { return f.stat }
func (reopened) Close() error        { return nil }

func versionOf(name string, st disk.Stat) remote.Version {
	return remote.Version{Name: name, Size: st.Size, ModTime: st.MTime.UTC().Truncate(time.Second), ETag: ledger.StampOf(st).String()}
}

func readError(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return remote.ErrGone
	case errors.Is(err, io.EOF), errors.Is(err, spool.ErrInUse): // on Windows, a program that excludes readers counts as a writer
		return remote.ErrChanged
	}
	return unreadableError{rejection(disk.RootCauseText(err)), err}
}

func rejection(reason string) *remote.Failure {
	return &remote.Failure{Cause: remote.Rejected, Reason: reason}
}

// unreadableError is the failure of one file, with the system's error.
type unreadableError struct {
	failure *remote.Failure
	cause   error
}

func (e unreadableError) Error() string { return e.cause.Error() }
func (e unreadableError) Unwrap() error { return e.failure }

func (e unreadableError) reason() intake.Reason {
	why := intake.Unreadable(e.cause)
	if why.Code == intake.CodeDenied && !errors.Is(e.cause, fs.ErrPermission) {
		why.Code = "read-error"
		why.Remedy = "check the disk or share, and whether a program locks the files; each scan tries again"
	}
	return why
}

// handle is a directory that keeps its last subdirectory open, because consecutive files usually share their parents. Only
// Path is safe for concurrent use.
type handle struct {
	disk.Dir // nil while it is closed
	path     string
	shares   int // the users beyond the first
	last     *handle
	lastName string
}

func (h *handle) Path() string { return h.path }

// Unwrap returns the underlying directory.
func (h *handle) Unwrap() disk.Dir { return h.Dir }

// Sub never creates a directory.
func (h *handle) Sub(name string, _ bool) (disk.Dir, error) {
	if h.last == nil || h.lastName != name {
		sub, err := h.Dir.Sub(name, false)
		if err != nil {
			return nil, err
		}
		h.forget()
		h.last = &handle{Dir: sub, path: sub.Path()}
		h.lastName = name
	}
	h.last.shares++
	return h.last, nil
}

// forget makes the next Sub look up its name again.
func (h *handle) forget() {
	if h.last != nil {
		_ = h.last.Close() // it was only read
		h.last = nil
	}
}

func (h *handle) Close() error {
	if h.shares > 0 {
		h.shares--
		return nil
	}
	h.forget()
	dir := h.Dir
	h.Dir = nil
	return dir.Close()
}
