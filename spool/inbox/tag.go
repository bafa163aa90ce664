package inbox

import (
	"cmp"
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// errTagNotStored is returned for a file whose file system has ignored its tag.
var errTagNotStored = errors.New("the file system has not stored the extended attribute that `acknowledge: processed` needs")

// tagOf returns the tag of a file. See spool.SenderTag for its format.
func (in *Inbox) tagOf(k itemKey, a spool.Arrival) string {
	tag := a.Hops
	if in.cfg.OnConflict == ConflictReplace && k.kind == keyItem && !a.MTime.IsZero() {
		tag += version{k.id(), a.MTime, a.Position, time.Now()}.tagLines()
	}
	if in.cfg.AcknowledgeProcessed {
		tag += spool.TrackingTag + string(k.trackingID()) + spool.FileIDTag + string(k.fileID(a))
	}
	if a.From != "" {
		tag += spool.SenderTag + a.From
	}
	if a.PossibleDuplicate {
		tag += spool.DuplicateTag
	}
	return tag
}

// fileID derives the id that all copies of an item share. It leaves out the epoch, which differs at a
// stand-in. The name and the digest keep two items apart that have the same seq in different epochs.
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

// writeTag sets the tag of the stage file. The sync of the content makes the tag durable.
func (s *staging) writeTag() error {
	a := s.arrival
	a.Digest = &s.row.digest // the sender need not announce it
	tag := s.in.tagOf(s.row.key, a)
	if s.in.hasTagsInLedger {
		st, err := s.f.Stat()
		s.tag = tag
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

// tagAt returns the tag of the file called name in d, which has or is about to get the given path in the inbox. It
// returns "" if the file is unreadable or has no tag. An error comes from the ledger.
func (in *Inbox) tagAt(d disk.Dir, name, path string) (string, error) {
	if in.hasTagsInLedger {
		st, err := d.Stat(name) // works while another program has the file open
		if err != nil {
			return "", nil
		}
		return in.storedTag(path, st)
	}
	f, err := d.Open(name)
	if err != nil {
		return "", nil
	}
	defer func() { _ = f.Close() }() // nothing was written
	return f.Tag(), nil
}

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
