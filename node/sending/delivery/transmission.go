package delivery

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/patch"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/versions"
)

const (
	// maxPatchesInBatch is the most files with previous versions for which a batch is split. Each patch costs a
	// round trip. A batch holds about two seconds of data, so a link that carries more files is faster without.
	maxPatchesInBatch = 32
	// maxPatchStalls is the number of consecutive attempts without progress after which the whole file follows each
	// failed patch. A firewall may drop the requests with patches and pass all others. The next attempt starts with
	// the patch again, because a link that also fails for the whole file does not speak against the patch.
	maxPatchStalls = 8
)

// patchState is what a file remembers about its patch.
type patchState struct {
	offset int64 // the highest offset at which an attempt has resumed
	stalls int   // failed attempts since then
	saved  int64 // the size of the delivered file minus that of its patch; 0 if it was sent whole
	// blockedWhole reports that the collector rejected the whole file, because it was still busy with the failed patch.
	blockedWhole bool
}

// transmission passes the offers of a request to its link, in their order. A file with a useful patch is sent
// alone, and the files between such files are sent together.
type transmission struct {
	r      *request
	env    *environment
	files  []*file
	offers []link.Offer // one per file, with the whole file as its body

	results []spool.Result // of the first offers
	local   time.Duration  // spent on patches and copies, which says nothing about the link
}

// run sets one result per offer.
func (t *transmission) run() {
	if n := len(t.r.turn.slots); n > 0 && n <= maxPatchesInBatch {
		for i, f := range t.files {
			if t.r.turn.hasBase(f) && f.item.Size >= minPatchedSize {
				t.tryPatch(i)
			}
		}
	}
	t.sendWhole(len(t.offers))
}

// tryPatch sends the i-th offer, after the offers before it, if it has a useful patch.
func (t *transmission) tryPatch(i int) {
	f := t.files[i]
	if f.patch.blockedWhole {
		f.patch.blockedWhole = false
		return
	}
	if !t.ended() && slices.ContainsFunc(t.offers[len(t.results):i], func(o link.Offer) bool { return o.Name == f.item.Name }) {
		t.sendWhole(i) // that version is the base
	}
	if t.ended() {
		return
	}
	began := time.Now()
	o, stored := t.env.patcher.encode(t.env.ctx, t.r.turn.slots[f], t.offers[i])
	t.local += time.Since(began)
	if stored == nil {
		return
	}
	var results []spool.Result
	t.sendWhole(i)
	if !t.ended() {
		results = append(results, t.sendPatch(f, o, t.offers[i]))
	}
	_ = stored.Close() // nothing was written
	t.add(results)
}

// sendPatch sends a patch, and the whole file at once if the patch is rejected or keeps stalling.
func (t *transmission) sendPatch(f *file, patched, whole link.Offer) spool.Result {
	locate := patched.Patch.Locate
	patched.Patch.Locate = func(offset int64) (int64, error) {
		if offset > f.patch.offset {
			f.patch.offset = offset
			f.patch.stalls = 0
		}
		return locate(offset)
	}
	result := t.send([]link.Offer{patched})[0]
	if result.Err == nil {
		f.patch.saved = max(0, whole.Size-patched.Patch.Size)
		return result
	}
	first := link.ErrorOf(result.Err)
	switch {
	case first.Code == link.CodePatchRejected:
		t.env.patcher.forget(t.r.turn.slots[f])
	case !mayBlamePatch(first):
		return result
	default:
		f.patch.stalls++
		if f.patch.stalls < maxPatchStalls {
			return result
		}
	}
	t.env.cfg.Logger.Debug("sending the whole file instead of a patch", "item", whole.Key, "name", whole.Name, "err", first)
	if result = t.send([]link.Offer{whole})[0]; result.Err == nil {
		return result
	}
	second := *link.ErrorOf(result.Err)
	f.patch.blockedWhole = second.Code == link.CodeUnderWay
	isUnpublished := second.Outcome == link.Refused || second.Outcome == link.Transient
	if first.Outcome == link.Unknown && isUnpublished {
		// the second failure must not hide the doubt
		second.Outcome = link.Unknown
		result.Err = &second
	}
	return result
}

// mayBlamePatch reports whether the whole file might have succeeded where a patch has failed.
func mayBlamePatch(e *link.Error) bool {
	switch e.Code {
	case link.CodeUnreachable, link.CodeCanceled, link.CodeUnderWay, link.CodeInUse, link.CodeRunIncomplete,
		link.CodeNoToken, link.CodeForbidden:
		return false
	}
	return e.Outcome != link.Refused || e.Interrupted() || e.Code == link.CodeNoAnswer || e.FromProxy()
}

// sendWhole sends the offers before end that have no result yet.
func (t *transmission) sendWhole(end int) {
	if start := len(t.results); start < end {
		t.add(t.send(t.offers[start:end]))
	}
}

func (t *transmission) send(offers []link.Offer) []spool.Result {
	if t.r.failure != nil {
		offers = slices.Clone(offers) // reads for a patch or a copy do not show that the link has recovered
		for i, o := range offers {
			offers[i].Body = t.r.watchRecovery(o)
		}
	}
	if o := offers[0]; len(offers) == 1 && o.BodySize() > schedule.MaxBufferedSize {
		if f := t.files[len(t.results)]; f.trial != nil && schedule.IsLarge(o.BodySize()) {
			o.Body = trialBody{o.Body, f.tested()}
		}
		o.Body = t.env.uploads.watch(t.r, o)
		return t.r.link.Send(t.r.sendContext(), []link.Offer{o})
	}
	results := t.r.link.Send(t.r.sendContext(), offers)
	t.env.uploads.countUnwatched(offers, results)
	return results
}

// add records the next results. As in [link.Link.Send], the remaining offers are not sent after a failure of the
// collector as a whole, or after any failure in an ordered queue.
func (t *transmission) add(results []spool.Result) {
	began := time.Now()
	var unsent error
	for i, result := range results {
		if result.Err == nil {
			t.env.patcher.record(t.env.ctx, t.r.to.name, t.offers[len(t.results)+i], result.Receipt)
		} else if e := *link.ErrorOf(result.Err); t.r.InOrder {
			unsent = link.ErrBehind
		} else if !e.FileSpecific() && e.Code != link.CodeSource {
			e.Outcome = link.Refused
			unsent = &e
		}
	}
	t.local += time.Since(began)
	if t.results == nil {
		t.results = results // the usual case needs no copy
	} else {
		t.results = append(t.results, results...)
	}
	for unsent != nil && !t.ended() {
		t.results = append(t.results, spool.Result{Err: unsent})
	}
}

func (t *transmission) ended() bool { return len(t.results) == len(t.offers) }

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
