package inbox

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// maxSurveyed is the number of entries after which an inbox is assumed to have files from another program.
	maxSurveyed = 1000
	// hashStep is the number of bytes between two checks of the time.
	hashStep = 1 << 20
	// hashBufferBytes is the size of one read.
	hashBufferBytes = 128 << 10
	// maxPartialHashes bounds partialHashes.
	maxPartialHashes = 4096
)

var (
	errNotFresh         = errors.New("the inbox may have files from another program")
	errNoSubdirectories = errors.New("it does not accept subdirectories")
)

// TakeOver compares copied files with the files that another program has put into the inbox. It syncs the equal files,
// and changes only their tags. For a verification, see verify.go. It returns after about [spool.TakeoverTime].
//
// An unreadable file counts as missing. It is an error only if it may be intact, and a delivery would double it. Every error
// can be retried.
func (in *Inbox) TakeOver(q spool.Takeover) (spool.Matches, error) {
	if err := in.enterAvailable(); err != nil {
		return spool.Matches{}, err
	}
	defer in.index.leave()
	if q.IsVerification {
		return in.verify(q)
	}
	if !in.cfg.allowsTakeover() || q.Origin.Sender.Proof == spool.ProofNone {
		return spool.Matches{IsFresh: true}, nil
	}
	t, err := in.newTakeover(q)
	if err != nil {
		return spool.Matches{}, err
	}
	if len(q.Files) == 0 {
		return spool.Matches{IsFresh: t.isFresh(t.isPublished)}, nil
	}
	matches := make([]spool.Match, len(q.Files))
	for i, c := range q.Files {
		if i > 0 && t.isOverdue() {
			matches[i] = spool.MatchPending
			continue
		}
		matches[i], err = t.compare(c)
		if wouldDouble := !in.cfg.isMirror() && causeOf(err).hidesFile(); !wouldDouble {
			err = t.unlessMissing(c.Name, err)
		}
		if err != nil {
			return spool.Matches{}, fmt.Errorf("the inbox cannot check its file %q: %s", c.Name, disk.RootCauseText(err))
		}
	}
	return spool.Matches{Files: matches}, t.confirm()
}

// allowsTakeover reports whether a file at its path is all that a delivery would achieve.
func (c Config) allowsTakeover() bool {
	return c.OnConflict != ConflictReject && !c.Numbered && !c.AcknowledgeProcessed
}

// takeover is one call of TakeOver.
type takeover struct {
	spool.Takeover
	in       *Inbox
	tree     *disk.Tree // the inbox, with its own list of directories to sync
	deadline time.Time
	created  time.Time // of the ledger, if published files have no tags; otherwise zero
	taken    []Publication
	adopted  tagWrite
	buffer   []byte
}

func (in *Inbox) newTakeover(q spool.Takeover) (*takeover, error) {
	t := &takeover{Takeover: q, in: in, tree: disk.NewTree(in.dirs.root.Dir), deadline: in.cfg.seams.now().Add(spool.TakeoverTime)}
	t.adopted.put = map[tagKey]string{}
	t.buffer = make([]byte, hashBufferBytes)
	hasAttributes := !in.dirs.hasWindowsNames && !lacksTags(in.cfg.Dir)
	hasTags := hasAttributes || in.cfg.isMirror() // its ledger has all tags
	if !hasTags {
		st, err := in.dirs.relay.Stat(ledgerIDFile)
		if err != nil {
			return nil, diskError(err)
		}
		t.created = st.MTime
	}
	return t, in.dirs.checkInPlace()
}

func (t *takeover) isOverdue() bool { return t.in.cfg.seams.now().After(t.deadline) }

// unlessMissing returns nil for an error that concerns only one path. The file then counts as missing, and delays no other
// file. The response does not say more, because the owner of an unreadable file is unknown.
func (t *takeover) unlessMissing(name string, err error) error {
	switch causeOf(err) {
	case causeDisk:
		return err
	case causeIO, causeDamage:
		if err := t.in.dirs.checkInPlace(); err != nil { // the whole disk has failed
			return err
		}
		t.in.log.Warn("cannot read an existing file, so it counts as missing", "name", name, "err", err, "remedy", "check the disk of the inbox")
	}
	return nil
}

