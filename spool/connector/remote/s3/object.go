package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"io"
	"mime"
	"net/http"
	"path"
	"strings"
	"sync/atomic"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
)

const (
	checksumHeader = "X-Amz-Checksum-Sha256"
	// stepDamaged is saved when the store has kept other content under the saved name.
	stepDamaged = "damaged"
)

// object describes an object to write.
type object struct {
	key, fingerprint string
	size             int64
	isConditional    bool // it must not replace another object
}

func (o object) contentType() string {
	return cmp.Or(mime.TypeByExtension(path.Ext(o.key)), "application/octet-stream")
}

func (o object) metadata() map[string]string {
	return map[string]string{fingerprintName: o.fingerprint}
}

// ifNoneMatch returns the condition for the request that makes the object visible, or nil.
func (o object) ifNoneMatch() *string {
	if o.isConditional {
		return new("*")
	}
	return nil
}

// put writes an object with one request. It returns nil only if the store has proven that it has it.
func (b *Bucket) put(ctx context.Context, o object, body payload) error {
	return b.objectChecksum.try(func(useMD5 bool) error {
		sha256Sum, md5Sum, err := body.checksums(useMD5)
		if err != nil {
			return err
		}
		_, res, err := send(ctx, b.client, b.client.api.PutObject, &awss3.PutObjectInput{
			Bucket:         &b.client.bucket,
			Key:            &o.key,
			Body:           body.content,
			ContentType:    new(o.contentType()),
			Metadata:       o.metadata(),
			IfNoneMatch:    o.ifNoneMatch(),
			ChecksumSHA256: sha256Sum,
			ContentMD5:     md5Sum,
		}, extras{body: body})
		if err != nil {
			return err
		}
		if res.isAcknowledgement() {
			switch res.header.Get(checksumHeader) {
			case body.checksum():
				return nil
			case "": // the store ignores the checksum
				b.objectChecksum.usesMD5.Store(true)
				b.partChecksum.usesMD5.Store(true)
			default:
				return errStoredDamaged
			}
		}
		return b.confirm(ctx, o, body, res)
	})
}

// confirm looks for evidence of a write whose response lacks the checksum. The ETag is the MD5 of the
// content, except with some kinds of encryption. In that case the object itself must be there.
func (b *Bucket) confirm(ctx context.Context, o object, body payload, res *response) error {
	sum, err := body.md5()
	if err != nil || strings.EqualFold(strings.Trim(res.header.Get("ETag"), `"`), hex.EncodeToString(sum)) {
		return err
	}
	switch who, err := b.client.ownerOf(ctx, o); {
	case who == thisFile:
		return nil
	case statusOf(err) == http.StatusForbidden && res.isAcknowledgement():
		if res.hasRequestID() { // write-only credentials can get no better evidence
			return nil
		}
		return &unprovenError{response: res, isUnverifiable: true}
	case err != nil && statusOf(err) == 0:
		return err
	}
	return res.unproven()
}

// isAcknowledgement reports whether a response has the form with which S3 accepts an object or a part.
func (r *response) isAcknowledgement() bool {
	return r.status == http.StatusOK && r.header.Get("ETag") != "" && len(bytes.TrimSpace(r.body)) == 0
}

// checksumChoice remembers which integrity check a store accepts: SHA-256, which the store keeps with
// the object, or else Content-MD5.
type checksumChoice struct{ usesMD5 atomic.Bool }

// try calls write, and calls it again with MD5 if the store may have rejected the SHA-256 checksum.
// Stores word that rejection in many ways, so only the second result shows whether it was the cause.
func (c *checksumChoice) try(write func(useMD5 bool) error) error {
	useMD5 := c.usesMD5.Load()
	err := write(useMD5)
	if useMD5 || !mayRejectHeader(err) {
		return err
	}
	if err = write(true); err == nil || statusOf(err) == http.StatusPreconditionFailed {
		c.usesMD5.Store(true)
	}
	return err
}

// payload is the body of a request and its SHA-256.
type payload struct {
	content *io.SectionReader
	digest  [32]byte
}

func payloadOf(content []byte) payload {
	return payload{io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content))), sha256.Sum256(content)}
}

// checksums returns the checksum to send, and nil for the other one.
func (p payload) checksums(useMD5 bool) (sha256Sum, md5Sum *string, err error) {
	if !useMD5 {
		return new(p.checksum()), nil, nil
	}
	sum, err := p.md5()
	return nil, new(base64.StdEncoding.EncodeToString(sum)), err
}

func (p payload) checksum() string { return base64.StdEncoding.EncodeToString(p.digest[:]) }

func (p payload) md5() ([]byte, error) {
	h := md5.New()
	_, err := io.Copy(h, io.NewSectionReader(p.content, 0, p.content.Size()))
	return h.Sum(nil), err
}
