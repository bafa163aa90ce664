package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"
)

const (
	// maxResponseBytes limits the body of a response. The largest one lists 1,000 objects or uploads.
	maxResponseBytes = 5 << 20
	// smallBodyBytes is the size up to which a request is sent without asking first. A store may reset
	// the connection when it rejects a larger body, which hides its response.
	smallBodyBytes = 64 << 10
)

// client sends signed requests for one bucket. It follows the region that the store names, and
// repeats no request for any other reason. It is safe for concurrent use.
type client struct {
	endpoint  endpoint
	headers   headers
	creds     *credentials.Credentials
	transport *http.Transport
	timeout   time.Duration // see Config.ProgressTimeout

	route atomic.Pointer[route]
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
	s.endpoint.bucket = bucket
	c := &client{
		endpoint:  s.endpoint,
		headers:   h,
		transport: transport,
		timeout:   cmp.Or(cfg.ProgressTimeout, defaultProgressTimeout),
		creds:     credentials.New(&provider{instanceRole: cfg.InstanceRole, transport: transport}),
	}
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
	c.creds.Expire()
	return nil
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
	headBucket     operation = "HeadBucket"
	createUpload   operation = "CreateMultipartUpload"
	uploadPart     operation = "UploadPart"
	completeUpload operation = "CompleteMultipartUpload"
	abortUpload    operation = "AbortMultipartUpload"
	listUploads    operation = "ListMultipartUploads"
	listParts      operation = "ListParts"
)

func (op operation) method() string {
	switch op {
	case putObject, copyObject, uploadPart:
		return http.MethodPut
	case headObject, headBucket:
		return http.MethodHead
	case createUpload, completeUpload:
		return http.MethodPost
	case deleteObject, abortUpload:
		return http.MethodDelete
	}
	return http.MethodGet
}

// payload is the body of a request and its SHA-256.
type payload struct {
	content *io.SectionReader
	digest  [32]byte
}

func payloadOf(content []byte) payload {
	return payload{io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content))), sha256.Sum256(content)}
}

// open returns a new reader of the whole content.
func (p payload) open() io.Reader { return io.NewSectionReader(p.content, 0, p.content.Size()) }

type request struct {
	op     operation
	key    string // empty for the bucket itself
	query  url.Values
	header http.Header
	body   payload // optional
}

type response struct {
	op     operation
	host   string // the host to which the request was sent
	status int
	header http.Header
	body   []byte
	// content replaces body in a successful response to getObject. The caller must close it.
	content io.ReadCloser
}

// send returns the response to a request if it reports success. That alone does not show that it came
// from an S3 store. The errors are *responseError, *transportError and *remote.Failure.
func (c *client) send(ctx context.Context, r request) (*response, error) {
	first := *c.route.Load()
	res, err := c.sendTo(ctx, first, r)
	e, ok := errors.AsType[*responseError](err)
	if !ok || !e.isAboutRegion() {
		return res, err
	}
	if e.region == "" {
		e.region = c.askRegion(ctx, first)
	}
	next := c.endpoint.redirect(first, e)
	if next == first {
		return nil, err
	}
	res, nextErr := c.sendTo(ctx, next, r)
	if again, ok := errors.AsType[*responseError](nextErr); ok && (again.isAboutRegion() || again.code == "SignatureDoesNotMatch") {
		return nil, err
	}
	c.route.Store(&next)
	return res, nextErr
}

// askRegion returns the region of the bucket, or "". Amazon S3 names it even if it denies the request.
func (c *client) askRegion(ctx context.Context, to route) string {
	res, err := c.sendTo(ctx, to, request{op: headBucket})
	if e, ok := errors.AsType[*responseError](err); ok {
		return e.region
	}
	if err != nil {
		return ""
	}
	return validRegion(res.header.Get(regionHeader))
}

func (c *client) sendTo(ctx context.Context, to route, r request) (*response, error) {
	requestCtx, deadline := newDeadline(ctx, c.timeout)
	res, err := c.roundTrip(requestCtx, deadline, to, r)
	if err != nil || res.content == nil {
		deadline.end()
	}
	return res, err
}

func (c *client) roundTrip(ctx context.Context, deadline *deadline, to route, r request) (*response, error) {
	req, err := c.sign(ctx, to, r)
	if err != nil {
		return nil, err
	}
	if req.Body != nil {
		req.Body = sentBody{req.Body, deadline}
	}
	isLarge := req.ContentLength > smallBodyBytes
	if isLarge && c.expectsContinue.Load() {
		req.Header.Set("Expect", "100-continue") // not signed, because a proxy may remove it
	}
	res := &response{op: r.op, host: req.URL.Host}
	reply, err := c.transport.RoundTrip(req)
	if err == nil {
		res.status = reply.StatusCode
		res.header = reply.Header
		if r.op == getObject && res.status < http.StatusMultipleChoices {
			deadline.timer.Stop()
			res.content = objectBody{reply.Body, deadline}
			return res, nil
		}
		res.body, err = io.ReadAll(io.LimitReader(documentBody{reply.Body, deadline}, maxResponseBytes))
		_ = reply.Body.Close() // only read
	}
	if err != nil && res.status < http.StatusMultipleChoices {
		if isLarge && ctx.Err() == nil {
			c.expectsContinue.Store(true)
		}
		return nil, &transportError{host: res.host, proxy: c.proxyOf(req), err: err}
	}
	if e := res.asError(); e != nil {
		if e.region == to.region && !e.isRedirect() {
			e.region = ""
		}
		return nil, e
	}
	return res, nil
}