// isFresh reports whether the sender's part of the inbox is known to have only files that the query ignores.
func (t *takeover) isFresh(ignores func(path string) (bool, error)) bool {
	part, prefix := t.tree, ""
	if t.in.cfg.BySender {
		name := t.in.layout.senderDir(t.Origin.From)
		dir, err := t.tree.OpenDir(name)
		if err != nil {
			return errors.Is(err, fs.ErrNotExist)
		}
		defer func() { _ = dir.Close() }() // it was only read
		part = disk.NewTree(dir)
		prefix = name + "/"
	}
	walk, err := part.Walk(nil)
	if err != nil {
		return false
	}
	var surveyed int
	var hasOmitted bool
	walk.Omitted = func(path string) { hasOmitted = hasOmitted || path != relayDir }
	walk.Skip = func(path string) bool { return hasOmitted || path == "lost+found" }
	err = disk.EachOf(walk, func(e disk.Entry) error {
		surveyed++
		if surveyed > maxSurveyed || t.isOverdue() {
			return errNotFresh
		}
		if isIgnored, err := ignores(prefix + e.Name); err != nil || !isIgnored {
			return errNotFresh
		}
		return nil
	})
	return err == nil && !hasOmitted
}

// isPublished reports whether the file at a path is a delivery.
func (t *takeover) isPublished(path string) (bool, error) {
	if !t.created.IsZero() {
		st, err := t.tree.Stat(path)
		return st.Changed().After(t.created), err
	}
	tag, err := t.in.tags.tagAt(t.tree, path, path)
	return tag != "", err
}

// needsSubdirectories reports whether a file belongs into an existing directory that senders may not use yet. A copy
// would wait in its queue, and later double the file. The content of that directory is not revealed.
func (t *takeover) needsSubdirectories(a spool.Arrival) bool {
	top, _, isNested := strings.Cut(a.Name, "/")
	a.Name = top
	if t.in.cfg.Subdirectories || !isNested || t.in.layout.checkName(a) != nil {
		return false
	}
	st, err := t.tree.Stat(t.in.layout.pathOf(a))
	return err == nil && st.Mode.IsDir()
}

func (t *takeover) compare(c spool.Candidate) (spool.Match, error) {
	a := t.Origin
	a.Name = c.Name
	if t.needsSubdirectories(a) {
		return spool.MatchNone, errNoSubdirectories
	}
	path := t.in.layout.pathOf(a)
	if t.in.layout.checkName(a) != nil || t.in.layout.checkWindowsPath(path) != nil {
		return spool.MatchNone, nil // the delivery reports the name
	}
	if spool.IsDirectory(path) {
		return spool.MatchNone, nil // its delivery changes no existing directory
	}
	st, err := t.tree.Stat(path)
	if err != nil || !st.Mode.IsRegular() || st.Size != c.Size {
		return spool.MatchNone, err
	}
	f, err := t.tree.Open(path)
	if err != nil {
		return spool.MatchNone, err
	}
	defer func() { _ = f.Close() }() // it was only read
	if isPublished, err := t.isPublished(path); err != nil || isPublished {
		return spool.MatchNone, err
	}
	if c.SHA256 == (spool.Digest{}) {
		return spool.MatchSize, nil
	}
	return t.compareContent(c, path, f)
}

// hash continues to hash a file. If the time is up, it suspends the hash and returns it incomplete.
func (t *takeover) hash(path string, f disk.File) (partialHash, error) {
	disk.KeepAccessTime(f)
	key := partialKey{t.Outbox, path}
	h := t.in.hashes.resume(key, f.Opened())
	if t.IsVerification && h.offset == 0 {
		disk.Evict(f)
	}
	for !h.isComplete() {
		step := min(hashStep, h.file.Size-h.offset)
		n, err := io.CopyBuffer(h, io.NewSectionReader(f, h.offset, step), t.buffer)
		if err != nil || n < step {
			return h, cmp.Or(err, io.ErrUnexpectedEOF)
		}
		h.offset += step
		if !h.isComplete() && t.isOverdue() {
			t.in.hashes.suspend(key, h)
			break
		}
	}
	return h, nil
}

