package outbox

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A resend never changes the archive. It handles a batch of files in these steps:
//
//	R1 durably copy each file to .relay/resend-<n>    a crash leaves copies, which Open removes
//	R2 write .relay/resent/<hash> for each copy       holds the path of the original; see [Archived.Path]
//	R3 claim the copies under the original names      from here on they are ordinary queued files
//
// A hard link would save the copy, but would change the ctime from which the archive counts a file's
// age. The record of R2 keeps Finish from archiving the file a second time. It is not synced: without
// it, the archive only gains a second copy. The hash covers the copy's inode, size and modification
// time and its name, which all survive a move to another queue.
const (
	resendPrefix = "resend-"
	resentName   = "resent"
)

// Resend durably queues copies of archived files under their original names and new ids, in the order
// given. admit chooses the recipients. A recipient that is still due to get the original is left out. The
// caller limits the size of the batch.
//
// The first result has one entry per file, which is nil if the file is queued. The second result is
// an error of the whole batch. It is spool.ErrFull if the copies do not fit on the outbox's disk, in
// which case no file is queued. An ordered outbox queues no file after a failed file.
func (o *Outbox) Resend(ctx context.Context, files []Archived, admit func(intake.File) intake.File) (errs []error, err error) {
	if o.archive == nil {
		return nil, ErrNoArchive
	}
	top, err := o.openArchiveHandle()
	if err != nil {
		return nil, err
	}
	archive := disk.NewTree(top)
	defer func() { _ = archive.Close() }() // it was only read
	if err := o.beginCall(); err != nil {
		return nil, err
	}
	defer o.endCall()
	o.resendMu.Lock()
	defer o.resendMu.Unlock()
	if err := errors.Join(o.finishResend(), o.checkResendSpace(files)); err != nil {
		return nil, err
	}
	records, err := o.dirs.relay.Sub(resentName, true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = records.Close() }() // its entries need not be durable
	errs, stats := make([]error, len(files)), make([]disk.Stat, len(files))
	// The copies do not use forEachConcurrently, whose goroutines belong to the deliveries.
	var wg sync.WaitGroup
	for worker := range maxRemovers {
		wg.Go(func() {
			for i := worker; i < len(files); i += maxRemovers {
				if errs[i] = ctx.Err(); errs[i] == nil {
					stats[i], errs[i] = o.stageResend(ctx, archive, records, files[i], resendName(i))
				}
			}
		})
	}
	wg.Wait()
	if err = ctx.Err(); err == nil {
		err = o.claimResent(files, stats, errs, admit)
	}
	for i, f := range files {
		if errs[i] != nil || ctx.Err() != nil && errors.Is(err, ctx.Err()) {
			_ = disk.RemoveIfExists(records, resentRecord(f.Name, stats[i])) // a leftover is harmless
		}
	}
	return errs, errors.Join(err, o.finishResend())
}

func resendName(i int) string { return fmt.Sprintf("%s%d", resendPrefix, i) }

func resentRecord(name string, st disk.Stat) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "1 %d %d %d %s", st.Ino, st.Size, st.MTime.UnixNano(), name))
	return fmt.Sprintf("%x", sum[:16])
}

// checkResendSpace leaves the disk's reserve to the producers.
func (o *Outbox) checkResendSpace(files []Archived) error {
	var size int64
	for _, f := range files {
		size += f.Size
	}
	if sp, err := o.dirs.relay.Space(); err == nil {
		if reason := sp.Shortage(sp.Reserve(), size); reason != "" {
			return fmt.Errorf("%w: the disk of outbox %s: %s", spool.ErrFull, o.cfg.Dir, reason)
		}
	}
	return nil
}

// stageResend performs R1 and R2 for one file.
func (o *Outbox) stageResend(ctx context.Context, archive *disk.Tree, records disk.Dir, f Archived, staged string) (st disk.Stat, err error) {
	src, path, err := o.openOriginal(ctx, archive, f)
	if err != nil {
		return st, err
	}
	defer func() { _ = src.Close() }()
	if err := copyFile(src, o.dirs.relay, staged); err != nil {
		return st, err
	}
	if st, err = o.dirs.relay.Stat(staged); err != nil {
		return st, err
	}
	name := resentRecord(f.Name, st)
	if err := disk.RemoveIfExists(records, name); err != nil {
		return st, err
	}
	record, err := records.Create(name, 0o640)
	if err != nil {
		return st, err
	}
	_, err = record.Write([]byte(path))
	return st, errors.Join(err, record.Close())
}

// errNotQueued is the result for a file whose claim failed. The claim logs the cause.
var errNotQueued = errors.New("cannot move the copy into its queues; see the node's log")

