package s3

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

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
		_, _ = b.client.send(ctx, request{op: deleteObject, key: key}) // the permission is optional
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
