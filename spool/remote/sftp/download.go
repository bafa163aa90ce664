package sftp

import (
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/remote"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Read implements remote.Source.
func (s *Source) Read(ctx context.Context, v remote.Version, have *io.SectionReader, w io.Writer) error {
	dl := &download{source: s, version: v, out: w, sum: crc32.New(castagnoli)}
	if have != nil {
		var err error
		if dl.length, err = io.Copy(dl.sum, io.NewSectionReader(have, 0, have.Size())); err != nil {
			return err
		}
		dl.isResumed = dl.length > 0
	}
	return s.handles.share(func() error {
		err := s.with(ctx, dl.run)
		if err != nil && dl.mayBeConsumed {
			return remote.Opened(err)
		}
		return err
	})
}

// download is one call of Source.Read.
type download struct {
	directory
	source    *Source
	version   remote.Version
	out       io.Writer
	isResumed bool

	before        attributes  // of the name before the open, or from the listing if the server has no stat
	length        int64       // of the content that the caller has
	sum           hash.Hash32 // of that content
	skip          int64       // the next bytes that the caller already has
	mayBeConsumed bool
}

// run verifies the version, opens the file, reads it, checks the handle, and closes it. Only then may it use the
// name again.
func (dl *download) run(d directory) (err error) {
	dl.directory = d
	name := dl.version.Name
	if dl.before, err = dl.source.verifyToRead(d, dl.version, dl.isResumed); err != nil { // an open would follow a link, and block on a pipe
		return err
	}
	in, err := d.conn.Open(d.path(name))
	if isResponse(err) {
		return dl.openFailure(err)
	}
	if dl.mayBeConsumed = true; err != nil {
		return err
	}
	var handle handleState
	if err = dl.receive(in); err == nil {
		handle = dl.checkHandle(in)
	}
	d.conn.checkResponse(in.Close())
	if isResponse(err) {
		return d.refusal("read the file", err)
	}
	if err != nil {
		return err
	}
	if err = dl.checkContent(handle); err == nil {
		dl.source.quirks.recordRead(dl.version, dl.before)
	}
	dl.mayBeConsumed = errors.Is(err, remote.ErrDoubtful)
	return err
}

// openFailure describes an error response to the open.
func (dl *download) openFailure(err error) error {
	err, isMissing := dl.fileFailure(dl.version.Name, "read the file", err), errors.Is(err, fs.ErrNotExist)
	if !isMissing || errors.Is(err, remote.ErrGone) {
		return err
	}
	return &remote.Failure{
		Cause: remote.Conflict, Reason: dl.address + " lists the file, but reports it as missing when it is opened",
		Remedy: "ask the partner whether the file has already been collected, or leave it out with --exclude",
	}
}

// receive passes the rest of the file to the caller.
func (dl *download) receive(in *sftp.File) error {
	start := dl.length
	err := dl.newReader(in, dl, start).readToEnd()
	if isResponse(err) && dl.isResumed && dl.length == start && !dl.hasStatedLength() { // the server cannot seek
		dl.skip = start
		err = dl.newReader(in, dl, 0).readToEnd()
	}
	if isResponse(err) && dl.length > 0 && dl.hasStatedLength() { // the server has dropped the file after its last byte
		return nil
	}
	return err
}

func (dl *download) newReader(in *sftp.File, out io.Writer, offset int64) *reader {
	return &reader{conn: dl.conn, in: in, out: out, offset: offset, size: max(dl.version.Size, dl.before.size)}
}

// Write passes on the bytes that the caller lacks.
func (dl *download) Write(p []byte) (int, error) {
	skipped := int(min(dl.skip, int64(len(p))))
	if dl.skip -= int64(skipped); skipped == len(p) {
		return skipped, nil
	}
	n, err := dl.out.Write(p[skipped:])
	_, _ = dl.sum.Write(p[skipped:][:n]) // never fails
	dl.length += int64(n)
	return skipped + n, err
}

// hasStatedLength reports whether the content has the size from the listing or from the stat. A size of 0 counts
// only if both have it.
func (dl *download) hasStatedLength() bool {
	if dl.length == 0 {
		return dl.version.Size == 0 && dl.before.size == 0
	}
	return dl.length == dl.version.Size || dl.length == dl.before.size
}

// handleState is what an open file shows after its last byte. At most one of the flags is set.
type handleState struct {
	size        int64 // 0 if unknown
	isStable    bool  // it holds the downloaded content
	isRewritten bool  // it holds other content
}

// checkHandle reads the file again if its size or time has changed. Many servers look up the name to respond to
// fstat, and in a mailbox the name may already belong to the next message. Only the content tells the two apart.
func (dl *download) checkHandle(in *sftp.File) handleState {
	st, err := in.Stat()
	if dl.conn.checkResponse(err); err != nil {
		return handleState{}
	}
	now := attributesOf(st)
	if now == dl.before || now == (attributes{}) {
		return handleState{size: now.size, isStable: now == dl.before}
	}
	sum := crc32.New(castagnoli)
	again := dl.newReader(in, sum, 0)
	err = again.readToEnd()
	if dl.conn.checkResponse(err); err != nil || again.offset == 0 && dl.length > 0 && now.size > 0 { // it can be read only once
		return handleState{size: now.size}
	}
	isSame := again.offset == dl.length && sum.Sum32() == dl.sum.Sum32()
	return handleState{size: now.size, isStable: isSame, isRewritten: !isSame}
}

// checkContent returns the result of a download that has reached the end of the file and closed it.
func (dl *download) checkContent(handle handleState) error {
	isStated := dl.hasStatedLength()
	if isStated && handle.isStable {
		return nil
	}
	after, err := dl.statFile(dl.version.Name)
	if !errors.Is(err, remote.ErrGone) && remote.CauseOf(err) == "" {
		dl.conn.checkResponse(err)
	}
	exists := err == nil && after.presence == present
	var now attributes
	if exists {
		now = attributesOf(after)
	}
	// Some servers put the current time into every stat. It then differs from the listing too.
	trustsTime := dl.before.modTime == dl.version.ModTime.Unix() || handle.isRewritten
	hasChanged := exists && (now.size != dl.before.size || now.modTime != dl.before.modTime && trustsTime)
	hasGrown := hasChanged && !isStated && now.size >= dl.length
	isIncomplete := !isStated && (dl.isResumed || dl.length < max(dl.version.Size, dl.before.size))
	lengths := fmt.Sprintf("%s lists the file with %d bytes, but has sent %d bytes", dl.address, dl.version.Size, dl.length)
	// A larger file may also be the next message of a mailbox. ProFTPD has no mailboxes, and stops early in a growing file.
	isSameFile := now.size == dl.length || handle.size == dl.length || dl.conn.isProFTPD()
	switch {
	case hasChanged && handle.isRewritten, hasGrown && isSameFile:
		return remote.ErrChanged
	case handle.isRewritten, isStated && hasChanged && now.size == dl.length:
		return remote.Doubtful("the file on " + dl.address + " has changed during its download")
	case isStated:
		return nil
	case isIncomplete && exists && !hasChanged:
		return &remote.Failure{
			Cause: remote.Damaged, Reason: fmt.Sprintf("%s lists the file with %d bytes, but sends another number of bytes", dl.address, dl.version.Size),
			Remedy: "if this persists, ask the server's operator to turn off any conversion during downloads",
		}
	case isIncomplete, hasGrown, hasChanged && !handle.isStable:
		return remote.Doubtful(lengths)
	case dl.before.size > 0 && (handle.size > dl.before.size || !handle.isStable && dl.conn.isBroken): // it may have been growing
		return remote.Doubtful(lengths)
	}
	return nil // the server creates or converts the content on demand
}
