package inbox

import (
	"errors"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

var (
	errNoReplace   = errors.New("the inbox does not replace files")
	errOtherSender = errors.New("the file is not known to come from this sender")
	errBaseChanged = errors.New("the file was modified while it was read")
)

// OpenBase opens the file that an arrival would replace, as the base of a patch. It fails unless the file came from
// the arrival's sender. The caller closes the result, and must not reveal the cause of an error to the sender.
func (in *Inbox) OpenBase(a spool.Arrival) (spool.Base, error) {
	if err := in.index.enter(); err != nil {
		return nil, err
	}
	defer in.index.leave()
	if !in.cfg.isMirror() {
		return nil, errNoReplace
	}
	if err := errors.Join(in.layout.checkPath(a.Name), in.layout.checkSenderPath(a),
		in.layout.checkWindowsPath(in.layout.pathOf(a))); err != nil {
		return nil, err
	}
	f, err := in.dirs.root.Open(in.layout.pathOf(a))
	if err != nil {
		return nil, err
	}
	tag := f.Tag()
	if in.tags.inLedger {
		tag, err = in.tags.storedTag(in.layout.pathOf(a), f.Opened())
	}
	if err != nil || !in.isFromSender(tag, a) {
		return nil, errors.Join(errOtherSender, err, f.Close())
	}
	return baseFile{f}, nil
}

// isFromSender reports whether the file with a tag, at the path of an arrival, belongs to the arrival's sender.
func (in *Inbox) isFromSender(tag string, a spool.Arrival) bool {
	switch owner := spool.SenderOf(tag); {
	case a.Sender.Proof == spool.ProofNone: // all senders without credentials have the same name
		return false
	case owner != "":
		return owner == a.From
	}
	// An earlier version may have published the file without a tag. A sender without a token could state any name anyway.
	return in.cfg.BySender || a.Sender.Proof != spool.ProofToken
}

// baseFile implements spool.Base.
type baseFile struct{ file disk.File }

func (b baseFile) Size() int64 { return b.file.Opened().Size }

func (b baseFile) Close() error { return b.file.Close() }

// ReadAt fails once the file has changed. The sender has proved only that it has the earlier content.
func (b baseFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := b.file.ReadAt(p, offset)
	if st, statErr := b.file.Stat(); statErr != nil || !st.Same(b.file.Opened()) {
		return 0, errors.Join(errBaseChanged, statErr)
	}
	return n, err
}
