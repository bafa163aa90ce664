package outbox

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/maphash"
	"io/fs"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// digestsName is the directory in .relay that holds one digest record per sealed or retained file.
const digestsName = "digests"

// digestRecord is the SHA-256 that a file must have. There are two kinds:
//
//   - A seal has the modification time that the file had when it was hashed. A file with another modification
//     time was written on purpose, so the seal does not apply. A copy of the outbox that does not preserve times
//     is therefore sealed again without a check.
//   - A receipt has the size of the content that a collector has received. It always applies; see retained.go.
//
// The stored form is "1" for a seal or "2" for a receipt, followed by the unpadded base64url encoding of
//
//	SHA-256 (32 bytes) | mtime in nanoseconds, or size (8 bytes, big endian) | CRC-32C of both (first 3 bytes)
//
// A receipt has the complement of the CRC, so that damage cannot change the kind.
//
// It is the target of a symbolic link. Its 59 bytes fit into an ext4 inode, so a record needs no
// block. Where the file system has no symbolic links, it is the content of a regular file.
//
// The price is one inode per record. An extended attribute would need write access to the file, and rsync -a would
// drop it. A log would need an index and compaction.
type digestRecord struct {
	sum       spool.Digest
	isReceipt bool
	mtime     int64 // of a seal
	size      int64 // of a receipt
}

const (
	sealPrefix      = "1"
	receiptPrefix   = "2"
	digestRecordLen = 59
)

func (r digestRecord) String() string {
	prefix := sealPrefix
	number := r.mtime
	mask := uint32(0)
	if r.isReceipt {
		prefix = receiptPrefix
		number = r.size
		mask = math.MaxUint32
	}
	raw := binary.BigEndian.AppendUint64(r.sum[:], uint64(number))
	raw = binary.BigEndian.AppendUint32(raw, crc32.Checksum(raw, castagnoli)^mask)
	return prefix + base64.RawURLEncoding.EncodeToString(raw[:len(raw)-1])
}

func parseDigestRecord(text string) (r digestRecord, ok bool) {
	if len(text) != digestRecordLen {
		return r, false
	}
	raw, err := base64.RawURLEncoding.DecodeString(text[1:])
	if err != nil || len(raw) < len(r.sum)+8 {
		return r, false
	}
	r = digestRecord{sum: spool.Digest(raw), isReceipt: strings.HasPrefix(text, receiptPrefix)}
	if number := int64(binary.BigEndian.Uint64(raw[len(r.sum):])); r.isReceipt {
		r.size = number
	} else {
		r.mtime = number
	}
	return r, r.String() == text
}

// digestID identifies the record of a file. A shared file has one record for all its queues.
// Other records also name the queue, because the copies of one file have the same id.
type digestID struct {
	fileKey
	queue string // "" for a shared file
}

// digestIDOf returns the record id of a queue entry. body is "" unless the entry is a queue link.
func digestIDOf(queue string, k fileKey, body string) digestID {
	if body == "" {
		return digestID{k, queue}
	}
	epoch, seq, _, _ := spool.CutFileName(body + ".x")
	return digestID{fileKey: keyOf(epoch, seq)}
}

func (it Item) digestID() digestID { return digestIDOf(it.queue.name, it.key(), it.body) }

// name is the name of the record in digests/.
func (id digestID) name() string {
	name := bodyName(spool.ID{Epoch: id.epoch, Seq: id.seq})
	if id.queue == "" {
		return name
	}
	return fmt.Sprintf("%s-%08x", name, crc32.Checksum([]byte(id.queue), castagnoli))
}

// digestStore reads and writes digest records. It keeps no records in memory and opens digests/
// for each operation, so the directory may be removed at any time. It is safe for concurrent use.
type digestStore struct {
	relay  disk.Dir // holds digests/
	shared disk.Dir
	ids    *idAllocator
	// highest is the highest seq of this run that may have a record. It rises before the record is
	// created. Files with a higher seq are sent and removed without a lookup.
	highest   atomic.Uint64
	replaceMu sync.Mutex // held while an existing record is replaced, so that a seal cannot replace a receipt
	syncs     disk.SyncGroup
}

