package sftp

import (
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"sync"

	"github.com/pkg/sftp"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Read implements remote.Source.
func (s *Source) Read(ctx context.Context, v remote.Version, have *io.SectionReader, w io.Writer) error {
	dl := &download{source: s, version: v, out: w, sum: crc32.New(castagnoli)}
	if have != nil {
		var err error
		dl.length, err = io.Copy(dl.sum, io.NewSectionReader(have, 0, have.Size()))
		if err != nil {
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
	remoteDir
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
func (dl *download) run(d remoteDir) (err error) {
	dl.remoteDir = d
	name := dl.version.Name
	dl.before, err = dl.source.verifyToRead(d, dl.version, dl.isResumed) // an open would follow a link, and block on a pipe
	if err != nil {
		return err
	}
	in, err := d.conn.Open(d.path(name))
	if isResponse(err) {
		return dl.openFailure(err)
	}
	dl.mayBeConsumed = true // also if the response was lost
	if err != nil {
		return err
	}
	err = dl.receive(in)
	if _, isLocal := errors.AsType[localError](err); isLocal {
		d.conn.isBroken = true // a mailbox may take a close for a finished download, so the connection ends instead
		return err
	}
	var handle handleState
	if err == nil {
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
	isMissing := errors.Is(err, fs.ErrNotExist)
	err = dl.fileFailure(dl.version.Name, "read the file", err)
	if !isMissing || errors.Is(err, remote.ErrGone) {
		return err
	}
	return &remote.Failure{
		Cause:  remote.Conflict,
		Reason: dl.address + " lists the file, but reports it as missing when it is opened",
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
	dl.skip -= int64(skipped)
	if skipped == len(p) {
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

// isShort reports whether the content has no stated size, and is shorter than one of them.
func (dl *download) isShort() bool {
	return !dl.hasStatedLength() && dl.length < max(dl.version.Size, dl.before.size)
}

// handleState is what an open file shows after its last byte.
type handleState struct {
	content handleContent
	size    int64 // 0 if unknown
}

// handleContent says whether an open file still holds the downloaded content.
type handleContent int

const (
	contentUnknown   handleContent = iota // the server has no usable fstat
	contentStable                         // it does
	contentRewritten                      // it holds other content
	contentSpent                          // the file could be read only once, which suggests a mailbox
)

// checkHandle reads the file again if its size or time has changed. Many servers look up the name to respond to
// fstat, and in a mailbox the name may already belong to the next message. Only the content distinguishes the two.
func (dl *download) checkHandle(in *sftp.File) handleState {
	st, err := in.Stat()
	dl.conn.checkResponse(err)
	if err != nil {
		return handleState{}
	}
	now := attributesOf(st)
	switch now {
	case dl.before:
		return handleState{contentStable, now.size}
	case attributes{}:
		return handleState{}
	}
	sum := crc32.New(castagnoli)
	again := dl.newReader(in, sum, 0)
	err = again.readToEnd()
	dl.conn.checkResponse(err)
	wasEmptiedEarly := now.size == 0 && dl.isShort()
	switch {
	case err == nil && again.offset == dl.length && sum.Sum32() == dl.sum.Sum32():
		return handleState{contentStable, now.size}
	case err != nil, again.offset == 0 && !wasEmptiedEarly:
		return handleState{contentSpent, now.size}
	}
	return handleState{contentRewritten, now.size}
}

// checkContent returns the result of a download that has reached the end of the file and closed it.
func (dl *download) checkContent(handle handleState) error {
	isStated := dl.hasStatedLength()
	isStable := handle.content == contentStable
	isRewritten := handle.content == contentRewritten
	if isStated && isStable {
		return nil
	}
	size, hasChanged := dl.checkName(isRewritten)
	hasGrown := hasChanged && !isStated && size >= dl.length
	// A larger file may also be the next message of a mailbox. ProFTPD has no mailboxes, and stops early in a growing file.
	isSameFile := handle.content != contentSpent && (size == dl.length || handle.size == dl.length || dl.conn.isProFTPD())
	isUnchecked := !isStable && dl.conn.isBroken
	mayBeGrowing := dl.before.size > 0 && (handle.size > dl.before.size || isUnchecked)
	switch {
	case hasChanged && isRewritten, hasGrown && isSameFile:
		return remote.ErrChanged
	case isRewritten, isStated && hasChanged && size == dl.length:
		return remote.Doubtful("the file on " + dl.address + " has changed during its download")
	case isStated:
		return nil
	case dl.isShort(), dl.isResumed, hasGrown, hasChanged && !isStable, mayBeGrowing:
		// An unchanged name is no second copy, because some mailboxes keep listing a file that they have handed out.
		return remote.Doubtful(fmt.Sprintf("%s lists the file with %d bytes, but has sent %d bytes", dl.address, dl.version.Size, dl.length))
	}
	return nil // the server creates or converts the content on demand
}

// checkName reports whether the name has other attributes than before the open, and returns its size.
func (dl *download) checkName(isRewritten bool) (size int64, hasChanged bool) {
	e, err := dl.statFile(dl.version.Name)
	if !errors.Is(err, remote.ErrGone) && remote.CauseOf(err) == "" {
		dl.conn.checkResponse(err)
	}
	if err != nil || e.presence != present {
		return 0, false
	}
	// Some servers put the current time into every stat. It then differs from the listing too.
	trustsTime := dl.before.modTime == dl.version.ModTime.Unix() || isRewritten
	now := attributesOf(e)
	hasNewTime := trustsTime && now.modTime != dl.before.modTime
	return now.size, now.size != dl.before.size || hasNewTime
}

const (
	// packetBytes is the size of the largest read request that every server must support.
	packetBytes = 32 << 10
	// maxInFlight is the number of read requests that fill the window of an SSH channel.
	maxInFlight = 64
)

// errEndOfFile is the server's report of the end of a file. The error of a broken connection wraps io.EOF too.
var errEndOfFile = errors.New("end of file")

var packetBuffers = sync.Pool{New: func() any { return new([packetBytes]byte) }}

// reader copies an open file. Like OpenSSH's sftp, it sends its requests in the order of their offsets, and has
// several in flight only within the expected size. The library's File.WriteTo sends a stat first, and reads far
// beyond the end. Mailbox servers tolerate neither.
type reader struct {
	conn   *conn
	in     *sftp.File
	out    io.Writer
	offset int64 // of the next byte for out
	size   int64 // the expected size; the file may have any other
}

// readToEnd returns nil when the server has reported the end of the file.
func (r *reader) readToEnd() error {
	before := r.conn.watchdog.requests.Load()
	err := r.readPacket()
	if err == nil {
		// A server that sends less than a packet has needed several requests. Smaller requests leave no gaps.
		requests := max(r.conn.watchdog.requests.Load()-before, 1)
		if err = r.readAhead(max(packetBytes/requests, 1)); isResponse(err) { // the server may allow one request at a time
			err = nil
		}
	}
	for err == nil {
		err = r.readPacket()
	}
	if errors.Is(err, errEndOfFile) {
		return nil
	}
	return err
}

func (r *reader) readPacket() error {
	c := newChunk(r.offset, packetBytes)
	c.read(r.in)
	return r.write(c)
}

// readAhead reads up to the expected size with several requests in flight. It leaves none in flight.
func (r *reader) readAhead(chunkBytes int64) (err error) {
	var inFlight []*chunk
	for next := r.offset; err == nil && r.offset < r.size; inFlight = inFlight[1:] {
		for ; next < r.size && len(inFlight) < maxInFlight; next += chunkBytes {
			inFlight = append(inFlight, r.request(next, min(chunkBytes, r.size-next)))
		}
		err = r.write(inFlight[0])
	}
	for _, c := range inFlight {
		<-c.done
	}
	return err
}

// request starts to read a chunk. It returns when no later request can overtake this one.
func (r *reader) request(offset, length int64) *chunk {
	select {
	case <-r.conn.watchdog.sent: // left by an earlier request
	default:
	}
	c := newChunk(offset, length)
	go c.read(r.in) // readAhead waits for it
	select {
	case <-r.conn.watchdog.sent:
	case <-c.done:
	}
	return c
}

// write waits for the chunk at the current offset, passes on its data, and returns its error.
func (r *reader) write(c *chunk) error {
	<-c.done
	defer packetBuffers.Put((*[packetBytes]byte)(c.data[:packetBytes]))
	if len(c.data) == 0 {
		return c.err
	}
	n, err := r.out.Write(c.data)
	r.offset += int64(n)
	if err != nil {
		return localError{err}
	}
	return c.err
}

// chunk is a range of a file. data and err are valid once done is closed.
type chunk struct {
	offset int64
	data   []byte
	err    error // nil if data covers the whole range
	done   chan struct{}
}

func newChunk(offset, length int64) *chunk {
	return &chunk{offset: offset, data: packetBuffers.Get().(*[packetBytes]byte)[:length], done: make(chan struct{})}
}

func (c *chunk) read(in io.ReaderAt) {
	defer close(c.done)
	n, err := in.ReadAt(c.data, c.offset) // repeats a short read
	c.data = c.data[:n]
	c.err = err
	if err == io.EOF {
		c.err = errEndOfFile
	}
}
