package delivery

import (
	"io"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Progress describes the large files that are being sent.
type Progress struct {
	// SentBytes is how much of these files has been passed to the network. The slowest request for a file counts.
	SentBytes int64
	// Correction cancels the jumps of SentBytes when an upload fails or resumes. Only its changes are meaningful.
	Correction int64
	// TrafficBytes counts the content of all files once for each collector, and never decreases. A large file counts
	// while it is sent, and a small file when it has its receipt.
	TrafficBytes int64
}

// uploads follows the large files that are being sent. It is safe for concurrent use.
type uploads struct {
	correction atomic.Int64
	traffic    atomic.Int64
	active     sync.Map // of *upload, by *request
}

// upload is the body of one offer.
type upload struct {
	io.ReaderAt
	all   *uploads
	name  string
	scale float64 // the bytes of the file for each byte of the body, which may be a patch
	sent  atomic.Int64
	next  atomic.Int64 // the end of the last read
}

// Progress never waits for a disk.
func (u *Uploader) Progress() Progress {
	slowest := map[string]int64{}
	for _, value := range u.uploads.active.Range {
		up := value.(*upload)
		sent := up.sent.Load()
		if other, isKnown := slowest[up.name]; !isKnown || sent < other {
			slowest[up.name] = sent
		}
	}
	p := Progress{Correction: u.uploads.correction.Load(), TrafficBytes: u.uploads.traffic.Load()}
	for _, sent := range slowest {
		p.SentBytes += sent
	}
	return p
}

// watch returns the body for the only offer of a request. The caller must call end.
func (all *uploads) watch(r *request, o link.Offer) io.ReaderAt {
	up := &upload{ReaderAt: o.Body, all: all, name: o.Name, scale: float64(o.Size) / float64(o.BodySize())}
	all.active.Store(r, up)
	return up
}

// countUnwatched adds the delivered offers to the traffic.
func (all *uploads) countUnwatched(offers []link.Offer, results []spool.Result) {
	for i, result := range results {
		if result.Err == nil {
			all.traffic.Add(offers[i].Size)
		}
	}
}

// end forgets the upload of a request, if it has one.
func (all *uploads) end(r *request) {
	value, isWatched := all.active.LoadAndDelete(r)
	if isWatched && r.results[0].Err != nil {
		all.correction.Add(value.(*upload).sent.Load())
	}
}

// ReadAt implements io.ReaderAt. A read shows that the bytes before it have been sent.
func (up *upload) ReadAt(p []byte, offset int64) (int, error) {
	sent := int64(float64(offset) * up.scale)
	previous := up.sent.Swap(sent)
	if isJump := offset != up.next.Load(); isJump {
		up.all.correction.Add(previous - sent)
	}
	n, err := up.ReaderAt.ReadAt(p, offset)
	up.all.traffic.Add(int64(float64(n) * up.scale))
	up.next.Store(offset + int64(n))
	return n, err
}
