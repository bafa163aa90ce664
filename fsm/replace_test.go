package fsm

import (
	"bytes"
	"testing"
)

func TestCollectorReplace(t *testing.T) {
	r := newReplica(t)
	r.must(nodePut("a", "old", 7), nodePut("b", "other", 8), CollectorState{ID: "a", State: StateDraining})

	res := r.must(CollectorReplace{ID: "a", Node: "old", Successor: nodePut("a", "new", 0)})
	want := Collector{ID: "a", Cluster: "c", Node: "new", Address: "10.0.0.1", Port: 7, State: StateActive}
	if got := r.mustCollector("a"); got != want || res.Collector != want || !res.Changed {
		t.Errorf("table has %+v, result is %+v, want %+v", got, res, want)
	}
	r.mustFail(ErrNotFound, NodeDelete{ID: "old"})

	r.mustFail(ErrNotFound, CollectorReplace{ID: "a", Node: "old", Successor: nodePut("a", "third", 0)})
	r.mustFail(ErrNotFound, CollectorReplace{ID: "x", Node: "new", Successor: nodePut("x", "third", 0)})
	r.mustFail(ErrTaken, CollectorReplace{ID: "a", Node: "new", Successor: nodePut("a", "third", 8)})
	r.mustFail(ErrTaken, CollectorReplace{ID: "a", Node: "new", Successor: nodePut("b", "third", 7)})
	r.mustFail(ErrInvalid, CollectorReplace{ID: "a", Node: "new", Successor: nodePut("", "third", 7)})
	r.mustFail(ErrInvalid, CollectorReplace{ID: "a", Node: "new", Successor: nodePut("a", "", 7)})

	r.must(CollectorReplace{ID: "a", Node: "new", Successor: nodePut("renamed", "third", 7)})
	if _, found := r.View().Table.Collector("a"); found || r.mustCollector("renamed").Port != 7 {
		t.Errorf("after a replacement under another id: %+v", r.View().Table)
	}
}

// A server that joins later replays the log, so even a rejected command raises the level.
func TestCollectorReplaceRaisesTheLevelPermanently(t *testing.T) {
	r := newReplica(t)
	before := r.snapshot()
	if _, err := r.do(CollectorReplace{ID: "a", Node: "old", Successor: nodePut("a", "new", 0)}); err == nil {
		t.Fatal("an unknown collector was replaced")
	}
	var copied bytes.Buffer
	if err := CopySnapshot(&copied, bytes.NewReader(before), Target{Index: 9, MinLevel: r.View().MinLevel}); err != nil {
		t.Fatal(err)
	}
	for name, got := range map[string]*replica{"live": r, "restored": restored(t, r.snapshot(), 1), "copied": restored(t, copied.Bytes(), 9)} {
		if level := got.View().Level(); level != LevelHandover {
			t.Errorf("%s state has level %d", name, level)
		}
	}
}
