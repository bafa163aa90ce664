package inbox

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// guardedDB is a bbolt database whose transactions return an error if the file is damaged while it
// is open. bbolt panics on a damaged page, and reading its memory map faults if the disk fails.
// After the first such error, every transaction returns it. Safe for concurrent use.
//
// A failed commit in a damaged ledger still ends the process, because bbolt then walks the pages in its own goroutine.
type guardedDB struct {
	bolt  *bbolt.DB
	file  *os.File
	syncs *disk.Deferral // may be nil
	// damaged is called with a description of the damage. It returns the error for callers.
	damaged func(what string) error

	committed atomic.Int64 // the id of the last transaction that was committed

	// mu is held while a transaction begins and for the whole of a read. A panic in bbolt's Begin
	// leaves bbolt's own locks held, so no other call may be waiting for them.
	mu     sync.Mutex
	wedged bool // Begin has panicked; guarded by mu
	damage atomic.Pointer[error]
}

// View runs fn in a read-only transaction.
func (g *guardedDB) View(fn func(*bbolt.Tx) error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	tx, err := g.beginLocked(false)
	if err != nil {
		return err
	}
	return g.run(tx, fn)
}

// Update runs fn in a transaction and commits it unless fn returns an error.
func (g *guardedDB) Update(fn func(*bbolt.Tx) error) error {
	g.mu.Lock()
	tx, err := g.beginLocked(true)
	g.mu.Unlock()
	if err != nil {
		return err
	}
	return g.run(tx, func(tx *bbolt.Tx) error {
		id := tx.ID()
		if err := fn(tx); err != nil {
			return err
		}
		commit := func(omitsSyncs bool) error {
			g.bolt.NoSync = omitsSyncs // only the one writable transaction reads it
			return tx.Commit()
		}
		if err := g.syncs.Write(commit); err != nil {
			return err
		}
		g.committed.Store(int64(id))
		return nil
	})
}

// Sync makes the file durable.
func (g *guardedDB) Sync() error { return g.bolt.Sync() }

// Close waits for running transactions and closes the file. It may be called again.
func (g *guardedDB) Close() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.wedged {
		_ = g.file.Close() // bbolt's Close would block, so the memory map stays until the process ends
		return nil
	}
	return g.bolt.Close()
}

func (g *guardedDB) beginLocked(writable bool) (tx *bbolt.Tx, err error) {
	if damage := g.damage.Load(); damage != nil {
		return nil, *damage
	}
	want := g.committed.Load()
	if writable {
		want++
	}
	g.wedged = true
	err = g.guard(func() (err error) {
		tx, err = g.bolt.Begin(writable)
		g.wedged = false
		return err
	})
	if err == nil && int64(tx.ID()) < want {
		return nil, errors.Join(g.fail("its last transaction is lost"), g.guard(tx.Rollback))
	}
	return tx, err
}

// run calls fn and ends the transaction. It avoids bbolt's Update, which responds to a panic by
// walking the damaged pages in another goroutine.
func (g *guardedDB) run(tx *bbolt.Tx, fn func(*bbolt.Tx) error) error {
	defer func() { _ = g.guard(tx.Rollback) }() // returns ErrTxClosed after a commit
	return g.guard(func() error { return fn(tx) })
}

// guard calls fn and records a panic, a memory fault or an invalid row as damage.
func (g *guardedDB) guard(fn func() error) (err error) {
	defer faultsAsPanics()()
	defer func() {
		if recovered := recover(); recovered != nil {
			err = g.fail(describePanic(recovered))
		}
	}()
	if err = fn(); errors.Is(err, errCorruptRow) {
		return g.fail(err.Error())
	}
	return err
}

func (g *guardedDB) fail(what string) error {
	err := g.damaged(what)
	g.damage.CompareAndSwap(nil, &err)
	return err
}

// describePanic explains a value that was recovered from bbolt.
func describePanic(recovered any) string {
	if _, isFault := recovered.(interface{ Addr() uintptr }); isFault {
		return "a page cannot be read: the file was truncated or the disk failed"
	}
	return fmt.Sprint(recovered)
}

