package inbox

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// failureAge is how long repeated upload failures are reported after the last one. Senders retry
// more often, so the report is steady while the cause lasts.
const failureAge = 5 * time.Minute

// warningLedgerReset is the warning for an inbox that had to replace its ledger with an empty one.
const warningLedgerReset = "the ledger was missing or replaced, and a new one was started: files that were delivered before are published again if their senders retry them"

// warningLedgerFellBack is the warning for a ledger with a damaged meta page.
const warningLedgerFellBack = "a meta page of the ledger was damaged, so its last transaction may be lost: " +
	"the files that were published last are published again if their senders retry them; check the disk"

// health holds the causes of an inbox's failures. Safe for concurrent use.
type health struct {
	cause     atomic.Pointer[error] // why the inbox stopped accepting files most recently
	access    atomic.Pointer[error] // see AccessErr
	uploads   uploadFailures
	shortages uploadFailures // of uploads that would use the reserve
	fellBack  atomic.Bool
	inUse     filesInUse

	notInherited string // the warning of inherit, if any; constant after Open
}

// uploadFailures detects that uploads fail repeatedly, with disk errors or for lack of space. Safe for concurrent use.
type uploadFailures struct {
	now       func() time.Time
	published *atomic.Int64 // the inbox's number of published files
	last      atomic.Pointer[uploadFailure]
}

// uploadFailure is an upload that failed with a disk error, or for lack of space.
type uploadFailure struct {
	err       error
	key       itemKey
	at        time.Time
	published int64 // the number of published files at that time
	repeated  bool  // uploadFailures.current returned an earlier failure at that time

	since time.Time // when the first of the repeated failures occurred
	size  int64     // the bytes that the upload needed; set only for a shortage
}

// current returns the last upload failure, or nil if it is outdated. A failure is outdated
// after failureAge, or once another file has been published, which proves that the disk works. The
// second rule does not apply to a permission error, which may affect only the files at the inbox's top.
func (u *uploadFailures) current() *uploadFailure {
	f := u.last.Load()
	if f == nil || u.now().Sub(f.at) > failureAge {
		return nil
	}
	if f.published != u.published.Load() && !errors.Is(f.err, fs.ErrPermission) {
		return nil
	}
	return f
}

// record records how an upload ended. Only a disk failure counts as a failure.
func (u *uploadFailures) record(k itemKey, err error) {
	if isDiskFailure(err) {
		u.add(uploadFailure{err: err, key: k})
	} else if f := u.last.Load(); f != nil && f.key == k && err == nil {
		u.last.CompareAndSwap(f, nil)
	}
}

// add records a failure that has just occurred.
func (u *uploadFailures) add(f uploadFailure) {
	f.at = u.now()
	f.since = f.at
	f.published = u.published.Load()
	if earlier := u.current(); earlier != nil {
		f.repeated = true
		f.since = earlier.since
	}
	u.last.Store(&f)
}

// isDiskFailure reports whether an upload has failed at the disk, with an error of the operating system.
func isDiskFailure(err error) bool {
	if _, isSystem := errors.AsType[syscall.Errno](err); !isSystem {
		return false
	}
	return errors.Is(err, spool.ErrIO) || errors.Is(err, spool.ErrFull) || errors.Is(err, spool.ErrInDoubt)
}

// maxFilesInUse limits the names that an inbox remembers for InUse.
const maxFilesInUse = 1024

// filesInUse remembers the files whose new versions were rejected with spool.ErrInUse. Safe for concurrent use.
type filesInUse struct {
	mu       sync.Mutex
	rejected map[string]time.Time // the last rejection, by path
}

// record records how an upload to a path has ended.
func (u *filesInUse) record(path string, err error, now func() time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.rejected, path)
	if !errors.Is(err, spool.ErrInUse) || len(u.rejected) >= maxFilesInUse {
		return
	}
	if u.rejected == nil {
		u.rejected = map[string]time.Time{}
	}
	u.rejected[path] = now()
}

// paths returns the sorted paths that were rejected within failureAge, and forgets the others.
func (u *filesInUse) paths(now time.Time) []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.rejected, func(_ string, at time.Time) bool { return now.Sub(at) > failureAge })
	return slices.Sorted(maps.Keys(u.rejected))
}
