package s3

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"mime"
	"net/http"
	"path"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/bucket-relay/bucket-relay/spool/each"
)

const (
	fingerprintHeader = "X-Amz-Meta-Relay-Fingerprint"
	checksumHeader    = "X-Amz-Checksum-Sha256"
	// probeName is the object below the prefix with which Check tests the store.
	probeName = ".bucket-relay-probe"
	// maxKeyBytes is the limit of S3 for the prefix and the name together.
	maxKeyBytes = 1024
	// blindPutBytes is the size up to which an object is written without asking whether its name is
	// taken. A store may reset the connection when it rejects a larger body, which hides its response.
	blindPutBytes = 64 << 10
	// raceTries is how often a name is tried while other writers create and delete it.
	raceTries = 4
)

// Bucket delivers files to a prefix of a bucket. It is safe for concurrent use.
type Bucket struct {
	host, name, prefix string
	overwrite          bool
	client             *minio.Core
	creds              *credentials.Credentials
	transport          *http.Transport
}

// New validates the configuration. It does not contact the store.
func New(cfg Config) (*Bucket, error) {
	name, prefix, err := splitURL(cfg.URL)
	if err != nil {
		return nil, err
	}
	s, err := resolve(cfg)
	if err != nil {
		return nil, err
	}
	b := &Bucket{host: s.endpoint.Host, name: name, prefix: prefix, overwrite: cfg.Overwrite}
	if b.transport, err = newTransport(s.caBundle); err != nil {
		return nil, err
	}
	b.creds = credentials.New(&provider{instanceRole: cfg.InstanceRole, transport: b.transport})
	// The library must not repeat requests. A repeated start of a multipart upload would leave one behind.
	b.client, err = minio.NewCore(b.host, &minio.Options{
		Creds: b.creds, Secure: s.endpoint.Scheme == "https", Transport: b.transport, Region: s.region, MaxRetries: 1,
	})
	if err != nil {
		return nil, fmt.Errorf("S3 endpoint %s: %w", b.host, err)
	}
	return b, nil
}

// Close closes the idle connections.
func (b *Bucket) Close() error {
	b.transport.CloseIdleConnections()
	return nil
}

// Check implements each.Destination. It writes a probe object twice, and fails if the store lets the
// second write replace the first.
func (b *Bucket) Check(ctx context.Context) error {
	b.creds.Expire()
	write := func() error {
		text := rand.Text()
		return b.put(ctx, probeName, strings.NewReader(text), int64(len(text)), sha256.Sum256([]byte(text)), text)
	}
	err := write()
	if err == nil && !b.overwrite {
		if err = write(); err == nil {
			err = &each.Failure{
				Cause: each.Unsupported, Reason: b.host + " ignores conditional writes, so a file could replace an object of the same name",
				Remedy: "upgrade the store, or accept that with --overwrite",
			}
		}
	}
	if statusOf(err) == http.StatusPreconditionFailed || isRace(err) {
		err = nil
	}
	if err == nil || each.CauseOf(err) != "" {
		_ = b.client.RemoveObject(ctx, b.name, b.prefix+probeName, minio.RemoveObjectOptions{}) // the permission is optional
	}
	return b.failure(err)
}

// Deliver implements each.Destination.
func (b *Bucket) Deliver(ctx context.Context, f *each.File) (string, error) {
	if err := b.abortSaved(ctx, f); err != nil {
		return "", err
	}
	for _, name := range f.Names() {
		if len(b.prefix)+len(name) > maxKeyBytes {
			return "", &each.Failure{
				Cause: each.Rejected, Reason: fmt.Sprintf("the prefix and the name are longer than %d bytes", maxKeyBytes),
				Remedy: "use a shorter prefix, or send the file again with a shorter name",
			}
		}
		stored, err := b.storeAs(ctx, f, name)
		if err != nil {
			return "", b.failure(err)
		}
		if stored {
			return name, nil
		}
	}
	return "", &each.Failure{Cause: each.Conflict, Reason: "other objects have the name and all its alternatives", Remedy: "remove some of them"}
}

// owner says whose object has a name.
type owner int

const (
	nobody owner = iota
	thisFile
	anotherFile
)

// storeAs stores a file under one name. It returns false if another object has the name.
func (b *Bucket) storeAs(ctx context.Context, f *each.File, name string) (stored bool, err error) {
	if !b.overwrite && (f.Size > blindPutBytes || name != f.Name) {
		// Without s3:ListBucket, S3 responds with 403 for a missing object. The write then decides.
		if who, err := b.ownerOf(ctx, f, name); who != nobody || err != nil && statusOf(err) != http.StatusForbidden {
			return who == thisFile, err
		}
	}
	// A repeat must start at this name, even if an earlier one has become free meanwhile.
	if name != f.Name {
		if err := f.Save(each.Progress{Name: name}); err != nil {
			return false, err
		}
	}
	for range raceTries {
		if len(f.Digests) == 1 {
			err = b.put(ctx, name, f.Part(0), f.Size, f.Digests[0], f.Fingerprint)
		} else {
			err = b.putParts(ctx, f, name)
		}
		if statusOf(err) != http.StatusPreconditionFailed && !isRace(err) {
			return err == nil, err
		}
		who, err := b.ownerOf(ctx, f, name)
		if statusOf(err) == http.StatusForbidden {
			return false, &each.Failure{
				Cause: each.Conflict, Reason: "an object has the name, and the credentials may not read it to see whether it is this file",
				Remedy: "allow them s3:GetObject below the prefix",
			}
		}
		if who != nobody || err != nil {
			return who == thisFile, err
		}
	}
	return false, &each.Failure{Cause: each.Conflict, Reason: "another program keeps writing and deleting an object of this name", Remedy: "give that program another prefix"}
}

func (b *Bucket) ownerOf(ctx context.Context, f *each.File, name string) (owner, error) {
	object, err := b.client.StatObject(ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	switch {
	case statusOf(err) == http.StatusNotFound:
		return nobody, nil
	case err != nil:
		return nobody, err
	case object.Metadata.Get(fingerprintHeader) == f.Fingerprint && object.Size == f.Size:
		return thisFile, nil
	}
	return anotherFile, nil
}

// put writes an object with one request. The digest travels both as the checksum, which the store
// keeps, and in the signature, which older stores verify too.
func (b *Bucket) put(ctx context.Context, name string, content io.Reader, size int64, digest [32]byte, fingerprint string) error {
	opts := b.conditional(objectOptions(name, fingerprint))
	opts.UserMetadata[checksumHeader] = checksum(digest)
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, content, size, "", hex.EncodeToString(digest[:]), opts)
	return err
}

func objectOptions(name, fingerprint string) minio.PutObjectOptions {
	return minio.PutObjectOptions{
		ContentType: mime.TypeByExtension(path.Ext(name)), UserMetadata: map[string]string{fingerprintHeader: fingerprint},
		DisableContentSha256: true, // do not compute it again
	}
}

// conditional adds If-None-Match: *, unless objects may be replaced.
func (b *Bucket) conditional(opts minio.PutObjectOptions) minio.PutObjectOptions {
	if !b.overwrite {
		opts.SetMatchETagExcept("*")
	}
	return opts
}

func checksum(digest [32]byte) string { return base64.StdEncoding.EncodeToString(digest[:]) }
