package delivery

import (
	"io"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
)

// The trial request after a broken connection may carry a file that takes hours. The collector must not
// count as failing for that long.

// recoveryTime is how long a trial request must keep reading its file to show that the link works again. A
// request without progress fails sooner on a LAN, and reads nothing while it waits on a slow link.
const recoveryTime = 10 * time.Second

// watchRecovery returns the body for an offer. If the collector's link had broken before the request, the
// body marks the collector as healthy once it has been read for recoveryTime. Other failures need a
// response, because they may recur at the end of the upload.
func (r *request) watchRecovery(o link.Offer) io.ReaderAt {
	brokenLink := r.failure != nil && r.failure.Interrupted()
	if !brokenLink || o.BodySize() <= schedule.MaxBufferedSize { // a smaller file is read before the link connects
		return o.Body
	}
	return &watchedBody{
		ReaderAt:  o.Body,
		firstRead: sync.OnceValue(time.Now),
		onProgress: sync.OnceFunc(func() {
			r.to.updateCollector(func(c *collector) {
				if c.failure == r.failure && c.generation == r.generation {
					c.markHealthy()
				}
			})
		}),
	}
}

// watchedBody calls onProgress for each read that comes recoveryTime or more after the first read.
type watchedBody struct {
	io.ReaderAt
	firstRead  func() time.Time
	onProgress func()
}

// ReadAt implements io.ReaderAt.
func (b *watchedBody) ReadAt(p []byte, offset int64) (int, error) {
	if time.Since(b.firstRead()) >= recoveryTime {
		b.onProgress()
	}
	return b.ReaderAt.ReadAt(p, offset)
}
