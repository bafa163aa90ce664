package generation

import (
	"log/slog"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

const (
	ours   = "11111111-0000-4000-8000-000000000000"
	theirs = "22222222-0000-4000-8000-000000000000"
)

// openState returns the state of a member of generation 100.
func openState(t *testing.T, table *fsm.Table) *State {
	t.Helper()
	id, err := datadir.OpenIdentity(t.TempDir(), "hub")
	if err != nil {
		t.Fatal(err)
	}
	s := NewState(id, func() fsm.Table { return *table }, func() {}, slog.New(slog.DiscardHandler))
	if err := s.Join(ours, 100); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestMeetingAnotherGeneration(t *testing.T) {
	for name, c := range map[string]struct {
		hasLog       bool
		index        uint64
		network      string
		met, current uint64
		isSuperseded bool
	}{
		"newer, with a log":        {true, 0, ours, 200, 100, true},
		"newer, with only a table": {false, 150, ours, 200, 100, true},
		"newer, with nothing":      {false, 0, ours, 200, 200, false},
		"the same":                 {true, 150, ours, 100, 100, false},
		"older":                    {true, 150, ours, 50, 100, false},
		"of another network":       {true, 150, theirs, 200, 100, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := openState(t, &fsm.Table{Index: c.index})
			if c.hasLog {
				s.RecordLog()
			}
			s.Meet(c.network, datadir.Encounter{Generation: c.met, Member: "n2"})
			if id := s.id.Get(); id.IsSuperseded() != c.isSuperseded || s.Current() != c.current {
				t.Errorf("the identity is %+v", id)
			}
			if s.Admit(c.current+1) || s.Admit(c.current-1) {
				t.Error("the log of another generation is admitted")
			}
			if s.Admit(c.current) == c.isSuperseded {
				t.Errorf("the log of its own generation is admitted: %t", c.isSuperseded)
			}
		})
	}
}

func TestRejoiningEndsWithTheNewerTable(t *testing.T) {
	table := fsm.Table{Index: 150}
	s := openState(t, &table)
	s.Meet(ours, datadir.Encounter{Generation: 200, Member: "n2"})
	if err := s.beginRejoin(200); err != nil {
		t.Fatal(err)
	}
	for _, table.Index = range []uint64{199, 200} {
		if err := s.FinishRejoin(); err != nil || s.id.Get().IsOutdated() != (table.Index < 200) {
			t.Errorf("at index %d: %+v, %v", table.Index, s.id.Get(), err)
		}
	}
}
