package s3

import (
	"cmp"
	"context"
	"encoding/xml"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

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
	parts   []part // a part without an ETag has not been stored
}

// part is an element of the request that completes an upload.
type part struct {
	PartNumber     int
	ETag           string
	ChecksumSHA256 string `xml:",omitempty"`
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
	header := o.metadata()
	if !useMD5 {
		header.Set("X-Amz-Checksum-Algorithm", "SHA256")
	}
	res, err := b.client.send(ctx, request{op: createUpload, key: o.key, query: url.Values{"uploads": {""}}, header: header})
	if err != nil {
		return nil, err
	}
	var result struct {
		ID string `xml:"UploadId"`
	}
	if res.decode("InitiateMultipartUploadResult", &result) != nil || result.ID == "" {
		return nil, res.unproven()
	}
	u := &upload{id: result.ID, usesMD5: useMD5, parts: make([]part, len(f.Digests))}
	return u, f.Save(remote.Progress{Name: name, Step: stepMultipart, Upload: u.id})
}

// finishUpload sends the missing parts and completes the upload. After a failure, the parts that are in
// flight may finish, so that they need not be sent again.
func (b *Bucket) finishUpload(ctx context.Context, f *remote.File, o object, u *upload) error {
	var g errgroup.Group
	var hasFailed atomic.Bool
	g.SetLimit(parallelParts)
	for i := range u.parts {
		if u.parts[i].ETag != "" || hasFailed.Load() {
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
	header := http.Header{}
	if err := body.addChecksum(header, u.usesMD5); err != nil {
		return err
	}
	query := url.Values{"uploadId": {u.id}, "partNumber": {strconv.Itoa(i + 1)}}
	res, err := b.client.send(ctx, request{op: uploadPart, key: o.key, query: query, header: header, body: body})
	if err != nil {
		return err
	}
	if !res.isAcknowledgement() {
		return res.unproven()
	}
	checksum := res.header.Get(checksumHeader)
	if checksum != "" && checksum != body.checksum() {
		return &remote.Failure{Cause: remote.Damaged, Reason: res.host + " reports another checksum for a part of the file", Remedy: remedyDamaged}
	}
	u.parts[i] = part{PartNumber: i + 1, ETag: res.header.Get("ETag"), ChecksumSHA256: checksum}
	return nil
}

func (b *Bucket) complete(ctx context.Context, o object, u *upload) error {
	text, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CompleteMultipartUpload"`
		Parts   []part   `xml:"Part"`
	}{Parts: u.parts})
	if err != nil {
		return err
	}
	// Some stores take the content type of the object from this request.
	header := o.withCondition(http.Header{"Content-Type": {cmp.Or(b.client.headers["Content-Type"], o.metadata().Get("Content-Type"))}})
	res, err := b.client.send(ctx, request{
		op:     completeUpload,
		key:    o.key,
		query:  url.Values{"uploadId": {u.id}},
		header: header,
		body:   payloadOf(text),
	})
	if err != nil {
		return err
	}
	err = res.decode("CompleteMultipartUploadResult", nil)
	if err != nil && res.hasRequestID() { // the store sends the status first, and may then give up
		return &remote.Failure{Cause: remote.ServerError, Reason: res.host + " does not confirm that it has completed a multipart upload", Remedy: remedyServer}
	}
	return err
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
	return b.client.host() + " refuses to abort an unfinished multipart upload in bucket " + b.client.endpoint.bucket +
		", so its parts stay there and use space; allow the credentials s3:AbortMultipartUpload, " +
		"and give the bucket a lifecycle rule that removes incomplete multipart uploads"
}

func (b *Bucket) abort(ctx context.Context, key, id string) error {
	_, err := b.client.send(ctx, request{op: abortUpload, key: key, query: url.Values{"uploadId": {id}}})
	if statusOf(err) == http.StatusNotFound {
		return nil
	}
	return err
}

// abortEmpty aborts the uploads of a key that have no parts. No part is sent before the ID is saved, so
// this finds an upload whose ID was lost and keeps the uploads of other programs.
func (b *Bucket) abortEmpty(ctx context.Context, key string) error {
	var uploads struct {
		Upload []struct {
			Key string
			ID  string `xml:"UploadId"`
		}
	}
	res, err := b.client.send(ctx, request{op: listUploads, query: url.Values{"uploads": {""}, "prefix": {key}}})
	if err != nil || res.decode("ListMultipartUploadsResult", &uploads) != nil { // an empty upload costs nothing
		return err
	}
	for _, u := range uploads.Upload {
		if u.Key != key {
			continue
		}
		if err := b.abortIfEmpty(ctx, key, u.ID); err != nil && statusOf(err) != http.StatusNotFound {
			return err
		}
	}
	return nil
}

// abortIfEmpty aborts an upload if the store shows that it has no parts.
func (b *Bucket) abortIfEmpty(ctx context.Context, key, id string) error {
	res, err := b.client.send(ctx, request{op: listParts, key: key, query: url.Values{"uploadId": {id}, "max-parts": {"1"}}})
	if err != nil {
		return err
	}
	var parts struct{ Part []struct{} }
	if res.decode("ListPartsResult", &parts) != nil || len(parts.Part) > 0 {
		return nil
	}
	return b.abort(ctx, key, id)
}
