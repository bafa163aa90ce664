package outbox

import (
	"runtime"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// maxPrereadSize is the size in bytes up to which a file is read ahead when its claim is checked.
	maxPrereadSize = 4 << 10
	// maxPrereadTotal limits the read-ahead data of one outbox. With garbage collection overhead, the
	// process uses twice that amount.
	maxPrereadTotal = 3 << 20
)

// preread is the content of a small file at the time its claim was checked. Sending the file then
// needs only a stat instead of another open, which saves a tenth of the CPU time. Each of the file's queues
// gets the content once. Later attempts read the file.
type preread struct {
	content   atomic.Pointer[[]byte] // nil once all queues have taken it
	tag       string                 // the file's tag
	remaining atomic.Int32           // queues that have not taken it yet
	// totalBytes counts the bytes of all prereads of the outbox. This preread's share is subtracted when
	// all queues have taken it or when it is garbage collected.
	totalBytes *atomic.Int64
	cleanup    runtime.Cleanup
}

// prereadBudget limits the read-ahead data of one outbox. It is safe for concurrent use.
type prereadBudget struct{ bytes atomic.Int64 }

// readAhead reads a small file from the page cache. It never waits for the disk, because Pick
// checks files sequentially, whereas senders read concurrently. It returns nil if the file is not
// cached, exceeds a limit or cannot be read.
func (b *prereadBudget) readAhead(f disk.File, size int64, queues int) *preread {
	if size > maxPrereadSize || b.bytes.Load()+size > maxPrereadTotal {
		return nil
	}
	text := make([]byte, size)
	if size > 0 {
		if cached := f.ReadCached(text); !cached {
			return nil
		}
	}
	kept := &b.bytes
	p := &preread{tag: f.Tag(), totalBytes: kept}
	p.content.Store(&text)
	p.remaining.Store(int32(queues))
	kept.Add(size)
	p.cleanup = runtime.AddCleanup(p, func(n int64) { kept.Add(-n) }, size)
	return p
}

// take returns the content for one queue.
func (p *preread) take() ([]byte, bool) {
	if p == nil {
		return nil, false
	}
	text, left := p.content.Load(), p.remaining.Add(-1)
	if text == nil || left < 0 {
		return nil, false
	}
	if left == 0 {
		p.content.Store(nil)
		p.cleanup.Stop()
		p.totalBytes.Add(-int64(len(*text)))
	}
	return *text, true
}