// compareContent continues to hash a file, and syncs it if it is equal.
func (t *takeover) compareContent(c spool.Candidate, path string, f disk.File) (spool.Match, error) {
	h, err := t.hash(path, f)
	if err != nil {
		return spool.MatchNone, err
	}
	if !h.isComplete() {
		return spool.MatchPending, nil
	}
	if spool.Digest(h.Sum(nil)) != c.SHA256 {
		return spool.MatchNone, nil
	}
	switch err := t.sync(path, f); {
	case causeOf(err).hidesFile():
		return spool.MatchNone, err
	case err != nil: // a second sync would succeed without the lost pages
		t.in.log.Warn("cannot sync an existing file, so it is delivered again", "name", path, "err", err, "remedy", "check the disk of the inbox")
		return spool.MatchNone, nil
	}
	if st, err := t.tree.Stat(path); err != nil || !st.Same(h.file) {
		return spool.MatchNone, errors.New("it has changed during the comparison")
	}
	t.adopt(c, path, f)
	t.tree.MarkUnsynced(path)
	t.taken = append(t.taken, Publication{
		spool.Receipt{ID: c.ID(t.Outbox).String(), Name: c.Name, PublishedAs: path, Size: c.Size, SHA256: c.SHA256},
		Provenance{At: t.in.cfg.seams.now(), Sender: t.Origin.Sender, Hops: t.Origin.Hops, MTime: h.file.MTime},
	})
	return spool.MatchSame, nil
}

// adopt makes an equal file the present version of its source.
func (t *takeover) adopt(c spool.Candidate, path string, f disk.File) {
	a := t.Origin
	a.Name = c.Name
	a.MTime = f.Opened().MTime
	a.Digest = &c.SHA256
	if k := idKey(c.ID(t.Outbox)); t.in.cfg.updates(k, a) {
		t.in.tags.adopt(&t.adopted, f, path, k, a)
	}
}

// sync opens the file again on Windows, which syncs only files that are open for writing.
func (t *takeover) sync(path string, f disk.File) error {
	if err := f.Sync(); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	parent := t.tree.Dir
	slash := strings.LastIndexByte(path, '/')
	if slash >= 0 {
		sub, err := t.tree.OpenDir(path[:slash])
		if err != nil {
			return err
		}
		defer func() { _ = sub.Close() }() // it was only read
		parent = sub
	}
	w, err := parent.Append(path[slash+1:])
	if err != nil {
		return err
	}
	return errors.Join(w.Sync(), w.Close())
}

// confirm makes the names of the equal files durable, and reports them.
func (t *takeover) confirm() error {
	if len(t.taken) == 0 {
		return nil
	}
	if err := t.syncNames(); err != nil {
		return err
	}
	if len(t.adopted.put) > 0 {
		p := t.in.publisher
		if err := p.runBetweenGroups(func() error { return p.write(ledgerWrite{tags: t.adopted}) }); err != nil {
			return err
		}
	}
	if t.in.cfg.TakenOver != nil {
		t.in.cfg.TakenOver(t.taken)
	}
	return nil
}

func (t *takeover) syncNames() error {
	if err := t.tree.Sync(); err != nil {
		t.in.publisher.fail(err) // the error may concern its renames too
		return diskError(err)
	}
	return nil
}

// partialHashes keeps the hashes of large files between two requests. Safe for concurrent use.
type partialHashes struct {
	mu    sync.Mutex
	byKey map[partialKey]partialHash
}

type partialKey struct {
	outbox spool.SpoolID
	path   string
}

type partialHash struct {
	hash.Hash
	file   disk.Stat
	offset int64
}

func (h partialHash) isComplete() bool { return h.offset == h.file.Size }

// resume removes and returns the hash of an unchanged file, or starts a new hash.
func (p *partialHashes) resume(key partialKey, file disk.Stat) partialHash {
	p.mu.Lock()
	defer p.mu.Unlock()
	h, isKnown := p.byKey[key]
	delete(p.byKey, key)
	if !isKnown || !h.file.Same(file) {
		return partialHash{Hash: sha256.New(), file: file}
	}
	return h
}

// suspend keeps a hash. Only abandoned hashes can fill the map, so all of them are then discarded.
func (p *partialHashes) suspend(key partialKey, h partialHash) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byKey == nil || len(p.byKey) >= maxPartialHashes {
		p.byKey = map[partialKey]partialHash{}
	}
	p.byKey[key] = h
}
