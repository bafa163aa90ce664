package copydir

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// store is the locked state directory in an outbox.
type store struct {
	*sidecar.Outbox
	withheld   disk.Dir
	lock       *os.File
	canSyncAll *bool // nil until it is tested
}

func openStore(open func(string) (disk.Dir, error), outboxDir string) (*store, error) {
	dirs, err := sidecar.OpenOutbox(open, outboxDir, stateName, stageName)
	if err != nil {
		return nil, err
	}
	lock, err := sidecar.Lock(dirs.Parent)
	if err != nil {
		return nil, errors.Join(err, dirs.Close())
	}
	withheld, err := sidecar.DurableSub(dirs.Parent, withheldName)
	if err != nil {
		return nil, errors.Join(err, dirs.Close(), disk.Unlock(lock))
	}
	return &store{Outbox: dirs, withheld: withheld, lock: lock}, nil
}

func (s *store) close() error { return errors.Join(s.withheld.Close(), s.Close(), disk.Unlock(s.lock)) }

// recover loads the ledger, and clears up after an interrupted batch.
func (c *Copier) recover() (err error) {
	if c.store == nil {
		if c.store, err = openStore(c.cfg.OpenOutbox, c.cfg.Outbox.Dir()); err != nil {
			return err
		}
	}
	if err := checkLog(c.store.Parent); err != nil {
		return err
	}
	if err := c.cfg.Enqueue(c.store.Stage, nil); err != nil { // completes an unfinished claim
		return err
	}
	if err := c.store.SyncDirs(); err != nil {
		return err
	}
	l, err := openLedger(c.store.Parent)
	if err != nil {
		return err
	}
	c.ledger, c.routes, c.usage, c.backlog.isStale = l, nil, map[string]*usage{}, true
	if err := writeNeedsLogFlag(c.store.Parent); err != nil { // after the log, so that an interrupted first start is no loss
		return err
	}
	if _, err := c.clearStage(); err != nil {
		return err
	}
	if err := errors.Join(removeLargeCopies(c.store.Parent), c.recoverWithheld(), c.loadDiscards()); err != nil {
		return err
	}
	c.recoverSetUp()
	return c.bindToOutbox()
}

// clearStage removes the staged files and returns their number. The files that step P3 has recorded become owed first.
func (c *Copier) clearStage() (int, error) {
	left := map[string]bool{}
	if err := disk.Each(c.store.Stage, func(e disk.Entry) error { left[e.Name] = true; return nil }); err != nil || len(left) == 0 {
		return 0, err
	}
	for targets, names := range c.ledger.staged {
		for _, name := range names {
			if r := c.ledger.records.get(keyOfStaged(name)); r != nil && left[name] {
				next := *r
				next.owe(targets.list())
				c.ledger.setRecord(next)
			}
		}
	}
	if err := c.ledger.commit(); err != nil {
		return 0, err
	}
	for name := range left {
		if err := c.store.Stage.Remove(name); err != nil {
			return 0, err
		}
	}
	return len(left), c.store.Stage.Sync() // a name that returned after a power cut would be owed again
}

func stagedName(batch string, e entry, r record) string {
	return fmt.Sprintf("%s.%d.%x", batch, e.Seq, r.Key[:])
}

func keyOfStaged(name string) (key sum) {
	_ = key.UnmarshalText([]byte(name[strings.LastIndexByte(name, '.')+1:])) // no record has the zero key
	return key
}
