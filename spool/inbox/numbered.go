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

// metaNumber is the ledger's meta key for the highest number that a PREPARED row has had.
var metaNumber = []byte("number")

// eachDir is the directory in .relay to which package each moves files, and eachDepth is the number
// of directory levels below it that can have such files.
const (
	eachDir   = "each"
	eachDepth = 3
)

// numbering gives each file of a numbered inbox the next number when its name is chosen. The highest
// number is committed with the PREPARED rows, so no number that a consumer has seen is used again.
// A rejected file leaves a gap.
type numbering struct {
	last uint64 // the highest number given to a file
}

// load raises n.last to the ledger's number. A ledger that is new or has lost its last
// transaction (fellBack) may not know the highest number, so the names of unprocessed files count too.
func (n *numbering) load(l *ledger, d *dirs, fellBack bool) error {
	var stored uint64
	err := l.db.View(func(tx *bbolt.Tx) error {
		stored = storedNumber(tx)
		return nil
	})
	if err != nil {
		return err
	}
	n.last = max(n.last, stored)
	if stored > 0 && !fellBack {
		return nil
	}
	unread, err := highestNumber(d.root, 0)
	if err != nil {
		return err
	}
	taken, err := highestNumberBelow(d.relay, eachDir, eachDepth)
	n.last = max(n.last, unread, taken)
	return err
}

// assign puts the next number into a row's published name.
func (n *numbering) assign(r *row) error {
	number, err := n.reserve(1)
	if err != nil {
		return err
	}
	r.publishedAs = spool.NumberedName(number, r.name)
	return nil
}

// reserve returns the first of the next count numbers.
func (n *numbering) reserve(count int) (first uint64, _ error) {
	if n.last+uint64(count) > spool.MaxNumber {
		return 0, fmt.Errorf("%w: the inbox has used its highest number, %d", spool.ErrNameTaken, uint64(spool.MaxNumber))
	}
	first = n.last + 1
	n.last += uint64(count)
	return first, nil
}

// save stores the number that the inbox has inherited from its former directory, so that a
// restart before the next file does not begin again at 1.
func (n *numbering) save(l *ledger) error {
	if n.last == 0 {
		return nil
	}
	return l.db.Update(func(tx *bbolt.Tx) error { return raiseNumber(tx, n.last) })
}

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

// storeNumber raises the ledger's number to the highest one among rows.
func storeNumber(tx *bbolt.Tx, rows []row) error {
	var highest uint64
	for _, r := range rows {
		highest = max(highest, r.number())
	}
	return raiseNumber(tx, highest)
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
	d, err := parent.Sub(name, false)
	if err != nil {
		return 0, ignoreInaccessible(err)
	}
	highest, err := highestNumber(d, depth)
	return highest, ignoreInaccessible(errors.Join(err, d.Close()))
}

// ignoreInaccessible returns nil if err means that a directory is gone or unreadable, and otherwise err.
func ignoreInaccessible(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}
