package delivery

import (
	"cmp"
	"errors"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file turns the files of a request into offers. The reader describes each file as it is on disk, and the request
// adds the fields that depend on the receiving collector and on the outbox's settings.

// minStreamedSize is the size of the smallest file that is hashed while it is sent. Hashing it first costs 10 ms.
const minStreamedSize = 16 << 20

// openedFiles lists the files of a request that can be sent, in the request's order.
type openedFiles struct {
	files    []*file
	offers   []link.Offer // one per file
	indexes  []int        // one per file: its index in the request's files and results
	releases []func()     // also of files that could not be read
}

func (opened *openedFiles) add(index int, f *file, o link.Offer) {
	opened.files = append(opened.files, f)
	opened.offers = append(opened.offers, o)
	opened.indexes = append(opened.indexes, index)
}

// release closes the files and frees their buffers. The offers must not be used afterwards.
func (opened *openedFiles) release() {
	for _, release := range opened.releases {
		release()
	}
}

// openAll opens the request's files and builds their offers. It sets the result of each file that cannot be sent: an
// unreadable file, and in an ordered queue every file behind it. The caller must release the returned files.
func (r *request) openAll() openedFiles {
	watermarks := r.watermarks()
	opened := openedFiles{
		files:   make([]*file, 0, len(r.Files)),
		offers:  make([]link.Offer, 0, len(r.Files)),
		indexes: make([]int, 0, len(r.Files)),
	}
	isBlocked := false
	for i, f := range r.Files {
		if isBlocked {
			r.results[i].Err = link.ErrBehind
			continue
		}
		o, release, err := r.openDescribed(f)
		if release != nil {
			opened.releases = append(opened.releases, release)
		}
		if err != nil {
			r.results[i].Err = &link.Error{Outcome: link.Refused, Code: link.CodeSource, Err: err}
			isBlocked = r.InOrder
			continue
		}
		opened.add(i, f, r.completeOffer(f, o, watermarks))
	}
	return opened
}

// completeOffer completes the offer that the reader has built. It also records in the file what was offered, because
// the handling of the result needs that.
func (r *request) completeOffer(f *file, o link.Offer, watermarks []spool.Watermark) link.Offer {
	f.firstClaim = o.Position
	f.wins = r.env.outbox.Conflicts().Wins(r.offered(f))
	f.flagged = r.isPossibleDuplicate(f, o)
	f.patch.saved = 0

	// These fields are the same for all files of the request.
	o.Cluster = string(r.from.cluster)
	o.Settled = watermarks
	o.InOrder = r.InOrder
	o.After = r.after

	if r.toStandIn {
		o.Key = r.keyOf(f)
	}
	o.PossibleDuplicate = f.flagged
	o.Position = r.positionOf(o)
	o.Wins = f.wins
	o.IDSeed = r.seedOf(f, o.IDSeed)
	o.Executable = r.env.cfg.SendsExecutableBit && f.item.IsExecutable()
	o.Resume = f.resume && r.isResumable(o.Size)
	return o
}

// isPossibleDuplicate reports whether a file is offered as a possible duplicate, given the reader's offer.
func (r *request) isPossibleDuplicate(f *file, o link.Offer) bool {
	return r.toStandIn || o.PossibleDuplicate // the queue's own collector may have published a stand-in's file
}

// positionOf returns the position that the collector gets, given the reader's offer.
func (r *request) positionOf(o link.Offer) spool.Position {
	position := o.Position
	isForwarded := o.Hops != "" && !r.env.cfg.IsCopied
	if isForwarded && !r.InOrder {
		position.Run = 0 // an earlier hop may have reordered the versions
	}
	return position
}

// openDescribed is like open, and adds what a worker needs to know of a job, or an inbox of a result.
func (r *request) openDescribed(f *file) (link.Offer, func(), error) {
	o, release, err := r.open(f)
	if err != nil {
		return o, release, err
	}
	err = r.describeJob(f, &o)
	return o, release, err
}

func (r *request) describeJob(f *file, o *link.Offer) (err error) {
	o.Retry, err = r.from.files.RetryOf(f.item)
	if err != nil {
		return err
	}
	mayBeJob := r.expectsRetention() || (r.receipts == noReceipt && !f.item.Fixed)
	if inputs := r.env.cfg.Inputs; inputs != nil && mayBeJob {
		o.Deleted = inputs.DeletedBeside(r.env.ctx, f.item.Name)
	}
	o.Run, err = r.env.runs.route(r, f, *o)
	return err
}

// open opens a file as [reader.open] does.
func (r *request) open(f *file) (o link.Offer, release func(), err error) {
	if r.isGated(f) {
		return o, nil, errGated
	}
	if r.isSkipped(f) {
		return o, nil, errOutdated
	}
	o, release, err = r.env.reader.open(r.env.ctx, r.from.files, f, r.hashModeOf(f))
	if err != nil {
		f.damage = cmp.Or(f.item.SharedDamage(), f.damage)
	}
	changedInOrder := r.InOrder && errors.Is(err, outbox.ErrChanged)
	if changedInOrder || errors.Is(err, outbox.ErrDiffers) {
		if release != nil {
			release()
		}
		o, release, err = r.reopen(f)
	}
	if err == nil {
		f.damage = nil
	}
	return o, release, err
}

// reopen opens a file that was repaired or touched. The file keeps its id. A new id would put it behind all other
// files of an ordered queue, and would duplicate a file that has had a receipt.
func (r *request) reopen(f *file) (o link.Offer, release func(), err error) {
	f.item, err = r.from.files.Recheck(r.env.ctx, f.item, f.damage)
	if err != nil {
		return o, nil, err
	}
	f.digest = nil
	return r.env.reader.open(r.env.ctx, r.from.files, f, hashFirst)
}

func (r *request) hashModeOf(f *file) hashMode {
	switch {
	case r.legacy: // that collector verifies no digest
		return hashFirst
	case f.item.Shared() && f.mismatches == 0 && f.damage == nil:
		return hashShared
	case !mayStream(f), r.turn.hasBase(f):
		return hashFirst
	case f.item.IsLent() && r.mayBorrow(f):
		return hashBorrowed
	}
	return hashStreamed
}

// mayStream reports whether a file is hashed while it is sent instead of beforehand. A resumed
// upload needs the digest in advance.
func mayStream(f *file) bool {
	isFirstUpload := f.attempts == 0 && !f.resume
	return f.item.Size >= minStreamedSize && isFirstUpload && f.digest == nil
}

// seedOf returns the seed that the offer of a file states, given the seed in its tag.
func (r *request) seedOf(f *file, tagged spool.IDSeed) spool.IDSeed {
	if tagged != "" && !r.env.cfg.IsCopied { // all versions of a file that is edited in place have the same tag
		return tagged
	}
	if first, ok := r.from.files.FirstID(f.item); ok {
		return spool.IDSeed(first.String())
	}
	return ""
}