// The page structure of ledger.db is verified before bbolt opens it. bbolt walks the pages
// of a writable database in a goroutine of its own, where a damaged page crashes the process. It
// also falls back to the previous transaction without notice if a meta page is damaged.
//
// The layout is version 2 of bbolt's file format, in the byte order of the machine:
//
//	page            id (8) | flags (2) | count (2) | overflow pages (4) | elements | keys and values
//	meta            magic (4) | version (4) | page size (4) | flags (4) | root bucket (16)
//	                | free list (8) | page count (8) | transaction (8) | FNV-1a checksum (8)
//	branch element  offset (4) | key size (4) | child page (8)
//	leaf element    flags (4) | offset (4) | key size (4) | value size (4)
//	bucket          root page (8) | sequence (8) | an inline leaf page if the root page is 0
const (
	boltMagic       = 0xed0cdaed
	boltHeaderBytes = 16 // of a page, an element and a bucket alike
	boltMetaBytes   = 64
	boltBranchPage  = 1
	boltLeafPage    = 2
	boltBucketEntry = 1

	minPageBytes = 1 << 10
	maxPageBytes = 1 << 24
)

var native = binary.NativeEndian

// boltMeta is a valid meta page.
type boltMeta struct {
	pageBytes, root, pages, transaction uint64
}

// readMeta reads the meta page at offset. It returns false if the page is damaged or unreadable.
func readMeta(f io.ReaderAt, offset uint64) (boltMeta, bool) {
	b := make([]byte, boltMetaBytes)
	if _, err := f.ReadAt(b, int64(offset)+boltHeaderBytes); err != nil {
		return boltMeta{}, false
	}
	sum := fnv.New64a()
	_, _ = sum.Write(b[:56]) // a hash never fails
	m := boltMeta{
		pageBytes:   uint64(native.Uint32(b[8:])),
		root:        native.Uint64(b[16:]),
		pages:       native.Uint64(b[40:]),
		transaction: native.Uint64(b[48:]),
	}
	return m, native.Uint32(b) == boltMagic && native.Uint64(b[56:]) == sum.Sum64() && m.pageBytes >= minPageBytes
}

// currentMeta returns the meta page that bbolt will use. A database has two, which transactions
// write alternately, and bbolt uses the newer of the valid ones. fellBack reports that the other
// meta page is damaged, so the last transaction may be lost.
func currentMeta(f io.ReaderAt) (m boltMeta, fellBack bool, err error) {
	if first, ok := readMeta(f, 0); ok {
		second, ok := readMeta(f, first.pageBytes)
		if ok && second.transaction > first.transaction {
			return second, false, nil
		}
		return first, !ok, nil
	}
	for offset := uint64(minPageBytes); offset <= maxPageBytes; offset *= 2 {
		if second, ok := readMeta(f, offset); ok {
			return second, true, nil
		}
	}
	return m, false, errors.New("both meta pages are damaged")
}

// verifyPages checks every page of the current transaction in a database file of the given size.
// See currentMeta for fellBack.
func verifyPages(f io.ReaderAt, size int64) (fellBack bool, err error) {
	m, fellBack, err := currentMeta(f)
	if err != nil {
		return false, err
	}
	if m.pages > uint64(size)/m.pageBytes {
		return false, fmt.Errorf("the file is truncated: %d of %d bytes", size, m.pages*m.pageBytes)
	}
	v := pageVerifier{file: f, meta: m, seen: make([]bool, m.pages)}
	return fellBack, v.verifyTree(m.root, nil, nil)
}

// pageVerifier walks the B+ trees of a database.
type pageVerifier struct {
	file io.ReaderAt
	meta boltMeta
	seen []bool // by page id; a page has one parent
}

// verifyTree checks a page and its descendants. Their keys must lie in the range [low, high). A nil
// high means that there is no upper bound.
func (v *pageVerifier) verifyTree(id uint64, low, high []byte) error {
	page, err := v.read(id)
	if err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	return v.verifyPage(id, page, low, high)
}

