package consensus

import (
	"bytes"
	"io"
	"testing"
)

// Callers that wait for a table change wait for a higher index, so they would miss the change if
// loading a snapshot lowered the index.
func TestTableIndexNeverDecreases(t *testing.T) {
	n := newNodes(t, nil)
	leader := n.mustForm("n1")
	n.mustHaveNetworkID(leader)
	mustPropose(t, leader, "saved")
	var saved bytes.Buffer
	if err := leader.Save(t.Context(), &saved); err != nil {
		t.Fatal(err)
	}
	mustPropose(t, leader, "later")
	before := leader.FSM().View().Table.Index
	if err := leader.Load(t.Context(), &saved, false); err != nil {
		t.Fatal(err)
	}
	loaded, last := leader.FSM().View().Table.Index, leader.engine.raft.LastIndex()
	if loaded <= before || loaded > last {
		t.Errorf("loaded at index %d; it was at %d before, and the log goes up to %d", loaded, before, last)
	}
	mustPropose(t, leader, "after")
	if after := leader.FSM().View().Table.Index; after <= loaded {
		t.Errorf("a change after index %d has index %d", loaded, after)
	}
}

// hookedReader calls a function when it reaches the end of its input.
type hookedReader struct {
	io.Reader
	last func()
}

func (s hookedReader) Read(b []byte) (int, error) {
	n, err := s.Reader.Read(b)
	if err != nil {
		s.last()
	}
	return n, err
}

func TestLoadedIndexExceedsCommandsDuringUpload(t *testing.T) {
	n := newNodes(t, nil)
	leader := n.mustForm("n1")
	n.mustHaveNetworkID(leader)
	var saved bytes.Buffer
	if err := leader.Save(t.Context(), &saved); err != nil {
		t.Fatal(err)
	}
	var last uint64
	arrives := hookedReader{&saved, func() {
		mustPropose(t, leader, "meanwhile")
		last = leader.engine.raft.LastIndex()
	}}
	if err := leader.Load(t.Context(), arrives, false); err != nil {
		t.Fatal(err)
	}
	if loaded := leader.FSM().View().Table.Index; loaded <= last+loadGap {
		t.Errorf("loaded at index %d, but the log had reached %d when the upload ended", loaded, last)
	}
}