// host returns the host to which requests currently go.
func (c *client) host() string { return c.endpoint.url(*c.route.Load(), "").Host }

func (c *client) proxyOf(req *http.Request) string {
	if c.transport.Proxy != nil {
		if proxy, err := c.transport.Proxy(req); err == nil && proxy != nil {
			return proxy.Host
		}
	}
	return ""
}

// sign builds the HTTP request. The signature covers the SHA-256 of the body.
func (c *client) sign(ctx context.Context, to route, r request) (*http.Request, error) {
	creds, err := c.creds.GetWithContext(&credentials.CredContext{Context: ctx, Client: &http.Client{Transport: c.transport}})
	if err != nil {
		return nil, err
	}
	target := c.endpoint.url(to, r.key)
	target.RawPath = s3utils.EncodePath(target.Path)
	target.RawQuery = s3utils.QueryEncode(r.query)
	req, err := http.NewRequestWithContext(ctx, r.op.method(), target.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("User-Agent", "bucket-relay")
	maps.Copy(req.Header, r.header)
	c.headers.addTo(req.Header, r.op)
	if r.body.content == nil {
		r.body = payloadOf(nil)
	}
	req.ContentLength = r.body.content.Size()
	if req.ContentLength > 0 {
		req.Body = io.NopCloser(r.body.open())
	}
	req.Header.Set("X-Amz-Content-Sha256", hex.EncodeToString(r.body.digest[:]))
	return signer.SignV4WithServiceType(*req, creds.AccessKeyID, creds.SecretAccessKey, creds.SessionToken, to.region, to.service()), nil
}

const regionHeader = "X-Amz-Bucket-Region"

// expectedRegion matches the message of stores that name their region nowhere else.
var expectedRegion = regexp.MustCompile(`expecting ['"]([\w-]+)['"]`)

// asError returns the error that a response reports, or nil. S3 may send an error document with the
// status 200, because it sends the status before it has assembled a large object.
func (r *response) asError() *responseError {
	var doc struct {
		XMLName               xml.Name `xml:"Error"`
		Code, Message, Region string
	}
	if len(r.body) > 0 && xml.Unmarshal(r.body, &doc) != nil {
		doc.Code = ""
		doc.Message = ""
		doc.Region = ""
	}
	if doc.Code == "" && r.status < http.StatusMultipleChoices {
		return nil
	}
	region := cmp.Or(doc.Region, r.header.Get(regionHeader))
	if match := expectedRegion.FindStringSubmatch(doc.Message); region == "" && match != nil {
		region = match[1]
	}
	return &responseError{response: r, code: doc.Code, message: doc.Message, region: validRegion(region)}
}

// decode reads a body that must be an XML document with the given root element.
func (r *response) decode(root string, into any) error {
	var doc struct{ XMLName xml.Name }
	if xml.Unmarshal(r.body, &doc) != nil || doc.XMLName.Local != root {
		return r.unproven()
	}
	if into == nil {
		return nil
	}
	if err := xml.Unmarshal(r.body, into); err != nil {
		return r.unproven()
	}
	return nil
}

// hasRequestID reports whether a response has the header by which S3 stores identify their requests.
func (r *response) hasRequestID() bool { return r.header.Get("X-Amz-Request-Id") != "" }

// defaultProgressTimeout exceeds the five minutes after which a silent connection fails. On a slow link, the
// buffers of TCP and TLS hide a request's progress for some time.
const defaultProgressTimeout = 15 * time.Minute

// deadline cancels a request that makes no progress. The deadline of the socket cannot do that, because a store or
// a proxy may keep sending white space or interim responses. It is safe for concurrent use.
type deadline struct {
	timeout time.Duration
	timer   *time.Timer
	cancel  context.CancelCauseFunc
}

// newDeadline returns the context for one request. The caller must call end.
func newDeadline(ctx context.Context, timeout time.Duration) (context.Context, *deadline) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, &deadline{timeout, time.AfterFunc(timeout, func() { cancel(os.ErrDeadlineExceeded) }), cancel}
}

func (d *deadline) extend() { d.timer.Reset(d.timeout) }

func (d *deadline) end() {
	d.timer.Stop()
	d.cancel(nil)
}

// sentBody is the body of a request. The transport reads it as fast as the connection accepts it.
type sentBody struct {
	io.ReadCloser
	deadline *deadline
}

func (b sentBody) Read(p []byte) (int, error) {
	b.deadline.extend()
	return b.ReadCloser.Read(p)
}

// documentBody is the body of a response other than an object. White space only keeps the connection alive, and
// does not count as progress.
type documentBody struct {
	io.Reader
	deadline *deadline
}

func (b documentBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if len(bytes.TrimSpace(p[:n])) > 0 {
		b.deadline.extend()
	}
	return n, err
}

// objectBody is the content of an object. The time between two reads belongs to the caller, and does not count.
type objectBody struct {
	io.ReadCloser
	deadline *deadline
}

func (b objectBody) Read(p []byte) (int, error) {
	b.deadline.extend()
	defer b.deadline.timer.Stop()
	return b.ReadCloser.Read(p)
}

func (b objectBody) Close() error {
	defer b.deadline.end()
	return b.ReadCloser.Close()
}
