package s3

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"mime"
	"net"
	"net/http"
	"regexp"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

const (
	remedyFull     = "free up space in the store, or raise the quota"
	remedyServer   = "if this persists, check the store's log and its free space"
	remedyDamaged  = "if this persists, check the disk of the inbox and any proxy on the way"
	remedyBusy     = "if this persists, give the other program another prefix"
	remedyRead     = "allow the credentials s3:GetObject below the prefix and below any --move-to, and kms:Decrypt for a KMS key"
	remedyEndpoint = "set --endpoint to the address of the S3 API, which may have another port or host than the web console"

	remedyUploadSettings = "check --endpoint, --sse, --storage-class, --header and the settings of the bucket"
)

// errStoredDamaged is returned when the store has accepted an object and reports another checksum.
var errStoredDamaged = errors.New("the store has kept an object whose checksum differs from the file's checksum")

// responseError is a response that reports an error.
type responseError struct {
	*response
	code    string // empty unless the body is an S3 error document
	message string
	region  string // the region that the response names, unless the request already had it
}

func (e *responseError) Error() string {
	return fmt.Sprintf("%s: status %d %s", e.op, e.status, e.code)
}

// isRedirect reports whether the request belongs on another host.
func (e *responseError) isRedirect() bool {
	hasRedirectStatus := e.status/100 == 3 && e.status != http.StatusNotModified
	return hasRedirectStatus || e.code == "IllegalLocationConstraintException"
}

// isAboutRegion reports whether another region may help. A response to HEAD has no code.
func (e *responseError) isAboutRegion() bool {
	switch e.code {
	case "AuthorizationHeaderMalformed", "InvalidRegion", "PermanentRedirect", "TemporaryRedirect", "IllegalLocationConstraintException":
		return true
	}
	return e.region != "" && (e.isRedirect() || e.status == http.StatusBadRequest || e.code == "AccessDenied")
}

// unprovenError is a response that reports success without evidence that an S3 store has sent it.
type unprovenError struct {
	*response
	// isUnverifiable is set if the response has the right form, and the credentials may not read the object.
	isUnverifiable bool
}

func (r *response) unproven() error { return &unprovenError{response: r} }

func (e *unprovenError) Error() string { return fmt.Sprintf("%s: unexpected response", e.op) }

// transportError is a request that got no complete response.
type transportError struct {
	host  string
	proxy string // empty for a direct connection
	err   error
}

func (e *transportError) Error() string { return e.host + ": " + e.err.Error() }
func (e *transportError) Unwrap() error { return e.err }

// proxyRefusal is the status with which a proxy has responded to CONNECT.
type proxyRefusal int

func (s proxyRefusal) Error() string { return statusText(int(s)) }

func statusText(status int) string {
	return strings.TrimSpace(fmt.Sprint(status, " ", http.StatusText(status)))
}

// statusOf returns the HTTP status of an error response, or 0 for any other error.
func statusOf(err error) int {
	if e, ok := errors.AsType[*responseError](err); ok {
		return e.status
	}
	return 0
}

// codeOf returns the code in an S3 error document, or "".
func codeOf(err error) string {
	if e, ok := errors.AsType[*responseError](err); ok {
		return e.code
	}
	return ""
}

func isUnverifiable(err error) bool {
	e, ok := errors.AsType[*unprovenError](err)
	return ok && e.isUnverifiable
}

// pathConflict matches the codes with which a store on a file system reports that a file and a
// directory would have the same name. That conflict is permanent.
var pathConflict = regexp.MustCompile(`Directory|Parent|Exists`)

// isRace reports whether a write has collided with a concurrent request.
func isRace(err error) bool {
	code := codeOf(err)
	if code == "ConditionalRequestConflict" || code == "OperationAborted" {
		return true
	}
	return statusOf(err) == http.StatusConflict && !pathConflict.MatchString(code)
}

// mayRejectHeader reports whether an error may mean that the store does not know a request header. Some
// stores leave such a header out of the signature.
func mayRejectHeader(err error) bool {
	e, ok := errors.AsType[*responseError](err)
	if !ok {
		return false
	}
	if e.code == "SignatureDoesNotMatch" {
		return true
	}
	_, _, isKnown := classifyCode(e.code)
	isRejected := e.status == http.StatusBadRequest || e.status == http.StatusNotImplemented
	return isRejected && !isKnown && !e.isAboutRegion()
}

