package s3

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
)

const (
	sseHeader          = "X-Amz-Server-Side-Encryption"
	kmsKeyHeader       = sseHeader + "-Aws-Kms-Key-Id"
	storageClassHeader = "X-Amz-Storage-Class"
)

// headers are the request headers that the operator has set.
type headers map[string]string

var (
	headerName  = regexp.MustCompile("^[\\w!#$%&'*+.^`|~-]+$")
	headerValue = regexp.MustCompile(`^[ -~]+$`)
	// reservedHeader matches the headers that this package sets, and the headers that would make the store
	// keep something other than the file.
	reservedHeader = sync.OnceValue(func() *regexp.Regexp { // compiled on first use, to keep the start of a command short
		return regexp.MustCompile(`^(Authorization|Host|Connection|Expect|Transfer-Encoding|Trailer|Upgrade|Range|If-.*|Content-(Length|Md5|Range)|` +
			`X-Amz-(Date|Content-Sha256|Decoded-Content-Length|Security-Token|Trailer|(Sdk-)?Checksum-.*|Copy-Source.*|Rename-Source.*|Write-Offset-Bytes|` +
			`Meta-Relay-Fingerprint|Meta-Snowball-Auto-Extract)|X-Goog-Copy-Source.*)$`)
	})
	// objectHeader matches the headers that describe an object. S3 accepts them only when it creates one.
	objectHeader = regexp.MustCompile(`^(X-Amz-.*|X-Goog-.*|Content-.*|Cache-Control|Expires)$`)
)

// parseHeaders returns the headers of a configuration. Its errors quote no value, which may be a secret.
func parseHeaders(cfg Config) (headers, error) {
	if cfg.KMSKey != "" && cfg.Encryption == "" {
		cfg.Encryption = "aws:kms"
	}
	switch {
	case !slices.Contains([]string{"", "AES256", "aws:kms", "aws:kms:dsse"}, cfg.Encryption):
		return nil, errors.New("--sse must be AES256, aws:kms or aws:kms:dsse")
	case cfg.KMSKey != "" && cfg.Encryption == "AES256":
		return nil, errors.New("--sse-kms-key-id needs --sse aws:kms or aws:kms:dsse")
	}
	lines := slices.Clone(cfg.Headers)
	for name, value := range map[string]string{sseHeader: cfg.Encryption, kmsKeyHeader: cfg.KMSKey, storageClassHeader: cfg.StorageClass} {
		if value != "" {
			lines = append(lines, name+":"+value)
		}
	}
	h := headers{}
	for _, line := range lines {
		name, value, ok := strings.Cut(line, ":")
		name = http.CanonicalHeaderKey(name)
		value = strings.TrimSpace(value)
		switch {
		case !ok || !headerName.MatchString(name):
			return nil, errors.New("--header must have the form 'Name: value'")
		case !headerValue.MatchString(value):
			return nil, fmt.Errorf("the header %s needs a value of printable ASCII characters", name)
		case reservedHeader().MatchString(name):
			return nil, fmt.Errorf("--header cannot set %s, because a correct transfer depends on that header", name)
		case h[name] != "":
			return nil, fmt.Errorf("the header %s is set twice", name)
		}
		h[name] = value
	}
	return h, nil
}

// addTo sets the headers that an operation accepts.
func (h headers) addTo(to http.Header, op operation) {
	for name, value := range h {
		if accepts(op, name) {
			to.Set(name, value)
		}
	}
}

// accepts follows the S3 API reference. A header that S3 does not define is meant for a gateway, so
// every request has it.
func accepts(op operation, name string) bool {
	switch {
	case op == putObject, op == createUpload, name == "X-Amz-Request-Payer", name == "X-Amz-Expected-Bucket-Owner":
		return true
	case strings.HasPrefix(name, sseHeader+"-Customer-"):
		return slices.Contains([]operation{uploadPart, completeUpload, headObject, getObject, copyObject, listParts}, op)
	case op == copyObject:
		return strings.HasPrefix(name, sseHeader) || name == storageClassHeader || name == "X-Amz-Acl" || !objectHeader.MatchString(name)
	}
	return !objectHeader.MatchString(name)
}
