package voters

import "testing"

func TestReplacedNodeKeepsItsCollectorsForItsSuccessor(t *testing.T) {
	s := scene("1V 2V 3V 4F:dead=80h,name=n3,inbox")
	if got := steps(s.decide()); len(got) > 0 || s.successors()["4"] != "3" {
		t.Errorf("actions %v, successors %v", got, s.successors())
	}
	if s.hasPendingTimer() {
		t.Error("the leader stays busy for as long as the collectors wait")
	}
	if got := scene("1V 2V 3N 4V:dead=1m,name=n3").successors(); len(got) > 0 {
		t.Errorf("a raft server has a successor: %v", got)
	}
}
