package s3

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

const (
	fingerprintName   = "Relay-Fingerprint"
	fingerprintHeader = "X-Amz-Meta-" + fingerprintName
	// maxKeyBytes is the limit of S3 for the prefix and the name together.
	maxKeyBytes = 1024
)

// Bucket delivers files to a prefix of a bucket. It is safe for concurrent use.
type Bucket struct {
	cfg       Config
	prefix    string
	probeName string
	client    *client

	// A store may accept a checksum for whole objects and reject it for parts.
	objectChecksum, partChecksum checksumChoice
	// probeWasRefused is set if the last check has ended with the S3 error for a failed condition. It
	// shows that the endpoint is a store and had kept the probe object.
	probeWasRefused atomic.Bool
	abortWasRefused atomic.Bool // the parts of an upload have stayed in the store
	probing         sync.Mutex  // held while the probe object is in use
	interrupted     sync.Map    // the *upload of each upload ID that the next delivery can continue
}

// New validates the configuration. It does not contact the store.
func New(cfg Config) (*Bucket, error) {
	name, prefix, err := splitURL(cfg.URL)
	if err != nil {
		return nil, err
	}
	b := &Bucket{cfg: cfg, prefix: prefix, probeName: cmp.Or(cfg.ProbeName, "."+probeMark)}
	if !strings.Contains(b.probeName, probeMark) || !fs.ValidPath(b.probeName) {
		return nil, fmt.Errorf("--probe-name must be a relative path that contains %q, because that object is replaced and deleted", probeMark)
	}
	var s settings
	b.client, s, err = newClient(cfg, name)
	if err != nil {
		return nil, err
	}
	b.objectChecksum.usesMD5.Store(s.prefersMD5)
	b.partChecksum.usesMD5.Store(s.prefersMD5)
	return b, nil
}

// Close closes the idle connections.
func (b *Bucket) Close() error {
	b.client.transport.CloseIdleConnections()
	return nil
}

// Deliver implements remote.Destination.
func (b *Bucket) Deliver(ctx context.Context, f *remote.File) (string, error) {
	as, err := b.deliver(ctx, f)
	return as, b.client.failure(err)
}

func (b *Bucket) deliver(ctx context.Context, f *remote.File) (string, error) {
	if _, canContinue := b.interrupted.Load(f.Progress.Upload); !canContinue {
		if err := b.abortSaved(ctx, f); err != nil {
			return "", err
		}
	}
	for _, name := range f.Names() {
		if len(b.prefix)+len(name) > maxKeyBytes {
			return "", &remote.Failure{
				Cause:  remote.Rejected,
				Reason: fmt.Sprintf("the prefix and the name are longer than %d bytes", maxKeyBytes),
				Remedy: "use a shorter prefix, or send the file again with a shorter name",
			}
		}
		who, err := b.storeAs(ctx, f, name)
		if err != nil {
			return "", err
		}
		if _, isLeft := b.interrupted.Load(f.Progress.Upload); isLeft || who == anotherFile {
			if err := b.abortSaved(ctx, f); err != nil { // an interrupted upload is of no use if its name is taken
				return "", err
			}
		}
		if who == thisFile {
			return name, nil
		}
	}
	// A web server that has a page for every path also looks like this.
	if err := b.Probe(ctx); err != nil {
		return "", err
	}
	return "", &remote.Failure{Cause: remote.Conflict, Reason: "other objects have the name and all its alternatives", Remedy: "remove some of them"}
}

// owner says whose object has a name.
type owner int

const (
	noOwner owner = iota
	thisFile
	anotherFile
)

// storeAs stores a file under one name, unless anotherFile has that name.
func (b *Bucket) storeAs(ctx context.Context, f *remote.File, name string) (owner, error) {
	o := object{key: b.prefix + name, fingerprint: f.Fingerprint, size: f.Size, isConditional: !b.cfg.Overwrite}
	if name == f.Progress.Name && f.Progress.Step == stepDamaged && !b.cfg.Overwrite {
		return anotherFile, nil
	}
	if !b.cfg.Overwrite && (f.Size > smallBodyBytes || name != f.Name) {
		// A response to HEAD names no cause, and without s3:ListBucket it is 403 for a missing object. The
		// write then decides.
		who, err := b.client.ownerOf(ctx, o)
		hasFailed := err != nil && statusOf(err)/100 != 4
		if who != noOwner || hasFailed {
			return who, err
		}
	}
	// A repeat must start at this name, even if an earlier one has become free meanwhile.
	if name != f.Name && name != f.Progress.Name {
		if err := f.Save(remote.Progress{Name: name}); err != nil {
			return noOwner, err
		}
	}
	var err error
	if len(f.Digests) == 1 {
		err = b.put(ctx, o, payload{f.Part(0), f.Digests[0]})
	} else {
		err = b.putParts(ctx, f, name, o)
	}
	switch {
	case err == nil, isUnverifiable(err) && b.probeWasRefused.Load():
		return thisFile, nil
	case errors.Is(err, errStoredDamaged):
		// The object has this file's fingerprint, so the next attempt must not take it for the file.
		return noOwner, cmp.Or(f.Save(remote.Progress{Name: name, Step: stepDamaged}), err)
	case statusOf(err) == http.StatusPreconditionFailed && o.isConditional:
		return b.ownerOfTaken(ctx, o)
	case codeOf(err) == "NoSuchUpload":
		// The response to an earlier request that completed the upload may have been lost.
		if who, _ := b.client.ownerOf(ctx, o); who == thisFile {
			return thisFile, nil
		}
	}
	return noOwner, err
}

