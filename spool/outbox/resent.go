package outbox

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// resentRecords is the directory resent/, which identifies the queued files that are copies of archived
// files; see resend.go. A lost record only adds a second copy to the archive. It is safe for concurrent use.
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
