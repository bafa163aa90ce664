package voters

import (
	"slices"
	"testing"
	"time"
)

func TestReplacedNodeKeepsItsCollectorsForItsSuccessor(t *testing.T) {
	s := scene("1V 2V 3V 4F:dead=1m,name=n3")
	deletedAfter := func(d time.Duration) bool {
		s.now = s.now.Add(d)
		s.classify()
		return slices.Contains(steps(s.decide()), "delete node 4")
	}
	if !deletedAfter(0) {
		t.Error("a replaced node without collectors stays")
	}
	s.Collecting = map[string]bool{"4": true}
	if deletedAfter(startGrace-time.Second) || s.successors()["4"] != "3" {
		t.Errorf("deleted while the successor is starting, or wrong successors: %v", s.successors())
	}
	s.Collecting["3"] = true
	if deletedAfter(time.Minute) || deletedAfter(successorGrace-time.Second) {
		t.Error("deleted while the successor is registering")
	}
	if !deletedAfter(time.Second) {
		t.Error("collectors that the successor does not run stay")
	}
	if got := scene("1V 2V 3N 4V:dead=1m,name=n3").successors(); len(got) > 0 {
		t.Errorf("a raft server has a successor: %v", got)
	}
}