// mayHave reports whether a record may exist. It makes no system call.
func (s *digestStore) mayHave(id digestID) bool {
	return id.epoch != s.ids.epoch || id.seq <= s.highest.Load()
}

// raiseHighest makes mayHave report true for id. It must be called
// before the record is created.
func (s *digestStore) raiseHighest(id digestID) {
	if id.epoch != s.ids.epoch {
		return
	}
	for {
		old := s.highest.Load()
		if old >= id.seq {
			return
		}
		if raised := s.highest.CompareAndSwap(old, id.seq); raised {
			return
		}
	}
}

// withDir calls do with the open directory. Without create, it returns fs.ErrNotExist if there is none.
func (s *digestStore) withDir(create bool, do func(disk.Dir) error) error {
	d, err := s.relay.Sub(digestsName, false)
	if create && errors.Is(err, fs.ErrNotExist) {
		if d, err = s.relay.Sub(digestsName, true); err != nil {
			return err
		}
		if err = s.relay.Sync(); err != nil {
			return errors.Join(err, d.Close())
		}
	}
	if err != nil {
		return err
	}
	return errors.Join(do(d), d.Close())
}

// lookup returns the record of a file with the given modification time. It returns nil
// if the record is missing, damaged or outdated.
func (s *digestStore) lookup(id digestID, mtime time.Time) (*digestRecord, error) {
	if !s.mayHave(id) {
		return nil, nil
	}
	var text string
	err := s.withDir(false, func(d disk.Dir) (err error) {
		text, err = readDigestRecord(d, id.name())
		return err
	})
	if err != nil {
		return nil, ignoreNotExist(err)
	}
	r, ok := parseDigestRecord(text)
	isOutdatedSeal := !r.isReceipt && r.mtime != mtime.UnixNano()
	if !ok || isOutdatedSeal {
		return nil, nil
	}
	return &r, nil
}

func readDigestRecord(d disk.Dir, name string) (string, error) {
	text, err := d.Readlink(name)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return text, err
	}
	st, statErr := d.Stat(name)
	if statErr != nil || !st.Mode.IsRegular() {
		return "", errors.Join(err, statErr)
	}
	if st.Size != digestRecordLen {
		return "", nil
	}
	raw, err := disk.ReadSmall(d, name, digestRecordLen)
	return string(raw), err
}

// minFreeInodes is the number of free inodes below which no record is created. Writers and claims
// need the remaining inodes more urgently.
const minFreeInodes = 1024

