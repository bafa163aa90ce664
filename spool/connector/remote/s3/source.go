package s3

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"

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
	e := s.client.endpoint
	if e.configured == nil || s3utils.IsAmazonEndpoint(*e.configured) {
		return "s3://" + e.bucket + "/" + s.prefix
	}
	return "s3://" + e.bucket + "@" + e.configured.Host + "/" + s.prefix
}

// List implements remote.Source. With subdirectories it still needs only one listing, and so also
// receives the keys that enter excludes.
func (s *Source) List(ctx context.Context, enter func(string) bool, page func([]remote.Entry) error) error {
	query := url.Values{"list-type": {"2"}, "prefix": {s.prefix}, "encoding-type": {"url"}}
	if enter == nil {
		query.Set("delimiter", "/")
	}
	filter := directoryFilter{enter: enter, isEntered: true}
	tokens := map[string]bool{"": true}
	for {
		var result listResult
		var entries []remote.Entry
		err := s.do(func() (err error) {
			if result, entries, err = s.listPage(ctx, query, &filter); err == nil && *result.IsTruncated && tokens[result.NextContinuationToken] {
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
		if !*result.IsTruncated {
			return nil
		}
		tokens[result.NextContinuationToken] = true
		query.Set("continuation-token", result.NextContinuationToken)
	}
}

// listPage requests one page of a listing, and returns it with the objects that pass the filter.
func (s *Source) listPage(
	ctx context.Context, query url.Values, filter *directoryFilter,
) (result listResult, entries []remote.Entry, err error) {
	res, err := s.client.send(ctx, request{op: listObjects, query: query})
	if err != nil {
		return result, nil, err
	}
	if xml.Unmarshal(res.body, &result) != nil || result.IsTruncated == nil {
		return result, nil, res.unproven()
	}
	entries, ok := result.entries(s.prefix, filter)
	if !ok {
		return result, nil, res.unproven()
	}
	return result, entries, nil
}

// listResult is a page of a listing.
type listResult struct {
	XMLName                             xml.Name `xml:"ListBucketResult"`
	IsTruncated                         *bool
	NextContinuationToken, EncodingType string
	Contents                            []struct {
		Key, ETag    string
		Size         int64
		LastModified time.Time
	}
}

// entries returns the objects that pass the filter. It fails if the page does not fit the request.
func (r *listResult) entries(prefix string, filter *directoryFilter) (entries []remote.Entry, ok bool) {
	for _, o := range r.Contents {
		var err error
		if r.EncodingType == "url" { // some stores ignore the parameter
			o.Key, err = url.QueryUnescape(o.Key)
		}
		name, ok := strings.CutPrefix(o.Key, prefix)
		isFolder := o.Size == 0 && strings.HasSuffix(o.Key, "/") // an empty object that stands for a directory
		switch {
		case err != nil, !ok, o.Size < 0:
			return nil, false
		case isFolder, !filter.passes(name):
		case !remote.IsRelativePath(name):
			entries = append(entries, remote.Entry{Version: remote.Version{Name: name}, Kind: remote.Irregular, Problem: remote.NotARelativePath()})
		default:
			v := remote.Version{Name: strings.Clone(name), Size: o.Size, ModTime: o.LastModified.UTC().Truncate(time.Second), ETag: bareETag(o.ETag)}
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

// send sends a request with the header, and again without it if the store may have rejected it. An empty
// value omits the header.
func (o *optionalHeader) send(ctx context.Context, c *client, r request, name, value string) (*response, error) {
	if value == "" || o.isRejected.Load() {
		return c.send(ctx, r)
	}
	with := r
	with.header = r.header.Clone()
	if with.header == nil {
		with.header = http.Header{}
	}
	with.header.Set(name, value)
	res, err := c.send(ctx, with)
	if mayRejectHeader(err) {
		if res, err = c.send(ctx, r); err == nil {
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
	f := e.failure(s.client.endpoint.bucket)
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
