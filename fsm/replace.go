package fsm

import "time"

// CollectorReplace removes a collector and registers its successor in one step, so that no
// table lacks both. The successor usually has the same id and another node. It starts as
// active. If it requests no port, it gets the old collector's port unless that port is taken.
//
// ErrNotFound means that Node does not own a collector ID. Other errors are as for
// [CollectorPut]. The command needs [LevelHandover].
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
	// The port is settled before the first change, so that the registration below cannot fail.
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
