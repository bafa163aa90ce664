package s3

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// encodings are the values of Accept-Encoding to try, in order. With gzip, a proxy may compress an object.
// Without it, Google Cloud Storage decompresses an object whose Content-Encoding is gzip.
var encodings = []string{"identity", "gzip"}

// verify returns the headers of an object if v is its current upload.
func (s *Source) verify(ctx context.Context, v remote.Version) (*response, error) {
	return s.compare(ctx, v, v.Same)
}

// verifyContent is like verify, but also accepts a later upload with the same ETag.
func (s *Source) verifyContent(ctx context.Context, v remote.Version) (*response, error) {
	return s.compare(ctx, v, v.SameContent)
}

// compare returns the headers of an object if its current version matches. Headers can lack the size or have
// another time than the listing from which v comes. Unless the ETag differs, a listing of the key then decides.
func (s *Source) compare(ctx context.Context, v remote.Version, matches func(remote.Version) bool) (*response, error) {
	res, err := s.head(ctx, v.Name)
	if err != nil {
		return nil, err
	}
	current, ok := res.version(v.Name)
	current.Size, err = strconv.ParseInt(res.header.Get("Content-Length"), 10, 64)
	if err == nil && ok && matches(current) {
		return res, nil
	}
	if current.ETag != "" && current.ETag != v.ETag {
		return nil, remote.ErrChanged
	}
	// A key sorts before all other keys that begin with it.
	in := &awss3.ListObjectsV2Input{Prefix: new(s.prefix + v.Name), Delimiter: new("/")}
	_, entries, err := s.listPage(ctx, in, &directoryFilter{enter: func(string) bool { return true }, isEntered: true})
	switch {
	case err != nil && statusOf(err)/100 != 4: // a policy or a directory bucket may reject this prefix
		return nil, err
	case !slices.ContainsFunc(entries, func(e remote.Entry) bool { return matches(e.Version) }):
		return nil, remote.ErrChanged
	}
	return res, nil
}

// head returns the headers of an object with any checksum. They describe the stored bytes if the store allows that.
func (s *Source) head(ctx context.Context, name string) (res *response, err error) {
	if !remote.IsRelativePath(name) {
		return nil, remote.NotARelativePath()
	}
	in := &awss3.HeadObjectInput{Bucket: &s.client.bucket, Key: new(s.prefix + name)}
	for _, encoding := range encodings {
		res, err = s.readWithChecksum(encoding, func(h http.Header) (*response, error) {
			_, res, err := send(ctx, s.client, s.client.api.HeadObject, in, extras{header: h})
			return res, err
		})
		if err != nil || !res.isTranscoded() {
			break
		}
	}
	if statusOf(err) == http.StatusNotFound {
		return nil, remote.ErrGone
	}
	return res, err
}

// readWithChecksum calls request with the headers that ask for an encoding and for the object's checksum. The
// field ChecksumMode of the SDK's input would make the SDK verify the content too.
func (s *Source) readWithChecksum(encoding string, request func(http.Header) (*response, error)) (*response, error) {
	return s.checksumMode.try("X-Amz-Checksum-Mode", "ENABLED", http.Header{"Accept-Encoding": {encoding}}, request)
}

// version returns the version that the headers describe, without its size.
func (r *response) version(name string) (v remote.Version, ok bool) {
	modTime, err := http.ParseTime(r.header.Get("Last-Modified"))
	v = remote.Version{Name: name, ModTime: modTime.UTC(), ETag: bareETag(r.header.Get("ETag"))}
	hasTimeFromS3 := err == nil && r.hasRequestID()
	return v, v.ETag != "" || hasTimeFromS3
}

// isTranscoded reports whether the headers may describe other bytes than the stored ones.
func (r *response) isTranscoded() bool {
	return r.header.Get("Content-Length") == "" || strings.HasPrefix(r.header.Get("ETag"), "W/")
}

func bareETag(etag string) string { return strings.Trim(strings.TrimPrefix(etag, "W/"), `"`) }

// condition returns the value of an If-Match header, or nil if the store has no ETags.
func condition(v remote.Version) *string {
	if v.ETag == "" {
		return nil
	}
	return new(`"` + v.ETag + `"`)
}
