package generation

import (
	"log/slog"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// State is the generation of a member. It implements wire.Generation. Safe for concurrent use.
type State struct {
	id       *datadir.Keeper
	table    func() fsm.Table
	onChange func()
	log      *slog.Logger

	mu sync.Mutex // held while the generation changes
	// hasLog is set as soon as the member has a raft log, or a connection that may bring one.
	hasLog bool
}

// NewState returns the state that an identity stores. table returns the member's table. onChange is called after each
// change, without a lock, and must not block.
func NewState(id *datadir.Keeper, table func() fsm.Table, onChange func(), log *slog.Logger) *State {
	return &State{id: id, table: table, onChange: onChange, log: log}
}

// Current returns the member's generation.
func (s *State) Current() uint64 { return s.id.Get().NetworkGeneration }

// Admit reports whether the member accepts the raft log of a generation. If so, the member belongs to that generation
// until it rejoins.
func (s *State) Admit(generation uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id := s.id.Get(); generation != id.NetworkGeneration || id.IsSuperseded() {
		return false
	}
	s.hasLog = true
	return true
}

// RecordLog records that the member has a raft log. Call it before Join or Meet if raft opens with a log.
func (s *State) RecordLog() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasLog = true
}

// Join records the network of a member that had none or has adopted another. A member without a log takes the
// given generation, which must be the newest that it knows of that network.
func (s *State) Join(networkID string, generation uint64) error {
	defer s.onChange()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasLog {
		return s.id.Joined(networkID)
	}
	return s.id.JoinedGeneration(networkID, generation)
}

// Meet records that another member belongs to a generation of a network. It does nothing unless that is a newer
// generation of the member's own network. The member is then superseded, unless it has nothing that could be outdated.
func (s *State) Meet(networkID string, met datadir.Encounter) {
	changed, err := s.meet(networkID, met)
	if err != nil {
		s.log.Error("cannot record a newer generation of the network", "member", met.Member, "err", err)
	}
	if changed {
		s.onChange()
	}
}

func (s *State) meet(networkID string, met datadir.Encounter) (changed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.id.Get()
	table := s.table()
	isNewer := met.Generation > max(id.NetworkGeneration, id.Newer.Generation)
	if networkID == "" || networkID != id.NetworkID || !isNewer {
		return false, nil
	}
	hasOlderTable := table.Index > 0 && table.Index < met.Generation
	if !s.hasLog && !hasOlderTable && !id.IsOutdated() {
		return true, s.id.JoinedGeneration(networkID, met.Generation)
	}
	met.At = time.Now().UTC().Truncate(time.Second)
	s.log.Warn("a newer generation of the network supersedes this member's table", "member", met.Member, "address", met.HTTP)
	return true, s.id.SetNewer(met)
}

// beginRejoin durably moves a superseded member, whose log is gone, to a generation.
func (s *State) beginRejoin(generation uint64) error {
	defer s.onChange()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasLog = false
	return s.id.SetNetworkGeneration(generation)
}

// FinishRejoin makes a rejoining member current, if it has the table of its new generation.
func (s *State) FinishRejoin() error {
	s.mu.Lock()
	id := s.id.Get()
	if !id.IsOutdated() || id.IsSuperseded() || s.table().Index < id.NetworkGeneration {
		s.mu.Unlock()
		return nil
	}
	err := s.id.SetNewer(datadir.Encounter{})
	s.mu.Unlock()
	if err == nil {
		s.log.Info("rejoined the network")
		s.onChange()
	}
	return err
}