// failure turns an error of this package into a remote.Failure. It passes nil, a Failure and an error of
// the local disk through.
func (c *client) failure(err error) error {
	if _, isLocal := errors.AsType[*fs.PathError](err); err == nil || isLocal || remote.CauseOf(err) != "" {
		return err
	}
	if e, ok := errors.AsType[*responseError](err); ok {
		return e.failure(c.bucket)
	}
	if e, ok := errors.AsType[*unprovenError](err); ok {
		return e.failure()
	}
	if e, ok := errors.AsType[*transportError](err); ok {
		return e.failure()
	}
	if errors.Is(err, errStoredDamaged) {
		return &remote.Failure{Cause: remote.Damaged, Reason: err.Error(), Remedy: "remove that object, and check any proxy on the way"}
	}
	return err
}

func (e *transportError) failure() *remote.Failure {
	if cert, ok := errors.AsType[*tls.CertificateVerificationError](e.err); ok {
		return &remote.Failure{
			Cause:  remote.Untrusted,
			Reason: fmt.Sprintf("the certificate of %s is not trusted: %v", e.host, cert.Err),
			Remedy: "correct the endpoint, or put the certificate of its CA in a file and set AWS_CA_BUNDLE",
		}
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](e.err); ok {
		return &remote.Failure{Cause: remote.Unsupported, Reason: e.host + " does not respond with TLS", Remedy: "correct the port in --endpoint, or use http://"}
	}
	if status, ok := errors.AsType[proxyRefusal](e.err); ok {
		f := &remote.Failure{
			Cause:  remote.Denied,
			Reason: fmt.Sprintf("the proxy %s responds with %v to a connection to %s", e.proxy, status, e.host),
			Remedy: "check the rules of the proxy, the user and password in HTTPS_PROXY, and NO_PROXY",
		}
		if status >= http.StatusInternalServerError {
			f.Cause = remote.Unreachable
			f.Remedy = "if this persists, check the address, the proxy and the store"
		}
		return f
	}
	if op, ok := errors.AsType[*net.OpError](e.err); ok && op.Op == "proxyconnect" {
		return remote.Describe("the proxy "+e.proxy, op.Err)
	}
	// net/http does not export these errors.
	for _, text := range []string{"server closed idle connection", "TLS handshake timeout"} {
		if strings.Contains(e.err.Error(), text) {
			return remote.DescribeNetworkError(e.host, e.err)
		}
	}
	return remote.Describe(e.host, e.err)
}

func (e *unprovenError) failure() *remote.Failure {
	if e.isUnverifiable {
		return &remote.Failure{
			Cause:  remote.Unsupported,
			Reason: e.host + " accepts an object without a checksum that proves it, and denies reading the object",
			Remedy: "check --endpoint, and allow the credentials s3:GetObject below the prefix",
		}
	}
	return &remote.Failure{
		Cause:  remote.Unsupported,
		Remedy: remedyEndpoint,
		Reason: fmt.Sprintf("%s is not an S3 store: it responds to %s with %s, and nothing shows that it has stored the data", e.host, e.op, e.summary()),
	}
}

// summary describes a response that is no S3 document. It does not quote the body.
func (r *response) summary() string {
	if kind, _, _ := mime.ParseMediaType(r.header.Get("Content-Type")); kind == "text/html" {
		return statusText(r.status) + " and a web page"
	}
	return statusText(r.status)
}

func (e *responseError) failure(bucket string) *remote.Failure {
	f := &remote.Failure{Reason: fmt.Sprintf("%s responds to %s for bucket %s with %s", e.host, e.op, bucket, e.summary())}
	if e.code != "" {
		message := strings.TrimSuffix(strings.Join(strings.Fields(e.message), " "), ".")
		f.Reason = fmt.Sprintf("%s responds with %.60s for bucket %s: %.400s", e.host, e.code, bucket, cmp.Or(message, statusText(e.status)))
	}
	var isKnown bool
	f.Cause, f.Remedy, isKnown = classifyCode(e.code)
	if !isKnown {
		f.Cause, f.Remedy = e.classifyStatus()
	}
	switch f.Cause {
	case remote.Denied:
		f.MayConcernFile = e.status != http.StatusProxyAuthRequired
	case remote.Unsupported:
		f.MayConcernFile = !e.isRedirect()
	}
	return f
}

