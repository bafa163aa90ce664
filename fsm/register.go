package fsm

import "time"

const (
	maxSkipPorts = 1000
	// DefaultHeartbeat is the heartbeat interval of an external collector that specifies none.
	DefaultHeartbeat = 10 * time.Second
	minHeartbeat     = time.Second
	maxHeartbeat     = 24 * time.Hour
)

// collectorPut registers a collector: see CollectorPut.
func (s *state) collectorPut(index uint64, at time.Time, b CollectorPut) (Result, error) {
	if err := b.check(); err != nil {
		return Result{}, err
	}
	next := Collector{
		ID:       b.ID,
		Cluster:  b.Cluster,
		Node:     b.Node,
		Address:  b.Address,
		Port:     b.Port,
		State:    StateActive,
		External: b.External,
	}
	old, known, err := s.registered(b)
	switch {
	case err != nil:
		return Result{}, err
	case known:
		next.ID = old.ID
		next.State = old.State
	case b.ID == "":
		next.ID = b.NewID
	}
	if s.view().HasToken(b.Token) {
		next.Token = b.Token
		s.byToken = true
	}
	if err := s.assignPort(&next, old, known, b); err != nil {
		return Result{}, err
	}
	if b.External {
		s.beat(next.ID, at, b.every())
	} else {
		delete(s.beats, next.ID)
	}
	if known && next == old {
		return Result{Collector: old}, nil
	}
	s.setCollector(index, next)
	return Result{Changed: true, Collector: next}, nil
}

// check validates the command without reference to the state.
func (b CollectorPut) check() error {
	if err := CheckIdent(string(b.Cluster)); err != nil {
		return fail(ErrInvalid, "cluster %v", err)
	}
	id := b.ID
	if id == "" {
		id = b.NewID
	}
	if err := CheckIdent(string(id)); err != nil {
		return fail(ErrInvalid, "collector id %v", err)
	}
	if b.Node != "" {
		if err := CheckIdent(b.Node); err != nil {
			return fail(ErrInvalid, "node id %v", err)
		}
	}
	if err := CheckAddress(b.Address); err != nil {
		return fail(ErrInvalid, "%v", err)
	}
	switch {
	case b.Port < 0 || b.Port > maxPort || b.PortStart < 0 || b.PortStart > maxPort:
		return fail(ErrInvalid, "port %d, counted from %d", b.Port, b.PortStart)
	case len(b.SkipPorts) > maxSkipPorts:
		return fail(ErrInvalid, "%d ports to skip, want at most %d", len(b.SkipPorts), maxSkipPorts)
	case b.EveryMS != 0 && (b.EveryMS < minHeartbeat.Milliseconds() || b.EveryMS > maxHeartbeat.Milliseconds()):
		return fail(ErrInvalid, "heartbeat every %d ms, want %s to %s", b.EveryMS, minHeartbeat, maxHeartbeat)
	case !b.External && b.Node == "":
		return fail(ErrInvalid, "a collector without a node has to be external")
	}
	return nil
}

func (b CollectorPut) every() time.Duration {
	if b.EveryMS == 0 {
		return DefaultHeartbeat
	}
	return time.Duration(b.EveryMS) * time.Millisecond
}

// registered returns the existing collector that a registration refers to. It returns ErrTaken if
// ID belongs to another node, or if NewID is needed and already in use.
func (s *state) registered(b CollectorPut) (Collector, bool, error) {
	id := b.ID
	if id == "" {
		if id, known := s.index.registered(b.Cluster, b.Node, normalizeHost(b.Address), b.Port); known {
			c, _ := s.collector(b.Cluster, id)
			return c, true, nil
		}
		id = b.NewID
	}
	c, known := s.collector("", id)
	if known && (b.ID == "" || c.Node != b.Node) {
		return Collector{}, false, fail(ErrTaken, "collector id %s belongs to %s", id, ownerOf(c))
	}
	return c, known, nil
}

func ownerOf(c Collector) string {
	if c.Node == "" {
		return "an external service at " + c.HostPort()
	}
	return "node " + c.Node
}

// assignPort checks the requested port or allocates one, using only the table.
func (s *state) assignPort(next *Collector, old Collector, known bool, b CollectorPut) error {
	host := normalizeHost(next.Address)
	if b.Port != 0 {
		if id, taken := s.index.at(host, b.Port); taken && id != next.ID {
			return fail(ErrTaken, "%s is the address of collector %s", next.HostPort(), id)
		}
		return nil
	}
	skip := make(map[int]bool, len(b.SkipPorts))
	for _, p := range b.SkipPorts {
		skip[p] = true
	}
	if known && !skip[old.Port] {
		if id, taken := s.index.at(host, old.Port); !taken || id == next.ID {
			next.Port = old.Port
			return nil
		}
	}
	start := b.PortStart
	if start == 0 {
		start = DefaultPortStart
	}
	next.Port = s.index.freePort(host, next.Node, start, skip)
	if next.Port == 0 {
		return fail(ErrNoPort, "none from %d on is free at %s", start, next.Address)
	}
	return nil
}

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
