package transfer

import (
	"context"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/listen"
)

const (
	// takeoverAfter is how long a request must have waited for its body before a retry may end it.
	takeoverAfter = time.Second
	// takeoverWait is how long the retry waits for that request to store what it has received.
	takeoverWait = 3 * time.Second
)

// uploads knows which request is receiving which file. When a link breaks silently, the sender
// notices first and retries on a new connection. The retry then ends the earlier request, which
// would otherwise hold the file until it times out. The zero value is ready to use.
type uploads struct {
	mu    sync.Mutex
	byKey map[string]*upload // by scoped idempotency key
}

// upload is one request. Only the goroutine that handles the request calls its methods.
type upload struct {
	all  *uploads
	body *listen.PacedBody
	keys []string      // its entries in all.byKey
	done chan struct{} // closed when the request has released its files
}

type uploadKey struct{}

// start registers a request and adds it to ctx. The caller must call end on the result.
func (all *uploads) start(ctx context.Context, body *listen.PacedBody) (context.Context, *upload) {
	u := &upload{all: all, body: body, done: make(chan struct{})}
	return context.WithValue(ctx, uploadKey{}, u), u
}

// uploadOf returns the upload that start has added to a request's context.
func uploadOf(ctx context.Context) *upload { return ctx.Value(uploadKey{}).(*upload) }

// acquire records that the request is about to use a file. It first ends a stalled request for the
// same file. A request that is making progress keeps the file, and the inbox rejects the newer one.
func (u *upload) acquire(scopedKey string) {
	if scopedKey == "" {
		return
	}
	holder := u.tryAcquire(scopedKey)
	if holder == u || !holder.body.Interrupt(takeoverAfter) {
		return
	}
	select {
	case <-holder.done:
		u.tryAcquire(scopedKey)
	case <-time.After(takeoverWait):
	}
}

// tryAcquire acquires a file unless another request holds it, and returns the holder.
func (u *upload) tryAcquire(scopedKey string) *upload {
	u.all.mu.Lock()
	defer u.all.mu.Unlock()
	if holder := u.all.byKey[scopedKey]; holder != nil {
		return holder
	}
	if u.all.byKey == nil {
		u.all.byKey = make(map[string]*upload)
	}
	u.all.byKey[scopedKey] = u
	u.keys = append(u.keys, scopedKey)
	return u
}

// end releases the request's files.
func (u *upload) end() {
	u.all.mu.Lock()
	defer u.all.mu.Unlock()
	for _, key := range u.keys {
		delete(u.all.byKey, key)
	}
	close(u.done)
}
