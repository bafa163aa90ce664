package s3

import (
	"context"
	"encoding/hex"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/bucket-relay/bucket-relay/spool/each"
)

const (
	// stepMultipart is saved before a multipart upload starts. Its ID is added once it is known.
	stepMultipart = "multipart"
	// parallelParts is the number of parts of one file that are in flight. They are streamed from the disk.
	parallelParts = 4
	// partTries is how often a part is sent before the whole upload starts again.
	partTries = 5
	// abortTimeout limits the cleanup after a failure. If it fails, the next attempt repeats it.
	abortTimeout = 5 * time.Second
)

// putParts writes an object with a multipart upload, and aborts the upload after a failure. It uses
// the low-level calls, because the library's PutObject drops the condition for a multipart upload.
func (b *Bucket) putParts(ctx context.Context, f *each.File, name string) (err error) {
	if err := b.abortSaved(ctx, f); err != nil {
		return err
	}
	if err := f.Save(each.Progress{Name: name, Step: stepMultipart}); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
			defer cancel()
			_ = b.abortSaved(ctx, f) // the saved Progress makes the next attempt try again
		}
	}()
	opts := objectOptions(name, f.Fingerprint)
	opts.UserMetadata["X-Amz-Checksum-Algorithm"] = "SHA256"
	id, err := b.client.NewMultipartUpload(ctx, b.name, b.prefix+name, opts)
	if err != nil {
		return err
	}
	if err := f.Save(each.Progress{Name: name, Step: stepMultipart, Upload: id}); err != nil {
		return err
	}
	parts := make([]minio.CompletePart, len(f.Digests))
	g, sending := errgroup.WithContext(ctx)
	g.SetLimit(parallelParts)
	for i := range parts {
		g.Go(func() (err error) {
			parts[i], err = b.putPart(sending, f, name, id, i)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	_, err = b.client.CompleteMultipartUpload(ctx, b.name, b.prefix+name, id, parts, b.conditional(minio.PutObjectOptions{ContentType: opts.ContentType}))
	return err
}

// putPart sends the part with index i, and repeats that after a transient failure.
func (b *Bucket) putPart(ctx context.Context, f *each.File, name, id string, i int) (minio.CompletePart, error) {
	for try := 1; ctx.Err() == nil; try++ {
		content := f.Part(i)
		part, err := b.client.PutObjectPart(ctx, b.name, b.prefix+name, id, i+1, content, content.Size(), minio.PutObjectPartOptions{
			Sha256Hex: hex.EncodeToString(f.Digests[i][:]), DisableContentSha256: true,
			CustomHeader: http.Header{checksumHeader: {checksum(f.Digests[i])}},
		})
		if try == partTries || !each.CauseOf(b.failure(err)).IsTransient() {
			return minio.CompletePart{PartNumber: i + 1, ETag: part.ETag, ChecksumSHA256: part.ChecksumSHA256}, err
		}
		select {
		case <-time.After(time.Duration(try-1) * time.Second):
		case <-ctx.Done():
		}
	}
	return minio.CompletePart{}, ctx.Err()
}

// abortSaved aborts the unfinished multipart upload of a file, if it has one.
func (b *Bucket) abortSaved(ctx context.Context, f *each.File) error {
	if err := b.Abandon(ctx, f.Progress); err != nil || f.Progress.Step != stepMultipart {
		return err
	}
	return f.Save(each.Progress{Name: f.Progress.Name})
}

// Abandon implements each.Destination.
func (b *Bucket) Abandon(ctx context.Context, p each.Progress) error {
	switch {
	case p.Step != stepMultipart:
		return nil
	case p.Upload != "":
		return b.failure(b.abort(ctx, b.prefix+p.Name, p.Upload))
	}
	// An empty upload costs nothing, so a missing permission to list uploads must not hold the file.
	if err := b.abortEmpty(ctx, b.prefix+p.Name); statusOf(err) != http.StatusForbidden && statusOf(err) != http.StatusNotImplemented {
		return b.failure(err)
	}
	return nil
}

func (b *Bucket) abort(ctx context.Context, key, id string) error {
	err := b.client.AbortMultipartUpload(ctx, b.name, key, id)
	if minio.ToErrorResponse(err).Code == "NoSuchUpload" {
		return nil
	}
	return err
}

// abortEmpty aborts the uploads of a key that have no parts. No part is sent before the ID is saved, so
// this finds an upload whose ID was lost and spares those that other programs are working on.
func (b *Bucket) abortEmpty(ctx context.Context, key string) error {
	list, err := b.client.ListMultipartUploads(ctx, b.name, key, "", "", "", 1000)
	if err != nil {
		return err
	}
	for _, upload := range list.Uploads {
		if upload.Key != key {
			continue
		}
		parts, err := b.client.ListObjectParts(ctx, b.name, key, upload.UploadID, 0, 1)
		if err == nil && len(parts.ObjectParts) == 0 {
			err = b.abort(ctx, key, upload.UploadID)
		}
		if err != nil && statusOf(err) != http.StatusNotFound {
			return err
		}
	}
	return nil
}
