package s3

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/xml"
	"io"
	"maps"
	"net/http"
	"regexp"

	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	smithyxml "github.com/aws/smithy-go/encoding/xml"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

const (
	// maxResponseBytes limits the body of a response. The largest one lists 1,000 objects or uploads.
	maxResponseBytes = 5 << 20
	// smallBodyBytes is the size up to which a request is sent without asking first. A store may reset
	// the connection when it rejects a larger body, which hides its response.
	smallBodyBytes = 64 << 10
)

// exchange is the HTTP client for one call of the SDK. It keeps the response, because the SDK takes any response
// with a status of 2xx for a result, and makes up an error code for a web server's page.
type exchange struct {
	client *client
	extras extras
	region string // of the signature

	op  operation
	res *response
	err error
}

// install makes the SDK call prepare before it signs the request.
func (e *exchange) install(stack *middleware.Stack) error {
	// Proxies and Google Cloud Storage change Accept-Encoding, so it must not be signed.
	if _, err := stack.Finalize.Remove("DisableAcceptEncodingGzip"); err != nil {
		return err
	}
	return stack.Build.Add(middleware.BuildMiddlewareFunc("bucket-relay", e.prepare), middleware.After)
}

// prepare adds the headers, and makes the signature cover the known SHA-256 of the body.
func (e *exchange) prepare(
	ctx context.Context, in middleware.BuildInput, next middleware.BuildHandler,
) (middleware.BuildOutput, middleware.Metadata, error) {
	e.op = operation(middleware.GetOperationName(ctx))
	req := in.Request.(*smithyhttp.Request)
	req.Header.Set("User-Agent", "bucket-relay")
	maps.Copy(req.Header, e.extras.header)
	e.client.headers.addTo(req.Header, e.op)
	req.Header.Del("Accept-Encoding") // see Do
	query := req.URL.Query()
	query.Del("x-id") // the SDK's name of the operation, which is no parameter of the S3 API
	req.URL.RawQuery = query.Encode()
	if body := e.extras.body; body.content != nil {
		ctx = v4.SetPayloadHash(ctx, hex.EncodeToString(body.digest[:]))
	}
	return next.HandleBuild(ctx, in)
}

// Do implements awss3.HTTPClient. The headers that it adds are not signed, because a proxy may change them.
func (e *exchange) Do(req *http.Request) (*http.Response, error) {
	c := e.client
	c.lastHost.Store(req.URL.Host)
	ctx, deadline := newDeadline(req.Context(), c.timeout)
	req = req.WithContext(ctx)
	if req.Body != nil {
		req.Body = sentBody{req.Body, deadline}
	}
	if encoding := cmp.Or(c.headers["Accept-Encoding"], e.extras.header.Get("Accept-Encoding")); encoding != "" {
		req.Header.Set("Accept-Encoding", encoding)
	}
	if req.ContentLength > smallBodyBytes && c.expectsContinue.Load() {
		req.Header.Set("Expect", "100-continue")
	}
	e.res = &response{op: e.op, host: req.URL.Host}
	reply, err := e.roundTrip(req, deadline)
	if e.res.content == nil {
		deadline.end()
	}
	e.err = err
	return reply, err
}

// roundTrip fills e.res. It returns an error unless the response reports success.
func (e *exchange) roundTrip(req *http.Request, deadline *deadline) (*http.Response, error) {
	res := e.res
	reply, err := e.client.transport.RoundTrip(req)
	if err == nil {
		res.status = reply.StatusCode
		res.header = reply.Header
		if e.op == getObject && res.status < http.StatusMultipleChoices {
			deadline.timer.Stop()
			res.content = objectBody{reply.Body, deadline}
			reply.Body = res.content // the SDK closes it if it rejects the headers
			return reply, nil
		}
		res.body, err = io.ReadAll(io.LimitReader(documentBody{reply.Body, deadline}, maxResponseBytes))
		_ = reply.Body.Close() // only read
		reply.Body = io.NopCloser(bytes.NewReader(res.body))
	}
	if err != nil && res.status < http.StatusMultipleChoices {
		if req.ContentLength > smallBodyBytes && req.Context().Err() == nil {
			e.client.expectsContinue.Store(true)
		}
		return nil, &transportError{host: res.host, proxy: e.client.proxyOf(req), err: err}
	}
	if failed := res.asError(); failed != nil {
		if failed.region == e.region && !failed.isRedirect() {
			failed.region = ""
		}
		return nil, failed
	}
	return reply, nil
}

func (c *client) proxyOf(req *http.Request) string {
	if c.transport.Proxy != nil {
		if proxy, err := c.transport.Proxy(req); err == nil && proxy != nil {
			return proxy.Host
		}
	}
	return ""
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

// isDocument reports whether the body is an XML document with the given root element.
func (r *response) isDocument(root string) bool {
	start, err := smithyxml.FetchRootElement(xml.NewDecoder(bytes.NewReader(r.body)))
	return err == nil && start.Name.Local == root
}

// hasRequestID reports whether a response has the header by which S3 stores identify their requests.
func (r *response) hasRequestID() bool { return r.header.Get("X-Amz-Request-Id") != "" }
