package send

import (
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// errChanged is the error for a file that is still being written.
var errChanged = errors.New("the file changed while it was being sent; send it again when it is complete")

// file is an open file that is being sent. It is immutable after openFile, so the transmissions to
// several collectors may use it concurrently.
type file struct {
	*os.File
	stat   fs.FileInfo // taken before the file was opened
	mtime  time.Time   // unlike stat.ModTime(), correct after 2038 on 32-bit systems
	digest spool.Digest
}

// openFile opens a file and computes its digest, reporting to progress as it reads. It returns
// errChanged if the file is still being written. The caller must close the file.
func openFile(ctx context.Context, path string, progress Progress) (*file, error) {
	stat, err := statRegular(path)
	if err != nil {
		return nil, err
	}
	open, err := openNamed(path)
	if err != nil {
		return nil, err
	}
	f := &file{File: open, stat: stat}
	h := sha256.New()
	f.mtime, err = disk.ModTime(open)
	if err != nil {
		_ = f.Close() // read-only
		return nil, err
	}
	body := progressReader{f, func(upTo int64) { progress.Reading(path, upTo, stat.Size()) }}
	_, err = io.CopyBuffer(h, contextReader{ctx, io.NewSectionReader(body, 0, stat.Size())}, make([]byte, min(256<<10, stat.Size()+1)))
	if err = errors.Join(err, f.unchanged()); err != nil {
		_ = f.Close() // read-only
		return nil, err
	}
	h.Sum(f.digest[:0])
	return f, nil
}

// openNamed opens a file that the caller has named. An ordinary user's command follows any link, as cp and curl do.
func openNamed(path string) (*os.File, error) {
	if os.Geteuid() == 0 {
		return safepath.Open(path)
	}
	return os.Open(path)
}

// unchanged returns errChanged if the size or modification time has changed since the file was
// opened.
func (f *file) unchanged() error {
	now, err := f.Stat()
	if err != nil {
		return err
	}
	if now.Size() != f.stat.Size() || !now.ModTime().Equal(f.stat.ModTime()) {
		return errChanged
	}
	return nil
}

// withoutPath returns the cause of a file's error, for a message that already names the file.
func withoutPath(err error) error {
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		return pe.Err
	}
	return err
}

// statRegular follows symbolic links and rejects anything but a regular file. Call it before
// opening the file, because opening a FIFO would block.
func statRegular(path string) (fs.FileInfo, error) {
	stat, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case stat.IsDir():
		return nil, errors.New("a directory, not a regular file")
	case !stat.Mode().IsRegular():
		return nil, errors.New("not a regular file")
	}
	return stat, nil
}

// progressReader is an io.ReaderAt for a file that reports the offset reached by each read.
type progressReader struct {
	file *file
	upTo func(int64)
}

// ReadAt implements io.ReaderAt.
func (r progressReader) ReadAt(b []byte, off int64) (int, error) {
	n, err := r.file.ReadAt(b, off)
	r.upTo(off + int64(n))
	return n, err
}

// contextReader is a reader that fails once ctx has ended.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

// Read implements io.Reader.
func (r contextReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}