// classifyCode returns the cause and the remedy for the code of an S3 error document.
func classifyCode(code string) (_ remote.Cause, remedy string, isKnown bool) {
	switch code {
	case "SignatureDoesNotMatch":
		return remote.Credentials, "the secret key is probably wrong: correct AWS_SECRET_ACCESS_KEY or the AWS credentials file", true
	case "InvalidAccessKeyId", "ExpiredToken", "InvalidToken", "TokenRefreshRequired", "XAdminUserNotFound":
		return remote.Credentials, remedyCredentials, true
	case "RequestTimeTooSkewed":
		return remote.Credentials, "correct the clock of this machine", true
	case "NoSuchBucket", "InvalidBucketName":
		return remote.Missing, "create the bucket, or correct the URL", true
	case "QuotaExceeded", "InsufficientStorage", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded":
		return remote.Full, remedyFull, true
	case "KeyTooLongError", "InvalidObjectName", "XMinioInvalidObjectName", "InvalidURI", "EntityTooLarge":
		return remote.Rejected, "send the file again with a name and a size that the store accepts", true
	case "BadDigest", "XAmzContentSHA256Mismatch", "XAmzContentChecksumMismatch":
		return remote.Damaged, remedyDamaged, true
	case "NoSuchUpload":
		return remote.Busy, "if this persists, check whether a lifecycle rule or another program aborts multipart uploads", true
	case "RequestTimeout", "IncompleteBody", "SlowDown", "InternalError", "ServiceUnavailable",
		"KMS.ThrottlingException", "ThrottlingException", "KMS.KMSInternalException":
		return remote.ServerError, remedyServer, true
	case "InvalidStorageClass":
		return remote.Unsupported, "correct --storage-class", true
	}
	if strings.HasPrefix(code, "KMS.") {
		return remote.Denied, "check --sse-kms-key-id, and the state, the region and the policy of that KMS key", true
	}
	return "", "", false
}

// classifyStatus returns the cause and the remedy for a response without a known code.
func (e *responseError) classifyStatus() (_ remote.Cause, remedy string) {
	switch status := e.status; {
	case e.isAboutRegion() && e.region != "" && status != http.StatusForbidden:
		return remote.Missing, "the bucket is in the region " + e.region + ": set --endpoint to the address for that region"
	case e.isAboutRegion() && e.region == "":
		return remote.Missing, "give the region of the bucket with --region, or correct --endpoint"
	case status == http.StatusInsufficientStorage:
		return remote.Full, remedyFull
	case status == http.StatusProxyAuthRequired:
		return remote.Denied, "put the proxy's user and password in HTTP_PROXY, or add the store to NO_PROXY"
	case status == http.StatusRequestEntityTooLarge:
		return remote.Unsupported, "raise the size limit of the store or of the proxy in front of it; a request has up to 8 MiB, and more for files above 78 GiB"
	case status >= 500 && status != http.StatusNotImplemented, status < 300,
		status == http.StatusTooManyRequests, status == http.StatusRequestTimeout:
		return remote.ServerError, remedyServer
	case isRace(e):
		return remote.Busy, remedyBusy
	case status == http.StatusConflict:
		return remote.Conflict, "remove the object that is in the way, or send the file again under another name"
	case (status == http.StatusUnauthorized || status == http.StatusForbidden) && e.code == "":
		return remote.Denied, "that is not an S3 error, so check --endpoint and the rules of any proxy or firewall on the way"
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return remote.Denied, e.op.remedyDenied()
	case e.code == "":
		return remote.Unsupported, "that is not an S3 error, so " + remedyEndpoint
	case e.op == completeUpload && status == http.StatusNotImplemented:
		return remote.Unsupported, "if the store has no conditional writes for multipart uploads, accept that with --overwrite"
	}
	return remote.Unsupported, remedyUploadSettings
}

func (op operation) remedyDenied() string {
	switch op {
	case listObjects:
		return "allow the credentials s3:ListBucket for the prefix"
	case getObject:
		return remedyRead
	case deleteObject:
		return "allow the credentials s3:DeleteObject below the prefix, and check for an object lock"
	case copyObject:
		return "allow the credentials s3:PutObject below --move-to, and kms:GenerateDataKey for a KMS key; an object with tags also needs s3:GetObjectTagging and s3:PutObjectTagging"
	case uploadPart, completeUpload:
		return "allow the credentials s3:PutObject below the prefix; with a KMS key, files above 8 MiB also need kms:Decrypt"
	}
	return "allow the credentials s3:PutObject below the prefix, and kms:GenerateDataKey for a KMS key; the bucket policy may also demand --sse, --storage-class or --header"
}
