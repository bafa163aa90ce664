package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/encoding/httpbinding"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// Source is the remote.Source for a prefix of a bucket. It is safe for concurrent use.
type Source struct {
	cfg    Config
	prefix string
	client *client

	isLoaded atomic.Bool // the credentials have been read since the last failure that blocked all files
	// Older stores reject these headers.
	checksumMode, deleteCondition, copyCondition optionalHeader
}

// NewSource validates the configuration. It does not contact the store.
func NewSource(cfg Config) (*Source, error) {
	name, prefix, err := splitURL(cfg.URL)
	if err != nil {
		return nil, err
	}
	c, _, err := newClient(cfg, name)
	if err != nil {
		return nil, err
	}
	return &Source{cfg: cfg, prefix: prefix, client: c}, nil
}

// Close closes the idle connections.
func (s *Source) Close() error {
	s.client.transport.CloseIdleConnections()
	return nil
}

// Location implements remote.Source. It has the form s3://BUCKET@HOST/PREFIX, because two stores can have buckets
// of the same name. It omits the host for Amazon S3, which has many endpoints for one bucket.
func (s *Source) Location() string {
	configured := s.client.endpoint.configured
	if configured == nil || isAmazonHost(configured.Hostname()) {
		return "s3://" + s.client.bucket + "/" + s.prefix
	}
	return "s3://" + s.client.bucket + "@" + configured.Host + "/" + s.prefix
}

