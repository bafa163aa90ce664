package sftp

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/remote"
)

// packetBytes is the size of the library's read requests.
const packetBytes = 32 << 10

// Read implements remote.Source. SFTP has no checksums, so it uses only the size of have.
func (s *Source) Read(ctx context.Context, v remote.Version, have *io.SectionReader, w io.Writer) error {
	return s.with(ctx, func(d directory) error {
		if err := d.verify(v); err != nil { // an open would follow a link, and block on a pipe
			return err
		}
		in, err := d.conn.Open(d.path(v.Name))
		if err != nil {
			return d.fileFailure(v.Name, "read the file", err)
		}
		dl := &download{in: in, out: w, size: v.Size}
		if have != nil {
			dl.offset = have.Size()
		}
		if err = dl.run(); err == nil || errors.Is(err, errTooLong) {
			err = d.checkDownload(v, dl, err == nil)
		}
		if closeErr := in.Close(); closeErr != nil && !isResponse(closeErr) {
			d.conn.isBroken = true
		}
		return d.fileFailure(v.Name, "read the file", err)
	})
}

// checkDownload returns nil if a download that has ended holds the whole of v.
func (d directory) checkDownload(v remote.Version, dl *download, reachedEnd bool) error {
	err := d.verify(v)
	if errors.Is(err, remote.ErrGone) {
		// Some servers remove a file as soon as it has been read, so this copy may be the only one.
		st, statErr := dl.in.Stat()
		if err = nil; statErr == nil && !versionOf(v.Name, st).Same(v) {
			err = remote.ErrChanged
		}
	}
	if err == nil && (!reachedEnd || dl.offset != v.Size) {
		return &remote.Failure{
			Cause: remote.Damaged, Reason: fmt.Sprintf("%s lists the file with %d bytes, but sends another number of bytes", d.address, v.Size),
			Remedy: "if this persists, ask the server's operator to turn off any conversion during downloads",
		}
	}
	return err
}

var (
	errTooLong   = errors.New("the file is longer than its listed size")
	errShortRead = errors.New("the server has sent less than a whole packet")
)

// download copies an open file from an offset to its end.
type download struct {
	in           *sftp.File
	out          io.Writer
	offset, size int64
}

// run keeps 64 requests in flight for a file of several packets, which is all that an SSH channel allows.
func (dl *download) run() error {
	if dl.size-dl.offset > packetBytes {
		if _, err := dl.in.Seek(dl.offset, io.SeekStart); err != nil {
			return err
		}
		if _, err := dl.in.WriteTo(dl); !errors.Is(err, errShortRead) {
			return err
		}
	}
	packet := make([]byte, min(packetBytes, max(dl.size-dl.offset, 0)+1))
	for {
		n, readErr := io.ReaderAt(dl.in).ReadAt(packet, dl.offset) // repeats a short read
		if _, err := dl.Write(packet[:n]); err != nil && !errors.Is(err, errShortRead) {
			return err
		}
		if readErr == io.EOF { // not errors.Is, because the error of a broken connection wraps io.EOF
			return nil
		}
		if readErr != nil {
			return readErr
		}
	}
}

// Write passes on the data of one response. A server may send less than it was asked for. File.WriteTo
// would then skip the missing bytes, so Write stops it with errShortRead.
func (dl *download) Write(p []byte) (int, error) {
	if dl.offset+int64(len(p)) > dl.size {
		return 0, errTooLong
	}
	n, err := dl.out.Write(p)
	if dl.offset += int64(n); err != nil {
		return n, localError{err}
	}
	if n < packetBytes && dl.offset < dl.size {
		return n, errShortRead
	}
	return n, nil
}