// read returns a page with its overflow pages.
func (v *pageVerifier) read(id uint64) ([]byte, error) {
	if id < 2 || id >= v.meta.pages {
		return nil, errors.New("out of range")
	}
	page := make([]byte, v.meta.pageBytes)
	if _, err := v.file.ReadAt(page, int64(id*v.meta.pageBytes)); err != nil {
		return nil, err
	}
	last := id + uint64(native.Uint32(page[12:]))
	if native.Uint64(page) != id || last >= v.meta.pages {
		return nil, errors.New("invalid header")
	}
	for i := id; i <= last; i++ {
		if v.seen[i] {
			return nil, errors.New("referenced twice")
		}
		v.seen[i] = true
	}
	if last == id {
		return page, nil
	}
	page = make([]byte, (last-id+1)*v.meta.pageBytes)
	_, err := v.file.ReadAt(page, int64(id*v.meta.pageBytes))
	return page, err
}

// verifyPage is like verifyTree for a page that is already in memory. That is either the page with
// the given id or an inline page stored within it.
func (v *pageVerifier) verifyPage(id uint64, page, low, high []byte) error {
	elements, err := parsePage(page)
	if err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	if len(elements) == 0 && low != nil {
		return fmt.Errorf("page %d: no keys", id)
	}
	for i, e := range elements {
		next := high
		if i+1 < len(elements) {
			next = elements[i+1].key
		}
		tooLow := bytes.Compare(e.key, low) < 0
		tooHigh := next != nil && bytes.Compare(e.key, next) >= 0
		if tooLow || tooHigh {
			return fmt.Errorf("page %d: keys are out of order", id)
		}
		switch {
		case e.isBranch:
			err = v.verifyTree(e.child, e.key, next)
		case e.bucket != nil && native.Uint64(e.bucket) != 0:
			err = v.verifyTree(native.Uint64(e.bucket), nil, nil)
		case e.bucket != nil:
			err = v.verifyPage(id, e.bucket[boltHeaderBytes:], nil, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// pageElement is one key of a page.
type pageElement struct {
	key      []byte
	isBranch bool
	child    uint64 // the page that a branch element points to
	bucket   []byte // the value of a leaf element if it is a bucket, else nil
}

// parsePage returns the elements of a branch or leaf page. bbolt writes keys and values directly
// after the elements and without gaps, so a damaged count, offset or size is detected.
func parsePage(page []byte) ([]pageElement, error) {
	if len(page) < boltHeaderBytes {
		return nil, errors.New("invalid header")
	}
	flags := native.Uint16(page[8:])
	count := uint64(native.Uint16(page[10:]))
	end := (1 + count) * boltHeaderBytes
	isTreePage := flags == boltLeafPage || (flags == boltBranchPage && count > 0)
	if !isTreePage || end > uint64(len(page)) {
		return nil, errors.New("invalid header")
	}
	elements := make([]pageElement, count)
	for i := range elements {
		e := &elements[i]
		at := uint64(1+i) * boltHeaderBytes
		field := func(n uint64) uint64 { return uint64(native.Uint32(page[at+4*n:])) }
		kind := field(0)
		offset := field(1)
		keyBytes := field(2)
		valueBytes := field(3)
		e.isBranch = flags == boltBranchPage
		if e.isBranch {
			kind = 0
			offset = field(0)
			keyBytes = field(1)
			valueBytes = 0
			e.child = native.Uint64(page[at+8:])
		}
		start := end
		end += keyBytes + valueBytes
		isInPlace := at+offset == start && end <= uint64(len(page))
		isValueOrBucket := kind == 0 || (kind == boltBucketEntry && valueBytes >= boltHeaderBytes)
		if !isInPlace || keyBytes == 0 || !isValueOrBucket {
			return nil, fmt.Errorf("invalid element %d", i)
		}
		e.key = page[start : start+keyBytes]
		if kind == boltBucketEntry {
			e.bucket = page[start+keyBytes : end]
		}
	}
	return elements, nil
}
