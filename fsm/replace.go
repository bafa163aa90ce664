package fsm

import "time"

// CollectorReplace removes a collector and registers its successor in one step. With two separate
// commands, uploaders could briefly see a table with neither collector, and the files that they
// claimed then would skip it. The successor usually has the same id but belongs to another node. It
// starts as active. If it requests no port, it gets the old collector's port unless that port is
// taken.
//
// ErrNotFound means that there is no collector with the given ID, or that it does not belong to
// Node. Other errors are as for [CollectorPut]. The command needs [LevelHandover].
type CollectorReplace struct {
	ID        CollectorID  `json:"id"`
	Node      string       `json:"node"`
	Successor CollectorPut `json:"successor"` // its ID is required
}

func (CollectorReplace) kind() Kind { return KindCollectorReplace }

func (s *state) collectorReplace(index uint64, at time.Time, b CollectorReplace) (Result, error) {
	put := b.Successor
	if put.ID == "" {
		return Result{}, fail(ErrInvalid, "the successor of collector %.100q has no id", b.ID)
	}
	if err := put.check(); err != nil {
		return Result{}, err
	}
	old, known := s.collector("", b.ID)
	if !known || old.Node != b.Node {
		return Result{}, fail(ErrNotFound, "node %.100q has no collector %.100q", b.Node, b.ID)
	}
	if put.ID != old.ID {
		if _, _, err := s.registered(put); err != nil {
			return Result{}, err
		}
	}
	// Choose the port before changing anything. The registration below then cannot fail, so a
	// failed command never leaves the old collector deleted.
	place := Collector{ID: old.ID, Node: put.Node, Address: put.Address, Port: put.Port}
	if err := s.assignPort(&place, old, true, put); err != nil {
		return Result{}, err
	}
	put.Port = place.Port
	s.deleteCollector(index, old)
	res, err := s.collectorPut(index, at, put)
	res.Changed = true
	return res, err
}