// ownerOfTaken returns the owner of a name for which the store has refused a conditional write.
func (b *Bucket) ownerOfTaken(ctx context.Context, o object) (owner, error) {
	switch who, err := b.client.ownerOf(ctx, o); {
	case statusOf(err) == http.StatusForbidden:
		return noOwner, &remote.Failure{
			Cause:  remote.Conflict,
			Reason: "an object has the name, and the credentials may not read it to see whether it is this file",
			Remedy: "allow them s3:GetObject below the prefix",
		}
	case statusOf(err) == http.StatusBadRequest: // only one of the two has a key provided by the customer
		return anotherFile, nil
	case who == noOwner && err == nil:
		return noOwner, &remote.Failure{Cause: remote.Busy, Reason: "another program writes and deletes an object of this name", Remedy: remedyBusy}
	default:
		return who, err
	}
}

func (c *client) ownerOf(ctx context.Context, o object) (owner, error) {
	_, res, err := send(ctx, c, c.api.HeadObject, &awss3.HeadObjectInput{Bucket: &c.bucket, Key: &o.key}, extras{})
	switch {
	case statusOf(err) == http.StatusNotFound:
		return noOwner, nil
	case err != nil:
		return noOwner, err
	case res.header.Get(fingerprintHeader) != o.fingerprint:
	case res.isTranscoded(), res.header.Get("Content-Length") == strconv.FormatInt(o.size, 10):
		return thisFile, nil
	}
	return anotherFile, nil
}

func (c *client) delete(ctx context.Context, key string, header http.Header) (*response, error) {
	_, res, err := send(ctx, c, c.api.DeleteObject, &awss3.DeleteObjectInput{Bucket: &c.bucket, Key: &key}, extras{header: header})
	return res, err
}

// probeMark is part of the name of every probe object.
const probeMark = "bucket-relay-probe"

// Check implements remote.Destination. It writes a probe object twice. It fails if the endpoint does not
// prove that it has stored the object, or if it lets the second write replace the first.
func (b *Bucket) Check(ctx context.Context) error {
	if err := b.client.reload(b.cfg); err != nil {
		return err
	}
	return b.withProbe(ctx, func(write func(isConditional bool) error) error {
		if b.cfg.Overwrite {
			return write(false)
		}
		err := write(true)
		if err == nil || isUnverifiable(err) {
			if err = write(true); err == nil {
				return b.noConditionalWrites("ignores")
			}
		}
		b.probeWasRefused.Store(codeOf(err) == "PreconditionFailed")
		switch {
		case statusOf(err) == http.StatusPreconditionFailed, isRace(err):
			return nil
		case mayRejectHeader(err) && write(false) == nil:
			return b.noConditionalWrites("rejects")
		}
		return err
	})
}

func (b *Bucket) noConditionalWrites(verb string) error {
	return &remote.Failure{
		Cause:  remote.Unsupported,
		Reason: b.client.host() + " " + verb + " conditional writes, so a file could replace an object of the same name",
		Remedy: "upgrade the store, or accept that with --overwrite",
	}
}

// Probe implements remote.Prober.
func (b *Bucket) Probe(ctx context.Context) error {
	return b.withProbe(ctx, func(write func(isConditional bool) error) error {
		err := write(!b.cfg.Overwrite)
		if statusOf(err) == http.StatusPreconditionFailed { // the credentials may not delete the last probe
			err = write(false)
		}
		if isUnverifiable(err) && b.probeWasRefused.Load() {
			return nil
		}
		return err
	})
}

// withProbe lets test write the probe object, and then deletes that object.
func (b *Bucket) withProbe(ctx context.Context, test func(write func(isConditional bool) error) error) error {
	b.probing.Lock()
	defer b.probing.Unlock()
	key := b.prefix + b.probeName
	mayExist := false
	err := test(func(isConditional bool) error {
		text := rand.Text()
		err := b.put(ctx, object{key: key, fingerprint: text, size: int64(len(text)), isConditional: isConditional}, payloadOf([]byte(text)))
		isStored := err == nil || isUnverifiable(err) || errors.Is(err, errStoredDamaged)
		if isStored || statusOf(err) == http.StatusPreconditionFailed {
			mayExist = true
		}
		return err
	})
	if mayExist {
		_, _ = b.client.delete(ctx, key, nil) // the permission is optional
	}
	isDenied := codeOf(err) == "AccessDenied"
	err = b.client.failure(err)
	if f, ok := errors.AsType[*remote.Failure](err); ok {
		f.MayConcernFile = false
		if isDenied {
			f.Remedy += ". If a policy allows only certain names, choose another name than " + b.probeName + " with --probe-name"
		}
	}
	return err
}
