package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/minio/crc64nvme"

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
	in := &awss3.GetObjectInput{Bucket: &d.client.bucket, Key: new(d.prefix + d.version.Name), IfMatch: condition(d.version)}
	if offset > 0 {
		in.Range = new(fmt.Sprintf("bytes=%d-", offset))
	}
	for _, encoding := range encodings {
		res, err = d.readWithChecksum(encoding, func(h http.Header) (*response, error) {
			_, res, err := send(ctx, d.client, d.client.api.GetObject, in, extras{header: h})
			return res, err
		})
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

// algorithms are the checksums of S3 by the end of their header, with the fastest first.
var algorithms = []struct {
	name string
	new  func() hash.Hash
}{
	{"CRC64NVME", func() hash.Hash { return crc64nvme.New() }},
	{"CRC32C", func() hash.Hash { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }},
	{"CRC32", func() hash.Hash { return crc32.NewIEEE() }},
	{"SHA256", sha256.New},
	{"SHA1", sha1.New},
	{"SHA512", sha512.New},
}

// etagAlgorithm is the name of the checksum that is taken from an ETag.
const etagAlgorithm = "ETag"

// checksum computes the value that a store has for an object. The zero value accepts any content.
type checksum struct {
	algorithm string
	want      []byte
	whole     hash.Hash // of the content, or of the checksums of the parts

	// These fields are set if the value is composed of the checksums of the parts.
	part              hash.Hash
	parts             int
	partBytes, filled int64
}

// checksumOf chooses the checksum to verify from the headers of a whole object.
func (s *Source) checksumOf(ctx context.Context, v remote.Version, h http.Header) (*checksum, error) {
	etag, count, isMultipart := strings.Cut(v.ETag, "-")
	parts, _ := strconv.Atoi(count) // zero for an ETag of another form
	for _, a := range algorithms {
		text, _, hasCount := strings.Cut(h.Get("X-Amz-Checksum-"+a.name), "-")
		want, err := base64.StdEncoding.DecodeString(text)
		if err != nil || len(want) == 0 {
			continue
		}
		c := &checksum{algorithm: a.name, want: want, whole: a.new()}
		switch kind := h.Get("X-Amz-Checksum-Type"); {
		case hasCount, kind == "COMPOSITE":
			return s.composed(ctx, v, c, a.new(), parts)
		case kind == "FULL_OBJECT", !isMultipart, a.name == "CRC64NVME":
			return c, nil
		}
	}
	want, err := hex.DecodeString(etag)
	if err != nil || len(want) != md5.Size || !s.usesMD5(h) {
		return &checksum{}, nil
	}
	c := &checksum{algorithm: etagAlgorithm, want: want, whole: md5.New()}
	if isMultipart {
		return s.composed(ctx, v, c, md5.New(), parts)
	}
	return c, nil
}

// usesMD5 reports whether S3 derives the ETag of an object with these headers from its content.
func (s *Source) usesMD5(h http.Header) bool {
	encryption := h.Get(sseHeader)
	keepsMD5 := (encryption == "" || encryption == "AES256") && h.Get(sseHeader+"-Customer-Algorithm") == ""
	isDirectoryBucket := strings.HasSuffix(s.client.bucket, "--x-s3")
	return !s.cfg.IgnoreETag && keepsMD5 && !isDirectoryBucket
}

// composed completes the checksum of a multipart object. It assumes that all parts but the last have the
// size of the first, as with all common clients. It gives up if the store does not report that size.
func (s *Source) composed(ctx context.Context, v remote.Version, c *checksum, part hash.Hash, parts int) (*checksum, error) {
	size, err := s.partSize(ctx, v, 1)
	if size <= 0 || (v.Size+size-1)/size != int64(parts) {
		return &checksum{}, err
	}
	c.part = part
	c.parts = parts
	c.partBytes = size
	return c, nil
}

// partSize returns the size of a part of an object, or 0 if the store does not report it.
func (s *Source) partSize(ctx context.Context, v remote.Version, number int) (int64, error) {
	in := &awss3.HeadObjectInput{Bucket: &s.client.bucket, Key: new(s.prefix + v.Name), PartNumber: new(int32(number))}
	_, res, err := send(ctx, s.client, s.client.api.HeadObject, in, extras{})
	if status := statusOf(err); status/100 == 4 || status == http.StatusNotImplemented {
		return 0, nil
	}
	if err != nil || res.header.Get("X-Amz-Mp-Parts-Count") == "" {
		return 0, err
	}
	if bareETag(res.header.Get("ETag")) != v.ETag { // some stores report the ETag of the part
		if _, err := s.verifyContent(ctx, v); err != nil {
			return 0, err
		}
	}
	size, _ := strconv.ParseInt(res.header.Get("Content-Length"), 10, 64) // zero if it is missing
	return size, nil
}

// Write never fails.
func (c *checksum) Write(p []byte) (int, error) {
	switch {
	case c.whole == nil:
	case c.part == nil:
		c.whole.Write(p)
	default:
		for rest := p; len(rest) > 0; {
			n := min(int64(len(rest)), c.partBytes-c.filled)
			c.part.Write(rest[:n])
			rest = rest[n:]
			c.filled += n
			if c.filled == c.partBytes {
				c.endPart()
			}
		}
	}
	return len(p), nil
}

func (c *checksum) endPart() {
	c.whole.Write(c.part.Sum(nil))
	c.part.Reset()
	c.filled = 0
}

// confirmChecksum returns a Failure if the content that was written to c is not the content of v.
func (s *Source) confirmChecksum(ctx context.Context, v remote.Version, c *checksum) error {
	if c.filled > 0 {
		c.endPart()
	}
	if c.whole == nil || bytes.Equal(c.whole.Sum(nil), c.want) {
		return nil
	}
	for number := 2; number < c.parts; number++ {
		if size, err := s.partSize(ctx, v, number); err != nil || size != c.partBytes {
			return err // with parts of other sizes, the difference proves nothing
		}
	}
	f := &remote.Failure{
		Cause:  remote.Damaged,
		Reason: "the content from " + s.client.host() + " does not match the object's " + c.algorithm,
		Remedy: "if this persists, ask the partner to upload the object again, and check any proxy on the way",
	}
	if c.algorithm == etagAlgorithm {
		f.Remedy += "; if it happens for every object, the store's ETags are no MD5 and you need --ignore-etag"
	}
	return f
}
