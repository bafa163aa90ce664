package send

import (
	"context"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

const (
	// maxBatchedSize is the size of the largest file that shares a request.
	maxBatchedSize = 64 << 10
	// filesPerRequest is the most such files that count as one upload of Config.Parallel.
	filesPerRequest = 64
	// maxOpenFiles bounds the small files in flight, because each needs a descriptor.
	maxOpenFiles = 256
)

// batchingLink lets small files share requests, and so the collector's syncs. It has no timer: the files that arrive while
// all requests are in flight form the next request. Safe for concurrent use.
type batchingLink struct {
	link.Link
	requests chan struct{} // semaphore

	mu      sync.Mutex
	offers  []link.Offer // that wait for a request
	results []chan<- spool.Result
}

func newBatchingLink(l link.Link, requests int) *batchingLink {
	return &batchingLink{Link: l, requests: make(chan struct{}, requests)}
}

// batches reports whether small files share requests. On a distant link, the failure of a request would cost too much.
func (l *batchingLink) batches() bool { return l.Capabilities().Batches && l.Path().Near }

// sendOne is Send for one file. Concurrent calls must have the same context.
func (l *batchingLink) sendOne(ctx context.Context, o link.Offer) spool.Result {
	if o.Size > maxBatchedSize || !l.batches() {
		return l.Send(ctx, []link.Offer{o})[0]
	}
	result := make(chan spool.Result, 1)
	l.mu.Lock()
	l.offers = append(l.offers, o)
	l.results = append(l.results, result)
	l.mu.Unlock()
	select {
	case r := <-result:
		return r
	case l.requests <- struct{}{}:
		l.sendWaiting(ctx)
		<-l.requests
		return <-result
	}
}

func (l *batchingLink) sendWaiting(ctx context.Context) {
	l.mu.Lock()
	offers := l.offers
	results := l.results
	l.offers = nil
	l.results = nil
	l.mu.Unlock()
	if len(offers) == 0 {
		return
	}
	for i, r := range l.Send(ctx, offers) {
		results[i] <- r
	}
}

// weightOf returns the share of Config.Parallel that a file takes, in units of 1/filesPerRequest.
func (s *Sender) weightOf(size int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if size > maxBatchedSize || s.cfg.Parallel == 1 || len(s.links) == 0 || len(s.failingSince) > 0 {
		return filesPerRequest
	}
	for _, l := range s.links {
		if !l.batches() {
			return filesPerRequest
		}
	}
	return (int64(s.cfg.Parallel)*filesPerRequest-1)/maxOpenFiles + 1
}
