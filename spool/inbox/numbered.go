package inbox

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A numbered inbox gives each file the next number when it chooses the file's name. The highest
// number is committed with the PREPARED rows, so no number that a consumer has seen is used again.
// A rejected file leaves a gap.

// metaNumber is the ledger's meta key for the highest number that a PREPARED row has had.
var metaNumber = []byte("number")

// eachDir is the directory in .relay to which package each moves files, and eachDepth is the number
// of directory levels below it that can have such files.
const (
	eachDir   = "each"
	eachDepth = 3
)

// number returns the number under which the row's item is published, or 0 if it has none.
func (r row) number() uint64 {
	if len(r.publishedAs) != len(r.name)+spool.NumberBytes {
		return 0
	}
	if number, name, _ := spool.SplitNumberedName(r.publishedAs); name == r.name {
		return number
	}
	return 0
}

// checkNumberedName rejects a name that would be too long with a number.
func checkNumberedName(name string) error {
	if most := spool.MaxNameBytes - spool.NumberBytes; len(name) > most {
		return fmt.Errorf("%w: longer than %d bytes, the limit of a numbered inbox", spool.ErrName, most)
	}
	return nil
}

// assignNumber is namePicker.choose for a numbered inbox.
func (in *Inbox) assignNumber(r *row) error {
	if in.lastNumber >= spool.MaxNumber {
		return fmt.Errorf("%w: the inbox has used its highest number, %d", spool.ErrNameTaken, uint64(spool.MaxNumber))
	}
	in.lastNumber++
	r.publishedAs = spool.NumberedName(in.lastNumber, r.name)
	return nil
}

// storeNumber raises the ledger's number to the highest one among rows.
func storeNumber(tx *bbolt.Tx, rows []row) error {
	var highest uint64
	for _, r := range rows {
		highest = max(highest, r.number())
	}
	return raiseNumber(tx, highest)
}

// saveNumber stores the number that the inbox has inherited from its former directory, so that a
// restart before the next file does not begin again at 1.
func (in *Inbox) saveNumber() error {
	if in.lastNumber == 0 {
		return nil
	}
	return in.ledger.Load().db.Update(func(tx *bbolt.Tx) error { return raiseNumber(tx, in.lastNumber) })
}

func raiseNumber(tx *bbolt.Tx, highest uint64) error {
	if highest == 0 || highest <= storedNumber(tx) {
		return nil
	}
	return tx.Bucket(bucketMeta).Put(metaNumber, binary.BigEndian.AppendUint64(nil, highest))
}

func storedNumber(tx *bbolt.Tx) uint64 {
	if v := tx.Bucket(bucketMeta).Get(metaNumber); len(v) == 8 {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

// loadNumber raises in.lastNumber to the ledger's number. A ledger that is new or has lost its last
// transaction may not know the highest number, so the names of unprocessed files count too.
func (in *Inbox) loadNumber() error {
	if !in.cfg.Numbered {
		return nil
	}
	var stored uint64
	if err := in.ledger.Load().db.View(func(tx *bbolt.Tx) error { stored = storedNumber(tx); return nil }); err != nil {
		return err
	}
	in.lastNumber = max(in.lastNumber, stored)
	if stored > 0 && !in.health.fellBack.Load() {
		return nil
	}
	unread, err := highestNumber(in.dirs.root, 0)
	if err != nil {
		return err
	}
	taken, err := highestNumberBelow(in.dirs.relay, eachDir, eachDepth)
	in.lastNumber = max(in.lastNumber, unread, taken)
	return err
}

// highestNumber returns the highest number in the names in d and in depth levels of directories
// below it.
func highestNumber(d disk.Dir, depth int) (highest uint64, err error) {
	err = disk.Each(d, func(e disk.Entry) error {
		name := e.Name
		if _, _, rest, isDeadLetter := spool.CutFileName(name); isDeadLetter {
			name = rest
		}
		number, _, _ := spool.SplitNumberedName(name)
		var err error
		if e.Type.IsDir() && depth > 0 && !strings.HasPrefix(name, ".") {
			number, err = highestNumberBelow(d, e.Name, depth-1)
		}
		highest = max(highest, number)
		return err
	})
	return highest, err
}

// highestNumberBelow is highestNumber for a subdirectory. The subdirectory belongs to the consumer,
// so it may vanish or be unreadable.
func highestNumberBelow(parent disk.Dir, name string, depth int) (uint64, error) {
	var highest uint64
	d, err := parent.Sub(name, false)
	if err == nil {
		highest, err = highestNumber(d, depth)
		err = errors.Join(err, d.Close())
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		err = nil
	}
	return highest, err
}

// trackingMarker exists in .relay if the inbox acknowledges processed files. Package each reads it.
const trackingMarker = "acknowledge-processed"

// markLayout creates or removes the markers from which a consumer learns how the inbox names and
// tracks its files. Every start repeats this, so the change need not be durable.
func (in *Inbox) markLayout() error {
	return errors.Join(setMarker(in.dirs.relay, spool.NumberedMarker, in.cfg.Numbered), setMarker(in.dirs.relay, spool.BySenderMarker, in.cfg.BySender),
		setMarker(in.dirs.relay, trackingMarker, in.cfg.AcknowledgeProcessed))
}

func setMarker(relay disk.Dir, name string, wanted bool) error {
	_, err := relay.Stat(name)
	switch {
	case err == nil && !wanted:
		return relay.Remove(name)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case wanted:
		return disk.CreateFile(relay, name, nil, 0o644)
	}
	return nil
}
