package s3

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/bucket-relay/bucket-relay/spool/each"
	"github.com/bucket-relay/bucket-relay/spool/each/remote"
)

// statusOf returns the HTTP status of an error response, or 0 for any other error.
func statusOf(err error) int { return minio.ToErrorResponse(err).StatusCode }

// isRace reports whether a conditional write has collided with a concurrent write.
func isRace(err error) bool {
	code := minio.ToErrorResponse(err).Code
	return code == "ConditionalRequestConflict" || code == "OperationAborted"
}

// failure turns an error of the library into an each.Failure. It passes nil, a Failure and an error of
// the local disk through.
func (b *Bucket) failure(err error) error {
	if _, isLocal := errors.AsType[*fs.PathError](err); err == nil || isLocal || each.CauseOf(err) != "" {
		return err
	}
	if cert, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return &each.Failure{
			Cause: each.Untrusted, Reason: fmt.Sprintf("the certificate of %s is not trusted: %v", b.host, cert.Err),
			Remedy: "correct the endpoint, or put the certificate of its CA in a file and set AWS_CA_BUNDLE",
		}
	}
	response, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return remote.Unreachable(b.host, err)
	}
	cause, remedy := classify(response)
	message := strings.TrimSuffix(strings.Join(strings.Fields(response.Message), " "), ".")
	return &each.Failure{Cause: cause, Reason: fmt.Sprintf("%s responds with %.60s for bucket %s: %.200s", b.host, response.Code, b.name, message), Remedy: remedy}
}

// classify returns the cause and the remedy for an error response. An unknown response blocks all
// files, because that loses none.
func classify(e minio.ErrorResponse) (each.Cause, string) {
	switch e.Code {
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken", "TokenRefreshRequired", "XAdminUserNotFound":
		return each.Credentials, remedyCredentials
	case "RequestTimeTooSkewed":
		return each.Credentials, "correct the clock of this machine"
	case "NoSuchBucket", "InvalidBucketName":
		return each.Missing, "create the bucket, or correct --to"
	case "AuthorizationHeaderMalformed", "InvalidRegion", "PermanentRedirect", "TemporaryRedirect":
		return each.Missing, "give the region of the bucket with --region, or correct --endpoint"
	case "QuotaExceeded", "InsufficientStorage", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded":
		return each.Full, remedyFull
	case "KeyTooLongError", "InvalidObjectName", "XMinioInvalidObjectName", "InvalidURI", "EntityTooLarge":
		return each.Rejected, "send the file again with a name and a size that the store accepts"
	case "BadDigest", "XAmzContentSHA256Mismatch", "XAmzContentChecksumMismatch":
		return each.Damaged, remedyDamaged
	case "NoSuchUpload":
		return each.Conflict, "check whether a lifecycle rule or another program aborts multipart uploads"
	case "RequestTimeout", "IncompleteBody", "SlowDown", "InternalError":
		return each.ServerError, remedyServer
	}
	switch status := e.StatusCode; {
	case status == http.StatusInsufficientStorage:
		return each.Full, remedyFull
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return each.Denied, "check the credentials, and allow them s3:PutObject, s3:GetObject and s3:AbortMultipartUpload below the prefix"
	case status == http.StatusConflict:
		return each.Conflict, "remove the object that is in the way, or send the file again under another name"
	case status == http.StatusNotImplemented:
		return each.Unsupported, "if the store has no conditional writes, use --overwrite"
	case status >= 500, status < 300, status == http.StatusTooManyRequests, status == http.StatusRequestTimeout:
		return each.ServerError, remedyServer
	}
	return each.Unsupported, "check --endpoint, --region and the settings of the bucket"
}

const (
	remedyFull    = "free up space in the store, or raise the quota"
	remedyServer  = "if this persists, check the store's log and its free space"
	remedyDamaged = "if this persists, check the disk of the inbox and any proxy on the way"
)
