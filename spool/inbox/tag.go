package inbox

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// errTagNotStored is returned for a file whose file system has ignored its tag.
var errTagNotStored = errors.New("the file system has not stored the extended attribute that `acknowledge: processed` needs")

// tagStore composes and reads the tags of an inbox's files. A tag is an extended attribute, or an entry in the ledger.
type tagStore struct {
	cfg      *Config
	dirs     *dirs
	ledger   *atomic.Pointer[ledger]
	inLedger bool // the ledger holds the tags; see tagKey

	hasRunner atomic.Bool // package each has served the inbox, so that any file may become a job

	lastKey []byte // where changesFor continues its search for obsolete tags; guarded by publisher.workMu
}

// tagOf returns the tag of a file. See spool.SenderTag for its format. The tag moves with the file and needs no sync of
// its own, which is why it also carries the sender's name.
//
// With AcknowledgeProcessed, the tag exceeds the 52 free bytes of an ext4 inode, so the file takes a second block:
//
//	go test -run '^$' -bench TrackedBatch ./spool/inbox
//
// A shorter id would not make the tag fit, because the other lines need the space. Other inboxes
// store only the id of an output, because that block would make batches of small files take a quarter longer. For the
// same reason, a tag that fits has the origin of a job only once package each serves the inbox.
func (t *tagStore) tagOf(k itemKey, a spool.Arrival) string {
	tag := a.Hops
	isOrdered := (t.cfg.OnConflict == ConflictReplace && hasVersion(k, a)) || t.cfg.updates(k, a)
	isWatched := a.Run != nil && !a.Run.IsAnonymous && t.cfg.watchesResults() && hasVersion(k, a)
	if isOrdered || isWatched {
		tag += newVersion(k, a).tagLines()
	}
	if t.cfg.AcknowledgeProcessed {
		tag += spool.TrackingTag + string(k.trackingID())
	}
	switch {
	case a.IDSeed.IsOutput():
		tag += a.IDSeed.TagLines()
	case t.cfg.Worker:
		tag += spool.FileIDTag + string(k.beforeMove(a.IDSeed).fileID(a))
	case t.cfg.AcknowledgeProcessed:
		tag += spool.FileIDTag + string(k.fileID(a))
	}
	if a.Run != nil && t.cfg.OnConflict == ConflictReplace {
		tag += resultVersion{input: a.Run.Owner(), version: a.Run.Version}.tagLine()
	}
	if a.Run != nil {
		tag += a.Run.PoolsLine()
	}
	if t.cfg.Worker {
		tag += spool.WorkerTag + t.cfg.Cluster
	}
	hasSpace := t.cfg.AcknowledgeProcessed || a.Run != nil || (isOrdered && a.Source != "")
	if !t.inLedger && (hasSpace || t.hasRunner.Load()) {
		tag += t.originLine(k, a)
	}
	if a.From != "" {
		tag += spool.SenderTag + a.From
	}
	if a.PossibleDuplicate {
		tag += spool.DuplicateTag
	}
	return tag
}

// tagAt returns the tag of the file called name in d, which has or is about to get the given path in the inbox. It
// returns "" if the file is unreadable or has no tag. An error comes from the ledger.
func (t *tagStore) tagAt(d disk.Dir, name, path string) (string, error) {
	if t.inLedger {
		st, err := d.Stat(name) // works while another program has the file open
		if err != nil {
			return "", nil
		}
		return t.storedTag(path, st)
	}
	f, err := d.Open(name)
	if err != nil {
		return "", nil
	}
	defer func() { _ = f.Close() }() // nothing was written
	return f.Tag(), nil
}

// storedTag returns the tag of a file from the ledger, or "" if it has none.
func (t *tagStore) storedTag(path string, st disk.Stat) (tag string, err error) {
	err = t.ledger.Load().db.View(func(tx *bbolt.Tx) error {
		if tags := tx.Bucket(bucketTags); tags != nil {
			tag = string(tags.Get(tagKey{path, st.Ino}.bytes()))
		}
		return nil
	})
	return tag, err
}

