package network

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func TestEachInboxAdoptsAnotherID(t *testing.T) {
	t.Parallel()
	s, err := openAssignments(t.TempDir(), nil)
	if err == nil {
		err = s.Put(map[string]assignment{"/moved": {ID: "x"}, "/same": {ID: "a"}, "/new": {ID: "y"}})
	}
	for _, inbox := range []string{"/moved", "/same", "/new", "/moved"} {
		if err == nil {
			err = s.adopt(inbox, []fsm.CollectorID{"a", "b"})
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	for inbox, want := range map[string]fsm.CollectorID{"/moved": "b", "/same": "a", "/new": "y"} {
		if got := s.Get(inbox).ID; got != want {
			t.Errorf("%s has the id %s, want %s", inbox, got, want)
		}
	}
}
