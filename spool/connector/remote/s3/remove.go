package s3

import (
	"bytes"
	"context"
	"net/http"
	"path"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// maxCopyBytes is the limit of S3 for CopyObject.
const maxCopyBytes = 5 << 30

// Remove implements remote.Source.
func (s *Source) Remove(ctx context.Context, v remote.Version) error {
	return s.do(func() error { return s.remove(ctx, v) })
}

func (s *Source) remove(ctx context.Context, v remote.Version) error {
	if _, err := s.verify(ctx, v); err != nil { // many stores ignore If-Match in a deletion
		return err
	}
	res, err := s.deleteCondition.send(ctx, s.client, request{op: deleteObject, key: s.prefix + v.Name}, "If-Match", condition(v))
	if err == nil && len(bytes.TrimSpace(res.body)) > 0 {
		return res.unproven()
	}
	return err
}

// Move implements remote.Source. It copies the object within the bucket, and then deletes it. The copy has
// the fingerprint of v, by which a repeat recognizes it.
func (s *Source) Move(ctx context.Context, v remote.Version, dir string) error {
	if !path.IsAbs(dir) {
		dir = "/" + s.prefix + dir
	}
	prefix := strings.TrimPrefix(strings.TrimSuffix(path.Clean(dir), "/")+"/", "/")
	switch {
	case prefix == s.prefix:
		return remote.MovesOntoItself()
	case v.Size > maxCopyBytes:
		return &remote.Failure{Cause: remote.Rejected, Reason: "--move-to cannot move an object above 5 GiB", Remedy: "move the object with another tool, or use --delete"}
	}
	return s.do(func() error {
		original, err := s.verify(ctx, v)
		if err != nil {
			return err
		}
		for _, name := range v.MoveNames() {
			o := object{key: prefix + name, fingerprint: v.Fingerprint(), size: v.Size}
			who, err := s.client.ownerOf(ctx, o)
			if who == noOwner && err == nil {
				who, err = s.copy(ctx, v, original.header, o)
			}
			if statusOf(err) == http.StatusForbidden && codeOf(err) == "" {
				return &remote.Failure{
					Cause:          remote.Denied,
					MayConcernFile: true,
					Reason:         "the credentials may not check whether a name below --move-to is free",
					Remedy:         "allow them s3:GetObject and s3:ListBucket for that prefix",
				}
			}
			if err != nil {
				return err
			}
			if who == thisFile {
				return s.remove(ctx, v)
			}
		}
		return remote.MoveNamesTaken()
	})
}

// metadataHeader matches the headers that a copy keeps.
var metadataHeader = regexp.MustCompile(`^(X-Amz-Meta-.*|Content-(Type|Encoding|Language|Disposition)|Cache-Control|Expires)$`)

// copy copies the version with the given headers to o, unless anotherFile has taken that name.
func (s *Source) copy(ctx context.Context, v remote.Version, original http.Header, o object) (owner, error) {
	header := http.Header{}
	for name, values := range original {
		if metadataHeader.MatchString(name) {
			header[name] = values
		}
	}
	for name, value := range s.client.headers {
		if rest, ok := strings.CutPrefix(name, sseHeader+"-Customer-"); ok {
			header.Set("X-Amz-Copy-Source-Server-Side-Encryption-Customer-"+rest, value)
		}
	}
	header.Set(fingerprintHeader, o.fingerprint)
	header.Set("X-Amz-Metadata-Directive", "REPLACE")
	header.Set("X-Amz-Copy-Source", s3utils.EncodePath("/"+s.client.endpoint.bucket+"/"+s.prefix+v.Name))
	if etag := condition(v); etag != "" {
		header.Set("X-Amz-Copy-Source-If-Match", etag)
	}
	res, err := s.copyCondition.send(ctx, s.client, request{op: copyObject, key: o.key, header: header}, "If-None-Match", "*")
	if statusOf(err) == http.StatusPreconditionFailed { // either condition may have failed
		if who, headErr := s.client.ownerOf(ctx, o); who != noOwner || headErr != nil {
			return who, headErr
		}
	}
	if err != nil {
		return noOwner, err
	}
	return thisFile, res.decode("CopyObjectResult", nil)
}