// changesFor returns the tags of a group, and some tags that are obsolete. The caller holds publisher.workMu.
func (t *tagStore) changesFor(group []*staging) (w tagWrite, err error) {
	if !slices.ContainsFunc(group, t.storesInLedger) {
		return w, nil
	}
	w.put = make(map[tagKey]string, len(group))
	for _, s := range group {
		if t.storesInLedger(s) && !spool.IsDirectory(s.row.name) {
			w.put[tagKey{s.row.publishedAs, s.inode}] = s.tag
		}
	}
	// Two tags are examined for each new one, so the obsolete tags cannot outgrow the others.
	keys, err := t.ledger.Load().tagKeysAfter(t.lastKey, 2*len(group))
	t.lastKey = nil
	for _, key := range keys {
		t.lastKey = key
		if t.isObsolete(parseTagKey(key)) {
			w.remove = append(w.remove, key)
		}
	}
	return w, err
}

// storesInLedger reports whether the ledger holds the tag of an item. Only a mirror needs the tags of moved files.
func (t *tagStore) storesInLedger(s *staging) bool {
	return t.inLedger && (s.isUpdate || t.cfg.isMirror())
}

// isObsolete reports whether the file of a tag is known to have left its path.
func (t *tagStore) isObsolete(k tagKey) bool {
	st, err := t.dirs.root.Stat(k.path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist) || errors.Is(err, spool.ErrUnsafe)
	}
	return st.Ino != k.inode
}

// writeTag sets the tag of the stage file. The sync of the content makes the tag durable. With AcknowledgeProcessed, a
// file whose tag cannot be written is rejected, because package each could not record its failure.
func (s *staging) writeTag() error {
	a := s.arrival
	a.Digest = &s.row.digest // the sender need not announce it
	tag := s.in.tags.tagOf(s.row.key, a)
	if s.repeats != nil {
		tag = s.repeats.repeatedTag()
	}
	s.tag = tag
	s.isUpdate = s.repeats != nil || s.in.cfg.updates(s.row.key, a)
	if s.in.tags.storesInLedger(s) {
		st, err := s.f.Stat()
		s.inode = st.Ino
		return err
	}
	if tag == "" {
		return nil
	}
	err := s.f.SetTag(tag)
	switch {
	case disk.IsFull(err):
		return err
	case !s.in.cfg.AcknowledgeProcessed:
		return nil // delivery does not depend on the tag
	case err == nil && s.f.Tag() != tag:
		return errTagNotStored
	}
	return err
}

// readTag gives a staging that recovery has created the fields that writeTag sets.
func (s *staging) readTag() (err error) {
	if s.in.cfg.OnConflict != ConflictUpdate {
		return nil
	}
	s.tag, err = s.in.tags.tagAt(s.in.dirs.stage, s.row.key.stageName(), s.row.publishedAs)
	if err != nil {
		return err
	}
	_, s.isUpdate = versionOf(s.tag)
	if s.in.tags.inLedger {
		st, err := s.in.dirs.stage.Stat(s.row.key.stageName())
		s.inode = st.Ino
		return err
	}
	return nil
}

// adopt tags a file that another program has put at a path, as if an arrival had delivered it. The next version from that
// source then replaces it. Without the tag, that version only sets the file aside, so a failure is no error.
func (t *tagStore) adopt(w *tagWrite, f disk.File, path string, k itemKey, a spool.Arrival) {
	tag := t.tagOf(k, a)
	if t.inLedger {
		w.put[tagKey{path, f.Opened().Ino}] = tag
		return
	}
	_ = f.SetTag(tag)
}

// fileID derives the id that all copies of an item share. It leaves out the epoch, which differs when
// the sender fails over to another collector. That collector thus derives the same id without a new field
// on the wire. The name and the digest keep two items apart that have the same seq in different epochs.
// The derivation must never change, because collectors of different versions must agree. For the same
// reason it ignores an alias, which only this inbox uses.
func (k itemKey) fileID(a spool.Arrival) spool.FileID {
	if k.kind == keyItem {
		id := k.id()
		k = idKey(spool.ID{Spool: cmp.Or(a.StatedOutbox, id.Spool), Seq: id.Seq})
	}
	identity := k.ledgerKey()
	if a.Digest != nil {
		identity = append(identity, a.Digest[:]...)
	}
	return spool.NewFileID(append(identity, a.Name...))
}

// detectRunner sets hasRunner.
func (t *tagStore) detectRunner() {
	if t.dirs == nil || t.hasRunner.Load() {
		return
	}
	if _, err := t.dirs.relay.Stat(eachDir); err == nil {
		t.hasRunner.Store(true)
	}
}