// List implements remote.Source. With subdirectories it still needs only one listing, and so also
// receives the keys that enter excludes.
func (s *Source) List(ctx context.Context, enter func(string) bool, page func([]remote.Entry) error) error {
	in := &awss3.ListObjectsV2Input{Prefix: &s.prefix}
	if enter == nil {
		in.Delimiter = new("/")
	}
	filter := directoryFilter{enter: enter, isEntered: true}
	tokens := map[string]bool{"": true}
	for {
		var out *awss3.ListObjectsV2Output
		var entries []remote.Entry
		err := s.do(func() (err error) {
			out, entries, err = s.listPage(ctx, in, &filter)
			if err == nil && *out.IsTruncated && tokens[aws.ToString(out.NextContinuationToken)] {
				return &remote.Failure{
					Cause:  remote.Unsupported,
					Reason: s.client.host() + " cannot continue a listing after its first pages",
					Remedy: "upgrade the store to a version that supports ListObjectsV2",
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		if len(entries) > 0 {
			if err := page(entries); err != nil {
				return err
			}
		}
		if !*out.IsTruncated {
			return nil
		}
		tokens[*out.NextContinuationToken] = true
		in.ContinuationToken = out.NextContinuationToken
	}
}

// listPage requests one page of a listing, and returns it with the objects that pass the filter.
func (s *Source) listPage(
	ctx context.Context, in *awss3.ListObjectsV2Input, filter *directoryFilter,
) (*awss3.ListObjectsV2Output, []remote.Entry, error) {
	in.Bucket = &s.client.bucket
	in.EncodingType = types.EncodingTypeUrl
	out, res, err := send(ctx, s.client, s.client.api.ListObjectsV2, in, extras{})
	if err != nil {
		return nil, nil, err
	}
	if !res.isDocument("ListBucketResult") || out.IsTruncated == nil {
		return nil, nil, res.unproven()
	}
	entries, ok := entriesOf(out, s.prefix, filter)
	if !ok {
		return nil, nil, res.unproven()
	}
	return out, entries, nil
}

// entriesOf returns the objects that pass the filter. It fails if the page does not fit the request.
func entriesOf(page *awss3.ListObjectsV2Output, prefix string, filter *directoryFilter) (entries []remote.Entry, ok bool) {
	for _, o := range page.Contents {
		key := aws.ToString(o.Key)
		size := aws.ToInt64(o.Size)
		var err error
		if page.EncodingType == types.EncodingTypeUrl { // some stores ignore the parameter
			key, err = url.QueryUnescape(key)
		}
		name, ok := strings.CutPrefix(key, prefix)
		isFolder := size == 0 && strings.HasSuffix(key, "/") // an empty object that stands for a directory
		switch {
		case err != nil, !ok, size < 0:
			return nil, false
		case isFolder, !filter.passes(name):
		case !remote.IsRelativePath(name):
			entries = append(entries, remote.Entry{Version: remote.Version{Name: name}, Kind: remote.Irregular, Problem: remote.NotARelativePath()})
		default:
			modTime := aws.ToTime(o.LastModified).UTC().Truncate(time.Second)
			v := remote.Version{Name: strings.Clone(name), Size: size, ModTime: modTime, ETag: bareETag(aws.ToString(o.ETag))}
			entries = append(entries, remote.Entry{Version: v})
		}
	}
	return entries, true
}

// directoryFilter applies the function enter of a listing to sorted names.
type directoryFilter struct {
	enter     func(string) bool
	dir       string // of the last name, with its final slash
	isEntered bool
}

func (f *directoryFilter) passes(name string) bool {
	if dir := name[:strings.LastIndexByte(name, '/')+1]; dir != f.dir {
		f.dir = dir
		f.isEntered = true
		for i := 0; i < len(dir) && f.isEntered; i++ {
			if dir[i] != '/' {
				continue
			}
			// An invalid name passes, so that it is reported.
			f.isEntered = f.enter != nil && (!remote.IsRelativePath(dir[:i]) || f.enter(dir[:i]))
		}
	}
	return f.isEntered
}

// optionalHeader remembers whether a store rejects a header that a request can do without.
type optionalHeader struct{ isRejected atomic.Bool }

// try calls request with the header added to others, and again without it if the store may have rejected it. An
// empty value omits the header.
func (o *optionalHeader) try(name, value string, others http.Header, request func(http.Header) (*response, error)) (*response, error) {
	if value == "" || o.isRejected.Load() {
		return request(others)
	}
	with := http.Header{name: {value}}
	maps.Copy(with, others)
	res, err := request(with)
	if mayRejectHeader(err) {
		if res, err = request(others); err == nil {
			o.isRejected.Store(true)
		}
	}
	return res, err
}

// do runs the requests of one method, and turns their error into an error of remote.Source.
func (s *Source) do(requests func() error) error {
	if !s.isLoaded.Load() {
		if err := s.client.reload(s.cfg); err != nil {
			return err
		}
		s.isLoaded.Store(true)
	}
	err := s.failure(requests())
	if f, ok := errors.AsType[*remote.Failure](err); ok && (!f.ConcernsFile() || f.Cause == remote.Denied) {
		s.isLoaded.Store(false)
	}
	return err
}

// failure is client.failure with the reasons and remedies for fetching.
func (s *Source) failure(err error) error {
	if e, ok := errors.AsType[*unprovenError](err); ok {
		return &remote.Failure{
			Cause:  remote.Unsupported,
			Remedy: remedyEndpoint,
			Reason: fmt.Sprintf("%s is not an S3 store: it responds to %s with %s, which is no valid result", e.host, e.op, e.summary()),
		}
	}
	e, ok := errors.AsType[*responseError](err)
	if !ok {
		return s.client.failure(err)
	}
	f := e.failure(s.client.bucket)
	switch {
	case e.op == listObjects && f.Cause == remote.Missing:
		f.MayConcernFile = false
		f.Remedy = "correct the URL or --endpoint"
	case e.op == listObjects:
		f.MayConcernFile = false
		if f.ConcernsFile() {
			f.Cause = remote.ServerError
			f.Remedy = remedyServer
		}
	case e.code == "NoSuchKey":
		return remote.ErrGone
	case e.status == http.StatusPreconditionFailed, e.status == http.StatusRequestedRangeNotSatisfiable:
		return remote.ErrChanged
	case e.code == "InvalidObjectState", e.code == "ObjectNotInActiveTierError":
		f.Cause = remote.Rejected
		f.Remedy = "the object is archived: restore it, or leave it out with --exclude"
	case e.status == http.StatusForbidden && e.op == headObject: // a response to HEAD has no code
		f.Remedy = remedyRead
	case f.Cause == remote.Rejected, f.Cause == remote.Conflict:
		f.Remedy = "ask the partner to rename the object, or choose another --move-to"
	case f.Cause == remote.Busy:
		f.Remedy = "if this persists, check which other program changes the object"
	case f.Cause == remote.ServerError:
		f.MayConcernFile = e.code == "InternalError" // the store may be unable to read one object
	case strings.HasPrefix(e.code, "KMS."):
		f.Remedy = "check the state, the region and the policy of the object's KMS key"
	}
	if f.Remedy == remedyUploadSettings {
		f.Remedy = "check --endpoint, --header and the settings of the bucket"
	}
	return f
}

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
	res, err := s.deleteCondition.try("If-Match", aws.ToString(condition(v)), nil, func(h http.Header) (*response, error) {
		return s.client.delete(ctx, s.prefix+v.Name, h)
	})
	if err == nil && len(bytes.TrimSpace(res.body)) > 0 {
		return res.unproven()
	}
	return err
}

// Restore implements remote.Source. Remove sets no object aside.
func (s *Source) Restore(context.Context, remote.Entry) error { return remote.ErrGone }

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
	in := &awss3.CopyObjectInput{
		Bucket:            &s.client.bucket,
		Key:               &o.key,
		CopySource:        new(httpbinding.EscapePath("/"+s.client.bucket+"/"+s.prefix+v.Name, false)),
		CopySourceIfMatch: condition(v),
		MetadataDirective: types.MetadataDirectiveReplace,
	}
	res, err := s.copyCondition.try("If-None-Match", "*", header, func(h http.Header) (*response, error) {
		_, res, err := send(ctx, s.client, s.client.api.CopyObject, in, extras{header: h})
		return res, err
	})
	if statusOf(err) == http.StatusPreconditionFailed { // either condition may have failed
		if who, headErr := s.client.ownerOf(ctx, o); who != noOwner || headErr != nil {
			return who, headErr
		}
	}
	if err != nil {
		return noOwner, err
	}
	if !res.isDocument("CopyObjectResult") {
		return noOwner, res.unproven()
	}
	return thisFile, nil
}
