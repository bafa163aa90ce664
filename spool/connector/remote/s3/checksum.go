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
	"hash"
	"hash/crc32"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/minio/crc64nvme"
	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// checksumModeHeader asks a store for the checksum of an object.
const checksumModeHeader = "X-Amz-Checksum-Mode"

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
	return !s.cfg.IgnoreETag && keepsMD5 && s.client.route.Load().service() == signer.ServiceTypeS3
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
	res, err := s.client.send(ctx, request{op: headObject, key: s.prefix + v.Name, query: url.Values{"partNumber": {strconv.Itoa(number)}}})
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
