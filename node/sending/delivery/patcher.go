package delivery

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/patch"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/versions"
)

const (
	// minPatchedSize is the size of the smallest file that is kept as a previous version. A smaller file costs
	// little more in a compressed batch than a patch costs in a request of its own.
	minPatchedSize = 16 << 10
	// maxEncoders limits the patches that an uploader computes at a time, and so their memory.
	maxEncoders = 2
)

// patcher keeps the delivered versions of an outbox's files, and makes patches from them. None of its failures
// affects a delivery, because the whole file can always be sent. It is safe for concurrent use.
type patcher struct {
	cache    *versions.Cache
	log      *slog.Logger
	encoders chan struct{} // semaphore
	computed atomic.Uint64 // calls of patch.Encode
	failing  atomic.Bool   // the last version could not be kept because of a disk error

	mu   sync.Mutex                      // acquired after queue.mu
	last map[versions.Slot]chan struct{} // patchTurn.done of the newest unfinished request for each slot
}

func newPatcher(cache *versions.Cache, log *slog.Logger) *patcher {
	return &patcher{cache: cache, log: log, encoders: make(chan struct{}, maxEncoders), last: map[versions.Slot]chan struct{}{}}
}

// patchTurn orders the requests that carry versions of one name to one collector. Each version is the base of
// the next, so concurrent requests would invalidate each other's patches. The zero value has no such files.
type patchTurn struct {
	slots   map[*file]versions.Slot // the files that have a previous version
	earlier []chan struct{}
	done    chan struct{}
}

// enqueue returns the turn of a new request to a queue's collector. It never waits for the disk. The caller must
// call endTurn.
func (p *patcher) enqueue(queue string, files []*file) (t patchTurn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.last) == 0 && p.cache.Usage().Versions == 0 {
		return t
	}
	for _, f := range files {
		s := versions.SlotOf(queue, f.item.Name)
		earlier := p.last[s]
		if earlier == nil && !p.cache.Has(s) {
			continue
		}
		if t.done == nil {
			t.slots = map[*file]versions.Slot{}
			t.done = make(chan struct{})
		}
		if earlier != nil && earlier != t.done {
			t.earlier = append(t.earlier, earlier)
		}
		t.slots[f] = s
		p.last[s] = t.done
	}
	return t
}

// await returns when the earlier requests have ended, or when ctx ends.
func (t patchTurn) await(ctx context.Context) {
	for _, done := range t.earlier {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

func (t patchTurn) hasBase(f *file) bool {
	_, ok := t.slots[f]
	return ok
}

func (p *patcher) endTurn(t patchTurn) {
	if t.done == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range t.slots {
		if p.last[s] == t.done {
			delete(p.last, s)
		}
	}
	close(t.done)
}

// encode returns the offer with a patch from the version in a slot as its body. The caller closes the file, which
// is nil if the whole file must be sent. Other requests share the patch, so ctx must be the uploader's.
func (p *patcher) encode(ctx context.Context, s versions.Slot, o link.Offer) (link.Offer, disk.File) {
	f, base, err := p.cache.Patch(ctx, s, *o.Digest, func(w io.Writer, base versions.Version, content io.ReaderAt) error {
		p.encoders <- struct{}{} // the end of ctx stops the holders
		defer func() { <-p.encoders }()
		p.computed.Add(1)
		err := patch.Encode(ctx, w, patch.File{ReaderAt: content, Size: base.Size, Digest: base.Digest},
			patch.File{ReaderAt: o.Body, Size: o.Size, Digest: *o.Digest})
		if errors.Is(err, patch.ErrBase) {
			return errors.Join(versions.ErrDamaged, err)
		}
		return err
	})
	var stored *patch.Stored
	if err == nil {
		if stored, err = patch.Open(f, f.Opened().Size); err != nil {
			_ = f.Close() // nothing was written
		}
	}
	if err != nil {
		p.log.Debug("sending the whole file instead of a patch", "item", o.Key, "name", o.Name, "err", err)
		return o, nil
	}
	o.Body = stored.Body
	o.Patch = &link.Patch{Base: base.Digest, BaseSize: base.Size, Proof: stored.Proof, Size: stored.Body.Size(), Locate: stored.Locate}
	return o, f
}

// forget drops the version in a slot, because the collector has rejected a patch from it.
func (p *patcher) forget(s versions.Slot) { p.cache.Forget(s) }

// record notes the version that a queue's collector has after a receipt. The offer's body is the whole file.
func (p *patcher) record(ctx context.Context, queue string, o link.Offer, r spool.Receipt) {
	if r.Superseded { // the inbox still has the same file
		return
	}
	if !r.WantsPatches || o.Size < minPatchedSize {
		if p.cache.Usage().Versions > 0 {
			p.cache.Forget(versions.SlotOf(queue, o.Name))
		}
		return
	}
	err := p.cache.Keep(ctx, versions.SlotOf(queue, o.Name), versions.Version{Digest: r.SHA256, Size: o.Size}, o.Body)
	if err == nil {
		p.failing.Store(false)
		return
	}
	isDiskError := !errors.Is(err, versions.ErrNoSpace) && ctx.Err() == nil
	if isDiskError {
		if wasFailing := p.failing.Swap(true); !wasFailing {
			p.log.Info("cannot keep delivered versions, so the next versions will be sent whole", "err", err)
			return
		}
	}
	p.log.Debug("not keeping a delivered version", "item", o.Key, "name", o.Name, "err", err)
}