// originLine returns the line of a tag with the origin of a job, or "" if the item has none.
func (t *tagStore) originLine(k itemKey, a spool.Arrival) string {
	pool := t.cfg.Cluster
	isResult := a.Run != nil && !a.Run.IsAnonymous
	switch {
	case k.kind != keyItem:
		return ""
	case t.cfg.Worker:
		pool = "" // it has its own line
	case pool == "" && isResult:
		pool = a.Run.Pool
	case pool == "":
		return ""
	}
	if isResult {
		return a.Run.Onward(a.Name, k.id()).TagLine(a.Name, pool)
	}
	id := k.beforeMove(a.IDSeed).id()
	id.Spool = cmp.Or(a.StatedOutbox, id.Spool)
	if statesPositions := a.Source != "" && !a.Position.IsZero(); !t.cfg.Worker && !statesPositions {
		// Only some requests of such a sender have positions, so each delivery is a moved file of its own.
		a.Position = spool.Position{Seq: id.Seq}
		a.Source = ""
		a.Confirmed = nil
	}
	if a.Position.IsZero() {
		return ""
	}
	return spool.NewOrigin(a, ownerNameOf(a.Sender), id).TagLine(a.Name, pool)
}

// beforeMove returns k with the seq that the file had before an operator moved it to another queue.
func (k itemKey) beforeMove(seed spool.IDSeed) itemKey {
	first, isMoved := seed.FirstID()
	if !isMoved || k.kind != keyItem {
		return k
	}
	id := k.id()
	id.Seq = first.Seq
	return idKey(id)
}

func (k itemKey) trackingID() spool.TrackingID { return spool.NewTrackingID(k.ledgerKey()) }

// CheckTags returns a *spool.RemedyError that wraps spool.ErrUnsafe if files in the directory at path cannot
// have tags, which [Config.AcknowledgeProcessed] needs. It changes nothing. A path that cannot be examined
// is not an error here.
func CheckTags(path string) error {
	if !lacksTags(path) {
		return nil
	}
	return &spool.RemedyError{
		Err:    message.Errorf("%w: `acknowledge: processed` needs extended attributes, which are not available in %s", spool.ErrUnsafe, message.PathAfter("the inbox", path)),
		Remedy: message.Of("put the inbox on a Linux file system that has them, such as ext4, XFS or btrfs, or remove `acknowledge`"),
	}
}

// An inbox that replaces files needs their tags, to order versions and to find the base of a patch. Where the file system
// has no extended attributes, the ledger holds the tags. A tag is committed with the PREPARED row. Its key has the inode
// number beside the path, so it follows the file through S6 and does not apply if the rename fails.

var bucketTags = []byte("tags")

// tagKey identifies a file that has a path in the inbox, or is about to get it.
type tagKey struct {
	path  string
	inode uint64
}

func (k tagKey) bytes() []byte { return binary.BigEndian.AppendUint64([]byte(k.path), k.inode) }

func parseTagKey(b []byte) tagKey {
	at := len(b) - 8
	if at < 0 {
		return tagKey{}
	}
	return tagKey{string(b[:at]), binary.BigEndian.Uint64(b[at:])}
}

// tagWrite holds the changes of one transaction to the tags.
type tagWrite struct {
	put    map[tagKey]string
	remove [][]byte
}

// tagKeysAfter returns up to n keys that follow the given one. It continues at the first key if there are none.
func (l *ledger) tagKeysAfter(last []byte, n int) (keys [][]byte, err error) {
	err = l.db.View(func(tx *bbolt.Tx) error {
		tags := tx.Bucket(bucketTags)
		if tags == nil {
			return nil
		}
		c := tags.Cursor()
		k, _ := c.Seek(append(bytes.Clone(last), 0))
		if k == nil {
			k, _ = c.First()
		}
		for ; k != nil && len(keys) < n; k, _ = c.Next() {
			keys = append(keys, bytes.Clone(k))
		}
		return nil
	})
	return keys, err
}

// storeTags removes first, because a new file may have the path and the inode number of a former one.
func storeTags(tx *bbolt.Tx, w tagWrite) error {
	if len(w.put) == 0 {
		return nil
	}
	tags, err := tx.CreateBucketIfNotExists(bucketTags)
	if err != nil {
		return err
	}
	for _, key := range w.remove {
		if err := tags.Delete(key); err != nil {
			return err
		}
	}
	for key, tag := range w.put {
		if err := tags.Put(key.bytes(), []byte(tag)); err != nil {
			return err
		}
	}
	return nil
}