// put creates records. It replaces any existing record except a receipt. The records are durable after the next sync.
func (s *digestStore) put(records map[digestID]digestRecord) error {
	return s.withDir(true, func(d disk.Dir) error {
		if sp, err := d.Space(); err == nil && sp.FreeInodes < min(minFreeInodes, sp.TotalInodes/4) {
			return fmt.Errorf("too few free inodes: %w", syscall.ENOSPC)
		}
		for id, r := range records {
			s.raiseHighest(id)
			name := id.name()
			text := r.String()
			err := d.Symlink(text, name)
			if errors.Is(err, fs.ErrExist) || disk.IsUnsupported(err) {
				err = s.replace(d, name, text)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// replace writes a record whose name may be taken. It keeps an existing receipt.
func (s *digestStore) replace(d disk.Dir, name, text string) error {
	s.replaceMu.Lock()
	defer s.replaceMu.Unlock()
	for {
		old, _ := readDigestRecord(d, name) // an unreadable record is replaced
		if r, ok := parseDigestRecord(old); ok && r.isReceipt {
			return nil
		}
		if err := disk.RemoveIfExists(d, name); err != nil {
			return err
		}
		err := d.Symlink(text, name)
		if disk.IsUnsupported(err) {
			return writeSyncedFile(d, name, []byte(text))
		}
		if !errors.Is(err, fs.ErrExist) { // otherwise a concurrent put has taken the free name
			return err
		}
	}
}

// carry makes a record available under the new id of its file, and reports whether there was a
// record. It is called before the file is renamed. Remove the old record when the rename is durable.
func (s *digestStore) carry(from, to digestID) (carried bool, err error) {
	if from == to || !s.mayHave(from) {
		return false, nil
	}
	err = s.withDir(false, func(d disk.Dir) error {
		if _, err := d.Stat(from.name()); err != nil {
			return err
		}
		s.raiseHighest(to)
		if d.Link(from.name(), d, to.name()) == nil {
			return nil
		}
		return d.Rename(from.name(), d, to.name()) // needs neither hard links nor a free inode
	})
	return err == nil, ignoreNotExist(err)
}

func (s *digestStore) sync() error {
	return s.syncs.Sync(func() error { return ignoreNotExist(s.withDir(false, disk.Dir.Sync)) })
}

// remove removes the records of files that no longer exist under these ids. It ignores errors,
// because removeOrphans cleans up after the next start.
func (s *digestStore) remove(ids ...digestID) {
	if !slices.ContainsFunc(ids, s.mayHave) {
		return
	}
	_ = s.withDir(false, func(d disk.Dir) error {
		for _, id := range ids {
			if s.mayHave(id) {
				_ = d.Remove(id.name())
			}
		}
		return nil
	})
}

// removeOrphans removes records of earlier runs that have no file. A crash or an operator
// can leave such records.
func (s *digestStore) removeOrphans(ctx context.Context, queues, dead *queueSet) error {
	return ignoreNotExist(s.withDir(false, func(d disk.Dir) error {
		used, err := s.usedNames(ctx, queues, dead)
		if err != nil {
			return err
		}
		return disk.Each(d, func(e disk.Entry) error {
			if used.mayContain(e.Name) || strings.HasPrefix(e.Name, fmt.Sprintf("%016x.", s.ids.epoch)) {
				return ctx.Err()
			}
			if st, err := d.Stat(e.Name); err != nil || st.MTime.After(s.ids.opened) {
				return ctx.Err()
			}
			return disk.RemoveIfExists(d, e.Name)
		})
	}))
}

// usedNames returns the record names of all files. It reads the queues before the dead letters,
// because a file keeps its id when it is dead-lettered.
func (s *digestStore) usedNames(ctx context.Context, queues, dead *queueSet) (*nameFilter, error) {
	used := &nameFilter{seed: maphash.MakeSeed()}
	err := disk.Each(s.shared, func(e disk.Entry) error {
		used.add(e.Name)
		return ctx.Err()
	})
	for _, set := range []*queueSet{queues, dead} {
		for _, q := range set.all() {
			err = errors.Join(err, disk.Each(q.dir, func(e disk.Entry) error {
				if w, ok := parseEntry(e); ok && !w.shared {
					used.add(digestIDOf(q.name, w.fileKey, "").name())
				}
				return ctx.Err()
			}))
		}
	}
	return used, err
}

// openVerified opens the body of a shared file. It returns a *CorruptError or ErrDiffers if the content
// does not match its record.
func (s *digestStore) openVerified(ctx context.Context, body string) (disk.File, error) {
	f, err := s.shared.Open(body)
	if err != nil {
		return nil, err
	}
	recorded, err := s.lookup(digestIDOf("", fileKey{}, body), f.Opened().MTime)
	if recorded != nil {
		var sum spool.Digest
		sum, err = hashWhile(f, ctx.Err)
		err = cmp.Or(err, recorded.checkSize(f.Opened().Size), recorded.checkSum(sum))
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// isIntact reports whether a shared file can be read and matches its record.
func (s *digestStore) isIntact(ctx context.Context, it Item) bool {
	f, err := s.openVerified(context.WithoutCancel(ctx), it.body)
	if err != nil {
		return false
	}
	return f.Close() == nil
}

// nameFilter is a Bloom filter of 1 MiB with one hash function.
type nameFilter struct {
	seed maphash.Seed
	bits [1 << 20]byte
}

func (f *nameFilter) bit(name string) (*byte, byte) {
	h := maphash.String(f.seed, name)
	return &f.bits[h/8%uint64(len(f.bits))], 1 << (h % 8)
}

func (f *nameFilter) add(name string) {
	b, mask := f.bit(name)
	*b |= mask
}

func (f *nameFilter) mayContain(name string) bool {
	b, mask := f.bit(name)
	return *b&mask != 0
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
