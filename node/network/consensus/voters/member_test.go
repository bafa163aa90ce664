package voters

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func TestDisplayName(t *testing.T) {
	members := []Member{{ID: "1", Name: "lyon"}, {ID: "2", Name: "Oslo"}}
	catalogue := []fsm.Node{{ID: "1", Name: "renamed"}, {ID: "3", Name: "oslo"}, {ID: "4", Name: "rome"}}
	for id, want := range map[string]string{"1": "lyon", "2": "Oslo (2)", "3": "oslo (3)", "4": "rome", "5": "5"} {
		if got := DisplayName(id, members, catalogue); got != want {
			t.Errorf("DisplayName(%q) = %q, want %q", id, got, want)
		}
	}
}