// claimResent performs R3, and sets errs for the files that are not queued.
func (o *Outbox) claimResent(files []Archived, stats []disk.Stat, errs []error, admit func(intake.File) intake.File) error {
	o.claiming.mu.Lock()
	defer o.claiming.mu.Unlock()
	if err := o.finishClaims(); err != nil {
		return err
	}
	var claims []*claim
	index, stopped := map[*claim]int{}, false
	for i, f := range files {
		var routed intake.File
		if stopped {
			errs[i] = errBehind
		} else if errs[i] == nil {
			if routed = admit(intake.File{Name: f.Name, Stat: stats[i]}); len(routed.To) == 0 {
				errs[i] = errors.New(routed.Reason)
			} else if routed.To = slices.DeleteFunc(routed.To, f.IsPendingFor); len(routed.To) == 0 {
				errs[i] = errors.New("all its collectors have yet to receive the original")
			}
		}
		if errs[i] != nil {
			stopped = o.cfg.Ordered
			continue
		}
		one := &claim{File: &intake.File{Name: f.Name, Stat: stats[i], To: routed.To}, from: o.dirs.relay, fromName: resendName(i)}
		claims, index[one], errs[i] = append(claims, one), i, errNotQueued
	}
	for len(claims) > 0 {
		n := o.claimableTogether(claims)
		queued, err := o.enqueueResent(claims[:n])
		for _, one := range queued {
			errs[index[one]] = nil
		}
		if err != nil || len(queued) < n {
			return err
		}
		claims = claims[n:]
	}
	return nil
}

// claimableTogether returns how many of the first claims may form one batch. A batch moves the files
// with one queue before those with several, so a batch of an ordered outbox must not have both kinds.
func (o *Outbox) claimableTogether(claims []*claim) int {
	shared := len(claims[0].To) > 1
	if n := slices.IndexFunc(claims, func(c *claim) bool { return (len(c.To) > 1) != shared }); n > 0 && o.cfg.Ordered {
		return n
	}
	return len(claims)
}

// enqueueResent claims copies as one batch, and returns those whose claim was not abandoned.
func (o *Outbox) enqueueResent(claims []*claim) (queued []*claim, err error) {
	c := &claimBatch{alloc: o.ids.begin(), files: slices.Clone(claims), requeued: true, checked: true}
	// Without this sync, a power cut could keep a queued copy's old name too.
	c.onQueued = func([]*claim) error { return o.dirs.relay.Sync() }
	for _, one := range claims {
		one.id = o.ids.next(false)
	}
	err = o.enqueue(c)
	return c.files, err
}

// finishResend completes an unfinished claim, which may need the copies, and then removes the copies
// that were not queued.
func (o *Outbox) finishResend() error {
	o.claiming.mu.Lock()
	err := o.finishClaims()
	o.claiming.mu.Unlock()
	if err != nil {
		return err
	}
	return o.removeResendCopies()
}

func (o *Outbox) removeResendCopies() error {
	return disk.Each(o.dirs.relay, func(e disk.Entry) error {
		if !strings.HasPrefix(e.Name, resendPrefix) {
			return nil
		}
		return disk.RemoveIfExists(o.dirs.relay, e.Name)
	})
}

// resentFiles finds the resent files among the files that are about to be removed.
type resentFiles struct {
	o       *Outbox
	records disk.Dir // nil if there are none
	found   []string // the record of each item, or ""
}

// findResent returns which items must be archived: those in keep, except for copies of files that the
// archive still has or will get. to is nil if nothing is archived. The caller must call close.
func (o *Outbox) findResent(to *archive, items []Item, last, keep []bool) (r resentFiles, archived []bool) {
	if o.archive == nil || !slices.Contains(last, true) {
		return r, keep
	}
	records, err := o.dirs.relay.Sub(resentName, false)
	if err != nil {
		return r, keep
	}
	r, archived = resentFiles{o, records, make([]string, len(items))}, make([]bool, len(items))
	for i, it := range items {
		if archived[i] = keep[i]; !last[i] {
			continue
		}
		name := resentRecord(it.Name, it.stat)
		at, err := disk.ReadSmall(records, name, spool.MaxPathBytes)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		r.found[i] = name
		archived[i] = keep[i] && !hasOriginal(to.dir, string(at), it.stat)
	}
	return r, archived
}

// hasOriginal reports whether the archive has or will get the original of a resent copy. path is the
// content of the copy's record.
func hasOriginal(archive *disk.Tree, path string, resent disk.Stat) bool {
	if spool.CheckPath(path) != nil {
		return strings.HasPrefix(path, unarchivedPrefix)
	}
	st, err := archive.Stat(path)
	return err == nil && st.Size == resent.Size && isStoredTime(resent.MTime, st.MTime)
}

// isRedundantCopy reports whether a queued file is a resent copy whose original the archive has or will get.
func (o *Outbox) isRedundantCopy(archive *disk.Tree, name string, st disk.Stat) bool {
	path, resent := o.originalOf(name, st)
	return resent && hasOriginal(archive, path, st)
}

// originalOf reports whether a queued file is a resent copy, and returns the content of its record.
func (o *Outbox) originalOf(name string, st disk.Stat) (path string, resent bool) {
	records, err := o.dirs.relay.Sub(resentName, false)
	if err != nil {
		return "", false
	}
	defer func() { _ = records.Close() }() // it was only read
	at, err := disk.ReadSmall(records, resentRecord(name, st), spool.MaxPathBytes)
	return string(at), err == nil
}

// forget removes the record of an item whose content is gone.
func (r resentFiles) forget(i int) {
	if r.records != nil && r.found[i] != "" {
		_ = disk.RemoveIfExists(r.records, r.found[i]) // a leftover is harmless
	}
}

// close removes resent/ if it is empty, so that later deliveries look for no records.
func (r resentFiles) close() {
	if r.records == nil {
		return
	}
	_ = r.records.Close() // its entries need not be durable
	if r.o.resendMu.TryLock() {
		defer r.o.resendMu.Unlock()
		_ = r.o.dirs.relay.RemoveSub(resentName) // fails unless it is empty
	}
}
