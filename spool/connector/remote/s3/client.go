package s3

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// client sends the requests for one bucket through the SDK. It follows the region that the store names, and
// repeats no request for any other reason. It is safe for concurrent use.
type client struct {
	bucket    string
	endpoint  endpoint
	headers   headers
	api       *awss3.Client
	creds     *aws.CredentialsCache
	transport *http.Transport
	timeout   time.Duration // see Config.ProgressTimeout

	route    atomic.Pointer[route]
	lastHost atomic.Value // the string that host returns
	// expectsContinue is set once a connection has broken under a large body. Later requests then wait
	// for 100 Continue, so that a rejection is not mistaken for a network problem.
	expectsContinue atomic.Bool
}

// newClient reads the AWS variables and files. It does not contact the store.
func newClient(cfg Config, bucket string) (*client, settings, error) {
	h, err := parseHeaders(cfg)
	if err != nil {
		return nil, settings{}, err
	}
	s, err := resolve(cfg)
	if _, mayAppear := errors.AsType[missingError](err); err != nil && !mayAppear {
		return nil, s, err
	}
	transport, err := newTransport(s.caBundle)
	if err != nil {
		return nil, s, err
	}
	c := &client{
		bucket:    bucket,
		endpoint:  s.endpoint,
		headers:   h,
		transport: transport,
		timeout:   cmp.Or(cfg.ProgressTimeout, defaultProgressTimeout),
		creds:     aws.NewCredentialsCache(provider{cfg.InstanceRole, cmp.Or(s.region, defaultRegion), transport}),
	}
	c.api = awss3.New(awss3.Options{
		Credentials:                  c.creds,
		Retryer:                      aws.NopRetryer{},
		RequestChecksumCalculation:   aws.RequestChecksumCalculationWhenRequired,
		ResponseChecksumValidation:   aws.ResponseChecksumValidationWhenRequired,
		ContinueHeaderThresholdBytes: -1, // see expectsContinue
		DisableS3ExpressSessionAuth:  new(true),
	})
	c.route.Store(new(s.endpoint.start(s.region)))
	return c, s, nil
}

// reload makes the next request read the credentials again. It fails if Amazon S3 may be the wrong store.
func (c *client) reload(cfg Config) error {
	if c.endpoint.configured == nil {
		if err := confirmAmazon(cfg); err != nil {
			return err
		}
	}
	c.creds.Invalidate()
	return nil
}

// host returns the host of the latest request.
func (c *client) host() string {
	host, _ := c.lastHost.Load().(string)
	return host
}

// operation is the name of a request in the S3 API.
type operation string

const (
	putObject      operation = "PutObject"
	headObject     operation = "HeadObject"
	deleteObject   operation = "DeleteObject"
	getObject      operation = "GetObject"
	copyObject     operation = "CopyObject"
	listObjects    operation = "ListObjectsV2"
	createUpload   operation = "CreateMultipartUpload"
	uploadPart     operation = "UploadPart"
	completeUpload operation = "CompleteMultipartUpload"
	listParts      operation = "ListParts"
)

// extras are the parts of a request that the SDK's input does not determine.
type extras struct {
	header http.Header
	body   payload // set if the input's Body is body.content
}

// send calls a method of c.api, and returns its output and the response if that reports success. That alone does not
// show that it came from an S3 store. The errors are *responseError, *unprovenError, *transportError and *remote.Failure.
func send[In, Out any](
	ctx context.Context, c *client, method func(context.Context, *In, ...func(*awss3.Options)) (*Out, error), in *In, x extras,
) (out *Out, res *response, err error) {
	res, err = c.followRegion(ctx, x, func(option func(*awss3.Options)) (err error) {
		out, err = method(ctx, in, option)
		return err
	})
	return out, res, err
}

// apiCall calls a method of the SDK with an option.
type apiCall func(option func(*awss3.Options)) error

func (c *client) followRegion(ctx context.Context, x extras, call apiCall) (*response, error) {
	first := *c.route.Load()
	res, err := c.sendTo(first, x, call)
	e, ok := errors.AsType[*responseError](err)
	if !ok || !e.isAboutRegion() {
		return res, err
	}
	if e.region == "" {
		e.region = c.askRegion(ctx, first)
	}
	next := first.redirect(e)
	if next == first {
		return nil, err
	}
	res, nextErr := c.sendTo(next, x, call)
	if again, ok := errors.AsType[*responseError](nextErr); ok && (again.isAboutRegion() || again.code == "SignatureDoesNotMatch") {
		return nil, err
	}
	c.route.Store(&next)
	return res, nextErr
}

// askRegion returns the region of the bucket, or "". Amazon S3 names it even if it denies the request.
func (c *client) askRegion(ctx context.Context, to route) string {
	res, err := c.sendTo(to, extras{}, func(option func(*awss3.Options)) error {
		_, err := c.api.HeadBucket(ctx, &awss3.HeadBucketInput{Bucket: &c.bucket}, option)
		return err
	})
	if e, ok := errors.AsType[*responseError](err); ok {
		return e.region
	}
	if err != nil {
		return ""
	}
	return validRegion(res.header.Get(regionHeader))
}

func (c *client) sendTo(to route, x extras, call apiCall) (*response, error) {
	if x.body.content != nil {
		_, _ = x.body.content.Seek(0, io.SeekStart) // fails only for a negative offset
	}
	e := &exchange{client: c, extras: x, region: to.region}
	err := call(func(o *awss3.Options) {
		c.endpoint.configure(o, to)
		o.HTTPClient = e
		o.APIOptions = append(o.APIOptions, e.install)
	})
	switch {
	case e.err != nil:
		return nil, e.err
	case err == nil:
		return e.res, nil
	case e.res != nil: // the SDK cannot decode the response
		return nil, e.res.unproven()
	}
	if f, ok := errors.AsType[*remote.Failure](err); ok {
		return nil, f
	}
	if remote.IsNetworkError(err) { // the context has ended
		return nil, &transportError{host: cmp.Or(c.host(), "the store"), err: err}
	}
	return nil, &remote.Failure{Cause: remote.Unsupported, Reason: err.Error(), Remedy: "check the URL, --endpoint, --region and the AWS settings"}
}
