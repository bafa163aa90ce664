package s3

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// Read implements remote.Source. A new download needs one request. It returns the stored bytes,
// whatever the object's Content-Encoding is.
func (s *Source) Read(ctx context.Context, v remote.Version, have *io.SectionReader, w io.Writer) error {
	if have == nil {
		have = io.NewSectionReader(strings.NewReader(""), 0, 0)
	}
	d := &download{Source: s, version: v, have: have, out: w}
	return s.do(func() error { return d.run(ctx) })
}

// download is one call of Source.Read.
type download struct {
	*Source
	version remote.Version
	have    *io.SectionReader
	out     io.Writer
	sum     *checksum
}

func (d *download) run(ctx context.Context) error {
	offset := d.have.Size()
	if offset > 0 {
		if err := d.resumeChecksum(ctx, offset); err != nil {
			return err
		}
	}
	if offset == 0 || offset != d.version.Size {
		if err := d.receive(ctx, offset); err != nil {
			return err
		}
	}
	if d.version.ETag == "" { // a gateway serves a file that another program may be writing
		if _, err := d.verifyContent(ctx, d.version); err != nil {
			return err
		}
	}
	return d.confirmChecksum(ctx, d.version, d.sum)
}

// resumeChecksum starts the checksum with the bytes that the caller has. It requests the object's headers separately,
// because a response with a range lacks the checksum of the object.
func (d *download) resumeChecksum(ctx context.Context, offset int64) error {
	res, err := d.verifyContent(ctx, d.version)
	if err != nil {
		return err
	}
	d.sum, err = d.checksumOf(ctx, d.version, res.header)
	if err != nil {
		return err
	}
	_, err = io.Copy(d.sum, io.NewSectionReader(d.have, 0, offset))
	return err
}

// receive copies the object from an offset to its end.
func (d *download) receive(ctx context.Context, offset int64) error {
	res, start, err := d.open(ctx, offset)
	if err != nil {
		return err
	}
	defer func() { _ = res.content.Close() }() // only read
	if d.sum == nil {
		d.sum, err = d.checksumOf(ctx, d.version, res.header)
		if err != nil {
			return err
		}
	}
	// The checksum of one buffer is computed while that buffer is written and the other is filled.
	var hashing sync.WaitGroup
	defer hashing.Wait()
	size := min(512<<10, d.version.Size+1)
	buffer := make([]byte, size)
	other := make([]byte, size)
	for at := start; ; buffer, other = other, buffer {
		n, readErr := res.content.Read(buffer)
		fresh := buffer[min(max(offset-at, 0), int64(n)):n] // a store may ignore the range
		at += int64(n)
		endsEarly := readErr == io.EOF && at < d.version.Size
		if endsEarly || at > d.version.Size {
			return d.wrongSize(ctx, res)
		}
		hashing.Wait()
		hashing.Go(func() { _, _ = d.sum.Write(fresh) }) // never fails
		if _, err := d.out.Write(fresh); err != nil || readErr == io.EOF {
			return err
		}
		if readErr != nil {
			return &transportError{host: res.host, err: readErr}
		}
	}
}

// open returns a response with the stored bytes of the version, and the offset at which they start.
func (d *download) open(ctx context.Context, offset int64) (res *response, start int64, err error) {
	if !remote.IsRelativePath(d.version.Name) {
		return nil, 0, remote.NotARelativePath()
	}
	for _, encoding := range encodings {
		header := http.Header{"Accept-Encoding": {encoding}}
		if etag := condition(d.version); etag != "" {
			header.Set("If-Match", etag)
		}
		if offset > 0 {
			header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
		}
		res, err = d.checksumMode.send(ctx, d.client,
			request{op: getObject, key: d.prefix + d.version.Name, header: header}, checksumModeHeader, "ENABLED")
		if err != nil {
			return nil, 0, err
		}
		if start = 0; res.status == http.StatusPartialContent {
			start = offset
		}
		switch current, ok := res.version(d.version.Name); {
		case current.ETag == "" && d.version.ETag != "" && res.isTranscoded():
		case !ok, res.status != http.StatusOK && !strings.HasPrefix(res.header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)):
			err = res.unproven()
		case current.ETag != d.version.ETag: // the store ignores If-Match
			err = remote.ErrChanged
		case res.isVerbatim(d.version.Size - start):
			return res, start, nil
		}
		if _ = res.content.Close(); err != nil {
			return nil, 0, err
		}
	}
	return nil, 0, d.wrongSize(ctx, res)
}

// isVerbatim reports whether the headers allow that the content is size bytes as they are stored.
func (r *response) isVerbatim(size int64) bool {
	if length := r.header.Get("Content-Length"); length != "" {
		return length == strconv.FormatInt(size, 10)
	}
	return !strings.HasPrefix(r.header.Get("ETag"), "W/")
}

// wrongSize explains a response that has another size than the version.
func (d *download) wrongSize(ctx context.Context, res *response) error {
	if _, err := d.verifyContent(ctx, d.version); err != nil {
		return err
	}
	return &remote.Failure{
		Cause:  remote.Damaged,
		Reason: fmt.Sprintf("%s lists the object with %d bytes, but sends another number of bytes", res.host, d.version.Size),
		Remedy: "if this persists, check whether a proxy on the way changes responses",
	}
}
