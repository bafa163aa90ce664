package copydir

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Amount is a number of files and their size.
type Amount struct {
	Files int
	Bytes int64
}

func (a *Amount) add(size int64, sign int) {
	a.Files += sign
	a.Bytes += int64(sign) * size
}

// Account counts each recorded file of the directory once. It omits the files that [Status.Stats] counts, because they
// have changed or cannot be read. A deleted file counts for as long as the outbox holds its copy.
type Account struct {
	Delivered  Amount // every target that was due to get the present version has confirmed it
	ToGo       Amount
	Failed     Amount // a copy is a dead letter
	Skipped    Amount // at set-up
	Unaccepted Amount // by a target that does not accept a tree
	OwnResults Amount // of a pool that would otherwise get them
	Discarded  Amount // a copy has left the outbox without a receipt
	Lost       Amount // an inbox has kept the version of another outbox
	// Directories counts the directories of a tree among Delivered, ToGo and Failed.
	Directories int
}

// recordedAccount counts the records as if the outbox had no copies. It needs no walk.
func recordedAccount(records *ledger.Records) Account {
	var a Account
	states := []ledger.State{ledger.Unqueued, ledger.Discarded, ledger.Unaccepted, ledger.OwnResult, ledger.Skipped, ledger.Copied}
	for _, state := range states {
		column := a.columnOf(state)
		total := records.Total(state)
		*column = Amount{Files: total.Files, Bytes: total.Bytes}
		if a.countsDirectories(column) {
			a.Directories += total.Directories
		}
	}
	return a
}

// columnOf returns where a record counts while the outbox has no copy of it, or nil.
func (a *Account) columnOf(state ledger.State) *Amount {
	switch state {
	case ledger.Unqueued:
		return &a.ToGo
	case ledger.Discarded:
		return &a.Discarded
	case ledger.Unaccepted:
		return &a.Unaccepted
	case ledger.OwnResult:
		return &a.OwnResults
	case ledger.Skipped:
		return &a.Skipped
	case ledger.Copied:
		return &a.Delivered
	}
	return nil
}

func (a *Account) countsDirectories(column *Amount) bool {
	return column == &a.Delivered || column == &a.ToGo || column == &a.Failed
}

// remove takes a record out of the column of its state.
func (a *Account) remove(r ledger.Record) {
	if column := a.columnOf(r.State()); column != nil {
		a.addTo(column, r, -1)
	}
}

func (a *Account) addTo(column *Amount, r ledger.Record, sign int) {
	column.add(r.Size, sign)
	if a.countsDirectories(column) && r.IsDirectory() {
		a.Directories += sign
	}
}

// Copies follows the copies in an outbox. It implements [outbox.Observer]. The buffers bound its size.
type Copies struct {
	changed     chan struct{} // capacity 1: a copy was discarded or is dead, or a withheld copy may be due
	withheld    atomic.Int64  // names with isWithheld
	deadChanges atomic.Int64  // rises whenever a listing of the dead letters becomes stale

	mu     sync.Mutex // acquired after the mutex of the records
	byName map[ledger.Sum]heldCopies
}

type heldCopies struct {
	queued, dead int
	isWithheld   bool
	discarded    []int64 // the sizes of the discarded copies that the ledger does not show yet
}

// NewCopies returns the observer for an outbox that is about to be opened.
func NewCopies() *Copies {
	return &Copies{changed: make(chan struct{}, 1), byName: map[ledger.Sum]heldCopies{}}
}

// EnteredQueue implements outbox.Observer.
func (c *Copies) EnteredQueue(name string) {
	c.update(ledger.SumOf(name), func(h *heldCopies) { h.queued++ })
}

// LeftQueue implements outbox.Observer.
func (c *Copies) LeftQueue(name string) {
	c.update(ledger.SumOf(name), func(h *heldCopies) { h.queued = max(0, h.queued-1) })
	if c.withheld.Load() > 0 {
		await.Signal(c.changed)
	}
}

// EnteredDeadLetters implements outbox.Observer.
func (c *Copies) EnteredDeadLetters(name string) {
	c.update(ledger.SumOf(name), func(h *heldCopies) { h.dead++ })
	c.DeadListingStale()
}

// LeftDeadLetters implements outbox.Observer.
func (c *Copies) LeftDeadLetters(name string) {
	c.update(ledger.SumOf(name), func(h *heldCopies) { h.dead = max(0, h.dead-1) })
	c.DeadListingStale()
}

// DeadListingStale implements outbox.Observer. The copier then lists the dead letters again.
func (c *Copies) DeadListingStale() {
	c.deadChanges.Add(1)
	await.Signal(c.changed)
}

// Discarded implements outbox.Observer.
func (c *Copies) Discarded(name string, size int64) {
	c.update(ledger.SumOf(name), func(h *heldCopies) { h.discarded = append(h.discarded, size) })
	await.Signal(c.changed)
}

func (c *Copies) update(key ledger.Sum, change func(*heldCopies)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.byName[key]
	change(&h)
	if h.queued+h.dead+len(h.discarded) == 0 && !h.isWithheld {
		delete(c.byName, key)
		return
	}
	c.byName[key] = h
}

func (c *Copies) isQueued(key ledger.Sum) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byName[key].queued > 0
}

// holds reports whether the outbox has any copy of a name.
func (c *Copies) holds(key ledger.Sum) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, isHeld := c.byName[key]
	return isHeld
}

func (c *Copies) setWithheld(key ledger.Sum, is bool) {
	c.update(key, func(h *heldCopies) {
		if is && !h.isWithheld {
			c.withheld.Add(1)
		} else if !is && h.isWithheld {
			c.withheld.Add(-1)
		}
		h.isWithheld = is
	})
}

