package outbox

import (
	"cmp"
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
// A rename would remove the file from the archive until its second delivery. A hard link would change the
// ctime from which the archive counts a file's age.
//
// The record of R2 keeps Finish from archiving the file a second time. It is not synced: without
// it, the archive only gains a second copy. The hash covers the copy's inode, size and modification
// time and its name, which all survive a move to another queue.
const (
	resendPrefix = "resend-"
	resentName   = "resent"
)

// resender finds the files that collectors may have received, and queues copies of them. One resend runs
// at a time, and holds records.mu. Lock order: records.mu before claims.mu.
type resender struct {
	calls        *callGate
	ordered      bool
	outboxPath   string   // for messages
	relay        disk.Dir // holds the copies until they are claimed
	archive      *archive
	records      *resentRecords
	ids          *idAllocator
	claims       *claimer
	queues, dead *queueSet // their queue links lead to the shared files that are not archived yet
	bodies       *bodyStore
	digests      *digestStore
	positions    *positionStore
}

// resend implements [Outbox.Resend].
func (rs *resender) resend(ctx context.Context, files []Archived, admit func(intake.File) intake.File) (errs []error, err error) {
	archive, err := rs.archive.openHandle(rs.calls)
	if err != nil {
		return nil, err
	}
	defer func() { _ = archive.Close() }() // it was only read
	if err := rs.calls.enter(); err != nil {
		return nil, err
	}
	defer rs.calls.leave()
	rs.records.mu.Lock()
	defer rs.records.mu.Unlock()
	if err := errors.Join(rs.finish(), rs.checkSpace(files)); err != nil {
		return nil, err
	}
	records, err := rs.relay.Sub(resentName, true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = records.Close() }() // its entries need not be durable
	errs = make([]error, len(files))
	stats := make([]disk.Stat, len(files))
	// The copies do not use forEachConcurrently, whose goroutines belong to the deliveries.
	var wg sync.WaitGroup
	for first := range maxRemovers {
		wg.Go(func() {
			for i := first; i < len(files); i += maxRemovers {
				if err := ctx.Err(); err != nil {
					errs[i] = err
					continue
				}
				stats[i], errs[i] = rs.stage(ctx, archive, records, files[i], resendName(i))
			}
		})
	}
	wg.Wait()
	err = rs.claimCopies(ctx, files, stats, errs, admit)
	for i, f := range files {
		canceled := ctx.Err() != nil && errors.Is(err, ctx.Err())
		if errs[i] != nil || canceled {
			_ = disk.RemoveIfExists(records, resentRecord(f.Name, stats[i])) // a leftover is harmless
		}
	}
	return errs, errors.Join(err, rs.finish())
}

func resendName(i int) string { return fmt.Sprintf("%s%d", resendPrefix, i) }

// checkSpace leaves the disk's reserve to the producers.
func (rs *resender) checkSpace(files []Archived) error {
	var size int64
	for _, f := range files {
		size += f.Size
	}
	if sp, err := rs.relay.Space(); err == nil {
		if reason := sp.Shortage(sp.Reserve(), size); reason != "" {
			if rs.claims.reserve.versions.Clear() {
				return rs.checkSpace(files)
			}
			return fmt.Errorf("%w: the disk of outbox %s: %s", spool.ErrFull, rs.outboxPath, reason)
		}
	}
	return nil
}

// stage performs R1 and R2 for one file.
func (rs *resender) stage(ctx context.Context, archive *disk.Tree, records disk.Dir, f Archived, staged string) (st disk.Stat, err error) {
	src, path, err := rs.openOriginal(ctx, archive, f)
	if err != nil {
		return st, err
	}
	defer func() { _ = src.Close() }()
	if err := copyFile(src, rs.relay, staged); err != nil {
		return st, err
	}
	if st, err = rs.relay.Stat(staged); err != nil {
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

// claimCopies performs R3, and sets errs for the files that are not queued.
func (rs *resender) claimCopies(
	ctx context.Context, files []Archived, stats []disk.Stat, errs []error, admit func(intake.File) intake.File,
) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := rs.claims.acquire(); err != nil {
		return err
	}
	defer rs.claims.release()
	var claims []*claim
	index := map[*claim]int{}
	stopped := false
	for i, f := range files {
		if stopped {
			errs[i] = errBehind
			continue
		}
		if errs[i] != nil {
			stopped = rs.ordered
			continue
		}
		to, err := resendRecipients(f, stats[i], admit)
		if err != nil {
			errs[i] = err
			stopped = rs.ordered
			continue
		}
		one := &claim{File: &intake.File{Name: f.Name, Stat: stats[i], To: to}, from: rs.relay, fromName: resendName(i)}
		claims = append(claims, one)
		index[one] = i
		errs[i] = errNotQueued // until its claim succeeds
	}
	for len(claims) > 0 {
		n := rs.claimableTogether(claims)
		queued, err := rs.enqueue(claims[:n], func(one *claim) Archived { return files[index[one]] })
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

// resendRecipients returns the queues for the copy of a file. It omits a queue that still has the original.
func resendRecipients(f Archived, copied disk.Stat, admit func(intake.File) intake.File) ([]intake.Recipient, error) {
	routed := admit(intake.File{Name: f.Name, Stat: copied})
	if len(routed.To) == 0 {
		return nil, errors.New(routed.Reason.Text)
	}
	to := slices.DeleteFunc(routed.To, f.IsPendingFor)
	if len(to) == 0 {
		return nil, errors.New("all its inboxes have yet to receive the original")
	}
	return to, nil
}

// claimableTogether returns how many of the first claims may form one batch. A batch moves the files
// with one queue before those with several, so a batch of an ordered outbox must not have both kinds.
func (rs *resender) claimableTogether(claims []*claim) int {
	shared := len(claims[0].To) > 1
	if n := slices.IndexFunc(claims, func(c *claim) bool { return (len(c.To) > 1) != shared }); n > 0 && rs.ordered {
		return n
	}
	return len(claims)
}

// enqueue claims copies as one batch, and returns those whose claim was not abandoned.
func (rs *resender) enqueue(claims []*claim, originalOf func(*claim) Archived) (queued []*claim, err error) {
	c := &claimBatch{alloc: rs.ids.begin(), files: slices.Clone(claims), state: batchRequeued}
	// Without this sync, a power cut could keep a queued copy's old name too.
	c.onQueued = func([]*claim) error { return rs.relay.Sync() }
	recordOf := func(one *claim) positionRecord {
		original := originalOf(one)
		archived := fileKey{seq: max(firstSeq, spool.SeqAt(original.At))}
		return positionRecord{first: cmp.Or(original.position, archived), resend: keyOf(one.id.Epoch, one.id.Seq), run: original.run}
	}
	for _, one := range claims {
		one.id = rs.ids.next(false)
		for _, id := range rs.claims.recordIDs(one.id, one.To) {
			rs.positions.put(id, recordOf(one))
		}
	}
	rs.positions.sync()
	err = rs.claims.enqueueSuccessors(c, recordOf)
	return c.files, err
}

// finish completes an unfinished claim, which may need the copies, and then removes the copies
// that were not queued.
func (rs *resender) finish() error {
	if err := rs.claims.flush(); err != nil {
		return err
	}
	return removeResendCopies(rs.relay)
}

func removeResendCopies(relay disk.Dir) error {
	return disk.Each(relay, func(e disk.Entry) error {
		if !strings.HasPrefix(e.Name, resendPrefix) {
			return nil
		}
		return disk.RemoveIfExists(relay, e.Name)
	})
}

// resentRecords is the directory resent/, which identifies the queued files that are copies of archived
// files. A lost record only adds a second copy to the archive. It is safe for concurrent use.
type resentRecords struct {
	relay disk.Dir   // holds resent/
	mu    sync.Mutex // held throughout a resend, and while resent/ is removed
}

func resentRecord(name string, st disk.Stat) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "1 %d %d %d %s", st.Ino, st.Size, st.MTime.UnixNano(), name))
	return fmt.Sprintf("%x", sum[:16])
}

// resentFiles finds the resent files among the files that are about to be removed.
type resentFiles struct {
	store   *resentRecords
	records disk.Dir // nil if there are none
	found   []string // the record of each item, or ""
}

// find finds the resent items. It changes archiveContent to deleteContent for copies of files that the
// archive still has or will get. to is nil if nothing is archived. The caller must call close.
func (s *resentRecords) find(to *archive, items []Item, disposals []disposal) resentFiles {
	if !slices.ContainsFunc(disposals, disposal.removesContent) {
		return resentFiles{}
	}
	records, err := s.relay.Sub(resentName, false)
	if err != nil {
		return resentFiles{}
	}
	r := resentFiles{s, records, make([]string, len(items))}
	for i, it := range items {
		if !disposals[i].removesContent() {
			continue
		}
		name := resentRecord(it.Name, it.stat)
		at, err := disk.ReadSmall(records, name, spool.MaxPathBytes)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		r.found[i] = name
		if disposals[i] == archiveContent && hasOriginal(to.dir, string(at), it.stat) {
			disposals[i] = deleteContent
		}
	}
	return r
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
func (s *resentRecords) isRedundantCopy(archive *disk.Tree, name string, st disk.Stat) bool {
	path, resent := s.originalOf(name, st)
	return resent && hasOriginal(archive, path, st)
}

// originalOf reports whether a queued file is a resent copy, and returns the content of its record.
func (s *resentRecords) originalOf(name string, st disk.Stat) (path string, resent bool) {
	records, err := s.relay.Sub(resentName, false)
	if err != nil {
		return "", false
	}
	defer func() { _ = records.Close() }() // it was only read
	at, err := disk.ReadSmall(records, resentRecord(name, st), spool.MaxPathBytes)
	return string(at), err == nil
}

// IsResent reports whether the file is a copy that a resend has queued.
func (f *File) IsResent() bool {
	_, isResent := f.item.queue.o.resent.originalOf(f.item.Name, f.item.stat)
	return isResent
}

// addCopy gives the copy of a file a record, if the file has one. The file's record keeps resent/ in place meanwhile.
func (s *resentRecords) addCopy(name string, file, copied disk.Stat) {
	path, resent := s.originalOf(name, file)
	if !resent {
		return
	}
	records, err := s.relay.Sub(resentName, false)
	if err != nil {
		return
	}
	defer func() { _ = records.Close() }()                                 // its entries need not be durable
	_ = writeSyncedFile(records, resentRecord(name, copied), []byte(path)) // a failure must not stop the claim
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
	if r.store.mu.TryLock() {
		defer r.store.mu.Unlock()
		_ = r.store.relay.RemoveSub(resentName) // fails unless it is empty
	}
}
