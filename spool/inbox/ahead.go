package inbox

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"sync"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// A commit takes two syncs. For a file that comes alone to an idle inbox, S5 takes one: its row is
// written ahead to a file of its own, and committed between S7 and S8. That file names the
// ledger's last transaction, so the next one voids it, whatever that does.

const (
	// aheadName is the file in stage/. Releases that don't know it take it for a test file, and
	// remove it before anything else. It must not outlast them: they remove a stage file without a row,
	// and the row would then say that the file was published. If it was, they publish it again.
	aheadName = "probe.new"
	// aheadBytes is its size. Every row fits, so writing one changes a block and nothing else.
	aheadBytes   = 4 << 10
	aheadVersion = 1
	// idleAfter is how long after its last group an inbox is idle. A busier one
	// has no use for a sync more with each file.
	idleAfter = 5 * time.Millisecond
)

// pause is the time between the end of the last group and the coming of the next file. Safe for concurrent use.
type pause struct {
	mu       sync.Mutex
	from, to time.Time
}

func (p *pause) begin() { p.set(&p.from) }
func (p *pause) end()   { p.set(&p.to) }

func (p *pause) set(t *time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*t = time.Now()
}

// length is negative when the file came during the last group.
func (p *pause) length() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.to.Sub(p.from)
}

// writeAhead is S5 for a file that came alone to an idle inbox. When it returns false the
// group has to be committed first, which voids what a failed write may have left.
//
// Without a reserve the commit may find no room. Then it is better to refuse the file than to leave it in doubt.
func (p *publisher) writeAhead(group []*staging) bool {
	if len(group) != 1 || p.in.cfg.ReserveBytes < 0 || p.pause.length() < p.in.cfg.seams.idleAfter {
		return false
	}
	head, err := p.in.ledger.Load().aheadHead()
	if err != nil {
		return false // the commit says why
	}
	d, text := p.in.dirs, encodeAhead(head, group[0].row)
	if err = d.stage.Overwrite(aheadName, text); errors.Is(err, fs.ErrNotExist) {
		err = d.createAhead(text)
	}
	if err != nil {
		if !disk.IsFull(err) { // nobody is refused, so nothing else tells; a second failure stops the inbox
			p.in.log.Warn("row can't be written ahead, the file goes on without that", "err", err, "remedy", "check the disk of the inbox")
		}
		p.syncFailed(err)
		_ = d.stage.Remove(aheadName) // it may be half made
	}
	return err == nil
}

func (d *dirs) createAhead(text []byte) error {
	if err := disk.CreateFile(d.stage, aheadName, text, 0o644); err != nil {
		return err
	}
	return d.stage.Sync()
}

// rowsAhead returns the row that was written ahead, if no transaction has come since.
func (l *ledger) rowsAhead(relay disk.Dir) ([]row, error) {
	text, err := readAhead(relay)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, spool.ErrNotRegular):
		return nil, nil
	case errors.Is(err, spool.ErrUnsafe):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w; if that lasts, remove the file: one that was on its way may then be published again", err)
	}
	head, err := l.aheadHead()
	if r, ok := decodeAhead(head, text); ok {
		return []row{r}, err
	}
	return nil, err
}

func readAhead(relay disk.Dir) ([]byte, error) {
	f, err := disk.NewTree(relay).Open(stageDir + "/" + aheadName)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	return io.ReadAll(io.LimitReader(f, aheadBytes))
}

// dropAhead removes the file, whatever is in it, and syncs stage/.
func (d *dirs) dropAhead() error {
	if err := disk.RemoveIfThere(d.stage, aheadName); err != nil {
		return err
	}
	return d.stage.Sync()
}

// aheadHead is what the file begins with while it counts. The package comment has the layout.
func (l *ledger) aheadHead() (head []byte, err error) {
	err = l.db.View(func(tx *bbolt.Tx) error {
		head = append([]byte{aheadVersion}, tx.Bucket(bucketMeta).Get(metaID)...)
		head = binary.BigEndian.AppendUint64(head, uint64(tx.ID()))
		return nil
	})
	return head, err
}

func encodeAhead(head []byte, r row) []byte {
	value := r.encode()
	b := append(append(make([]byte, 0, aheadBytes), head...), r.key.ledgerKey()...)
	b = append(binary.BigEndian.AppendUint16(b, uint16(len(value))), value...)
	b = b[:aheadBytes-crcBytes]
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, rowTable))
}

// decodeAhead reads the row back. A void file has none, nor has one whose writing was
// cut: that may have a new head before an old row.
func decodeAhead(head, text []byte) (r row, ok bool) {
	const keyBytes = 1 + len(itemKey{}.b)
	if len(text) != aheadBytes {
		return r, false
	}
	rest := text[len(head):]
	key, err := parseLedgerKey(rest[:keyBytes])
	if size, value := int(binary.BigEndian.Uint16(rest[keyBytes:])), rest[keyBytes+2:]; err == nil {
		r, err = decodeRow(key, value[:min(size, len(value)-crcBytes)])
	}
	return r, err == nil && bytes.Equal(text, encodeAhead(head, r))
}