func (c *Copies) clearWithheld() {
	for key := range c.snapshot() {
		c.setWithheld(key, false)
	}
}

func (c *Copies) snapshot() map[ledger.Sum]heldCopies {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.byName)
}

func (c *Copies) listDiscarded() map[ledger.Sum][]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	sizes := map[ledger.Sum][]int64{}
	for key, h := range c.byName {
		if len(h.discarded) > 0 {
			sizes[key] = h.discarded
		}
	}
	return sizes
}

// account combines the records with the copies and their losses. It runs inside [ledger.Records.View] and holds the
// mutex of the copies, so a file that moves between them is counted once.
func (c *Copies) account(records *ledger.Records, conflicts *outbox.Conflicts) (
	_ Account, losses []outbox.LossCount, pending outbox.Loss,
) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a := recordedAccount(records)
	for key, h := range c.byName {
		r := records.Get(key)
		a.remove(r)
		switch {
		case r.State().IsWithFinder():
		case h.dead > 0:
			a.addTo(&a.Failed, r, 1)
		case h.queued > 0, h.isWithheld:
			a.addTo(&a.ToGo, r, 1)
		default:
			a.Discarded.add(r.Size, 1)
		}
	}
	losses = conflicts.Count(func(l outbox.Loss) bool {
		key := ledger.Sum(l.NameSHA256[:])
		r := records.Get(key)
		if _, isHeld := c.byName[key]; isHeld || isPending(r) {
			if pending.Name == "" || l.Name < pending.Name {
				pending = l
			}
			return false
		}
		if !hasLost(r, l) || r.State() != ledger.Copied {
			return false
		}
		a.remove(r)
		a.Lost.add(r.Size, 1)
		return true
	})
	return a, losses, pending
}

// A copy that is missing from the outbox counts as delivered. A drop therefore has these steps:
//
//	D1 create a flag file in discards/, sync
//	D2 remove the copy
//	D3 record the discard in the log, sync; this may precede D2
//	D4 remove the flag file, sync
//
// The drop cannot wait for D3, because the copier may hang in the copied directory. A crash between D1 and D2 shows a file
// as discarded that is still sent. On a full disk, the outbox continues without D1.

const discardsName = "discards"

func discardFlag(key ledger.Sum, size int64) string { return fmt.Sprintf("%d.%x", size, key[:]) }

// PrepareDiscard implements outbox.Observer. It performs D1.
func (c *Copies) PrepareDiscard(dir disk.Dir, items []outbox.Item) error {
	state, err := connector.DurableSub(dir, stateName)
	if err != nil {
		return err
	}
	defer func() { _ = state.Close() }() // DurableSub syncs it
	discards, err := connector.DurableSub(state, discardsName)
	if err != nil {
		return err
	}
	defer func() { _ = discards.Close() }() // it is synced below
	for _, it := range items {
		if err := createEmpty(discards, discardFlag(ledger.SumOf(it.Name), it.Size)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		c.Discarded(it.Name, it.Size) // even if D2 fails, so that the flag file does not outlive its version
	}
	return discards.Sync()
}

// loadDiscards continues the drops that a crash has interrupted.
func (c *Copies) loadDiscards(state disk.Dir) error {
	return inSub(state, discardsName, func(discards disk.Dir) error {
		return disk.Each(discards, func(e disk.Entry) error {
			digits, _, _ := strings.Cut(e.Name, ".")
			if size, err := strconv.ParseInt(digits, 10, 64); err == nil {
				c.update(keyOfStaged(e.Name), func(h *heldCopies) { h.discarded = append(h.discarded, size) })
			}
			return nil
		})
	})
}

// finishDiscards performs D3 and D4.
func (c *Copies) finishDiscards(state disk.Dir, l *ledger.Ledger) error {
	discarded := c.listDiscarded()
	if err := c.recordDiscarded(l, discarded); err != nil || len(discarded) == 0 {
		return err
	}
	return inSub(state, discardsName, func(discards disk.Dir) error {
		for key, sizes := range discarded {
			for _, size := range sizes {
				if err := disk.RemoveIfExists(discards, discardFlag(key, size)); err != nil {
					return err
				}
			}
		}
		return discards.Sync()
	})
}

// finishLastDiscards is finishDiscards after the last step. It loads the log again, because that step may have been interrupted.
func (c *Copies) finishLastDiscards(state disk.Dir) error {
	if len(c.listDiscarded()) == 0 || checkLog(state) != nil {
		return nil
	}
	l, err := ledger.Open(state)
	if err != nil {
		return err
	}
	return errors.Join(c.finishDiscards(state, l), l.Close())
}

// recordDiscarded performs D3. A copy of another size was an earlier version.
func (c *Copies) recordDiscarded(l *ledger.Ledger, discarded map[ledger.Sum][]int64) error {
	for key, sizes := range discarded {
		if r := l.Record(key); mayHaveSize(r, sizes) {
			l.Discard(key)
		}
		if err := l.CommitIfLarge(); err != nil {
			return err
		}
	}
	if err := l.Commit(); err != nil {
		return err
	}
	for key, sizes := range discarded {
		c.update(key, func(h *heldCopies) { h.discarded = h.discarded[len(sizes):] })
	}
	return nil
}

// mayHaveSize reports whether a version has one of the sizes. 0 matches, because the size of a vanished copy is unknown.
func mayHaveSize(r ledger.Record, sizes []int64) bool {
	return slices.Contains(sizes, r.Size) || slices.Contains(sizes, 0)
}

func createEmpty(dir disk.Dir, name string) error {
	f, err := dir.Create(name, 0o640)
	if err != nil {
		return err
	}
	return f.Close()
}
