package s3

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// stepMultipart is saved before a multipart upload starts. Its ID is added once it is known.
	stepMultipart = "multipart"
	// parallelParts is the number of parts of one file that are in flight. They are streamed from the disk.
	parallelParts = 4
	// stepTries is how often a part or the completion is sent before the delivery fails.
	stepTries = 5
	// abortTimeout limits the cleanup after a failure. If it fails, the next attempt repeats it.
	abortTimeout = 5 * time.Second
)

// upload is a multipart upload that this process has started.
type upload struct {
	id      string
	usesMD5 bool
	parts   []types.CompletedPart // a part without an ETag has not been stored
}

// putParts writes an object with a multipart upload. It continues the file's interrupted upload, if
// there is one.
func (b *Bucket) putParts(ctx context.Context, f *remote.File, name string, o object) error {
	return b.partChecksum.try(func(useMD5 bool) error {
		u, err := b.runUpload(ctx, f, name, o, useMD5)
		switch cause := remote.CauseOf(b.client.failure(err)); {
		case err == nil:
		case u != nil && ctx.Err() == nil && (isOutage(cause) || cause == remote.Credentials):
			b.interrupted.Store(u.id, u)
		default:
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
			defer cancel()
			_ = b.abortSaved(ctx, f) // the saved Progress makes the next attempt try again
		}
		return err
	})
}

// runUpload finishes the file's interrupted upload, or else a new one. After an error it also returns the upload, if
// there is one.
func (b *Bucket) runUpload(ctx context.Context, f *remote.File, name string, o object, useMD5 bool) (*upload, error) {
	if saved, ok := b.interrupted.LoadAndDelete(f.Progress.Upload); ok {
		u := saved.(*upload)
		return u, b.finishUpload(ctx, f, o, u)
	}
	u, err := b.startUpload(ctx, f, name, o, useMD5)
	if err != nil {
		return u, err
	}
	return u, b.finishUpload(ctx, f, o, u)
}

// startUpload does not repeat its request, because a lost response leaves an upload behind.
func (b *Bucket) startUpload(ctx context.Context, f *remote.File, name string, o object, useMD5 bool) (*upload, error) {
	if err := b.abortSaved(ctx, f); err != nil {
		return nil, err
	}
	if err := f.Save(remote.Progress{Name: name, Step: stepMultipart}); err != nil {
		return nil, err
	}
	in := &awss3.CreateMultipartUploadInput{Bucket: &b.client.bucket, Key: &o.key, ContentType: new(o.contentType()), Metadata: o.metadata()}
	if !useMD5 {
		in.ChecksumAlgorithm = types.ChecksumAlgorithmSha256
	}
	out, res, err := send(ctx, b.client, b.client.api.CreateMultipartUpload, in, extras{})
	if err != nil {
		return nil, err
	}
	if !res.isDocument("InitiateMultipartUploadResult") || aws.ToString(out.UploadId) == "" {
		return nil, res.unproven()
	}
	u := &upload{id: *out.UploadId, usesMD5: useMD5, parts: make([]types.CompletedPart, len(f.Digests))}
	return u, f.Save(remote.Progress{Name: name, Step: stepMultipart, Upload: u.id})
}

// finishUpload sends the missing parts and completes the upload. After a failure, the parts that are in
// flight may finish, so that they need not be sent again.
func (b *Bucket) finishUpload(ctx context.Context, f *remote.File, o object, u *upload) error {
	var g errgroup.Group
	var hasFailed atomic.Bool
	g.SetLimit(parallelParts)
	for i := range u.parts {
		if u.parts[i].ETag != nil || hasFailed.Load() {
			continue
		}
		g.Go(func() error {
			err := b.repeat(ctx, func() error { return b.putPart(ctx, o, u, i, payload{f.Part(i), f.Digests[i]}) })
			hasFailed.CompareAndSwap(false, err != nil)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return b.repeat(ctx, func() error { return b.complete(ctx, o, u) })
}

// repeat repeats one step of an upload after a transient failure.
func (b *Bucket) repeat(ctx context.Context, step func() error) error {
	var backoff retry.Backoff
	for try := 1; ; try++ {
		if err := step(); try == stepTries || !isOutage(remote.CauseOf(b.client.failure(err))) {
			return err
		}
		if !await.Sleep(ctx, backoff.Next(retry.Work)) {
			return ctx.Err()
		}
	}
}

// isOutage reports whether the same request may succeed later. That excludes remote.Busy, because S3
// requires a new upload after a conflict.
func isOutage(c remote.Cause) bool { return c == remote.Unreachable || c == remote.ServerError }

func (b *Bucket) putPart(ctx context.Context, o object, u *upload, i int, body payload) error {
	sha256Sum, md5Sum, err := body.checksums(u.usesMD5)
	if err != nil {
		return err
	}
	number := int32(i + 1)
	out, res, err := send(ctx, b.client, b.client.api.UploadPart, &awss3.UploadPartInput{
		Bucket:         &b.client.bucket,
		Key:            &o.key,
		UploadId:       &u.id,
		PartNumber:     &number,
		Body:           body.content,
		ChecksumSHA256: sha256Sum,
		ContentMD5:     md5Sum,
	}, extras{body: body})
	if err != nil {
		return err
	}
	if !res.isAcknowledgement() {
		return res.unproven()
	}
	part := types.CompletedPart{PartNumber: &number, ETag: out.ETag}
	if checksum := aws.ToString(out.ChecksumSHA256); checksum != "" {
		if checksum != body.checksum() {
			return &remote.Failure{Cause: remote.Damaged, Reason: res.host + " reports another checksum for a part of the file", Remedy: remedyDamaged}
		}
		part.ChecksumSHA256 = &checksum
	}
	u.parts[i] = part
	return nil
}

func (b *Bucket) complete(ctx context.Context, o object, u *upload) error {
	// Some stores take the content type of the object from this request.
	header := http.Header{"Content-Type": {cmp.Or(b.client.headers["Content-Type"], o.contentType())}}
	_, res, err := send(ctx, b.client, b.client.api.CompleteMultipartUpload, &awss3.CompleteMultipartUploadInput{
		Bucket:          &b.client.bucket,
		Key:             &o.key,
		UploadId:        &u.id,
		MultipartUpload: &types.CompletedMultipartUpload{Parts: u.parts},
		IfNoneMatch:     o.ifNoneMatch(),
	}, extras{header: header})
	if e, ok := errors.AsType[*unprovenError](err); ok {
		return unconfirmed(e.response)
	}
	if err != nil {
		return err
	}
	if !res.isDocument("CompleteMultipartUploadResult") {
		return unconfirmed(res)
	}
	return nil
}

// unconfirmed returns the error for a response that reports success without the result of the completion.
func unconfirmed(res *response) error {
	if !res.hasRequestID() {
		return res.unproven()
	}
	// The store sends the status first, and may then give up.
	return &remote.Failure{Cause: remote.ServerError, Reason: res.host + " does not confirm that it has completed a multipart upload", Remedy: remedyServer}
}

// abortSaved aborts the unfinished multipart upload of a file, if it has one.
func (b *Bucket) abortSaved(ctx context.Context, f *remote.File) error {
	if err := b.Abandon(ctx, f.Progress); err != nil || f.Progress.Step != stepMultipart {
		return err
	}
	return f.Save(remote.Progress{Name: f.Progress.Name})
}

// Abandon implements remote.Destination. A missing permission is no error, because the file would
// otherwise never arrive. The upload then stays until a lifecycle rule removes it.
func (b *Bucket) Abandon(ctx context.Context, p remote.Progress) (err error) {
	switch {
	case p.Step != stepMultipart:
	case p.Upload != "":
		b.interrupted.Delete(p.Upload)
		err = b.abort(ctx, b.prefix+p.Name, p.Upload)
	default:
		err = b.abortEmpty(ctx, b.prefix+p.Name)
	}
	status := statusOf(err)
	isUnsupported := status == http.StatusNotImplemented || status == http.StatusMethodNotAllowed
	if remote.CauseOf(b.client.failure(err)) != remote.Denied && !isUnsupported {
		return b.client.failure(err)
	}
	if p.Upload != "" { // otherwise the upload has no parts
		b.abortWasRefused.Store(true)
	}
	return nil
}

// Warning implements remote.Warner.
func (b *Bucket) Warning() string {
	if !b.abortWasRefused.Load() {
		return ""
	}
	return b.client.host() + " refuses to abort an unfinished multipart upload in bucket " + b.client.bucket +
		", so its parts stay there and use space; allow the credentials s3:AbortMultipartUpload, " +
		"and give the bucket a lifecycle rule that removes incomplete multipart uploads"
}

func (b *Bucket) abort(ctx context.Context, key, id string) error {
	in := &awss3.AbortMultipartUploadInput{Bucket: &b.client.bucket, Key: &key, UploadId: &id}
	_, _, err := send(ctx, b.client, b.client.api.AbortMultipartUpload, in, extras{})
	if statusOf(err) == http.StatusNotFound {
		return nil
	}
	return err
}

// abortEmpty aborts the uploads of a key that have no parts. No part is sent before the ID is saved, so
// this finds an upload whose ID was lost and keeps the uploads of other programs.
func (b *Bucket) abortEmpty(ctx context.Context, key string) error {
	in := &awss3.ListMultipartUploadsInput{Bucket: &b.client.bucket, Prefix: &key}
	out, _, err := send(ctx, b.client, b.client.api.ListMultipartUploads, in, extras{})
	if err != nil {
		return ignoreUnproven(err)
	}
	for _, u := range out.Uploads {
		if aws.ToString(u.Key) != key || aws.ToString(u.UploadId) == "" {
			continue
		}
		if err := b.abortIfEmpty(ctx, key, *u.UploadId); err != nil && statusOf(err) != http.StatusNotFound {
			return err
		}
	}
	return nil
}

// abortIfEmpty aborts an upload if the store shows that it has no parts.
func (b *Bucket) abortIfEmpty(ctx context.Context, key, id string) error {
	in := &awss3.ListPartsInput{Bucket: &b.client.bucket, Key: &key, UploadId: &id, MaxParts: new(int32(1))}
	out, res, err := send(ctx, b.client, b.client.api.ListParts, in, extras{})
	if err != nil || !res.isDocument("ListPartsResult") || len(out.Parts) > 0 {
		return ignoreUnproven(err)
	}
	return b.abort(ctx, key, id)
}

// ignoreUnproven drops the error for an unreadable list of uploads or parts, because an empty upload costs nothing.
func ignoreUnproven(err error) error {
	if _, ok := errors.AsType[*unprovenError](err); ok {
		return nil
	}
	return err
}
