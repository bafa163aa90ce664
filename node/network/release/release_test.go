package release

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func TestOnlyNodesBeforeThePreviousReleaseAreTooOld(t *testing.T) {
	for name, c := range map[string]struct {
		node Node
		want bool
	}{
		"a lower level":                  {Node{Level: fsm.LevelOldest - 1}, true},
		"an earlier version":             {Node{Level: fsm.LevelOldest, Version: "0.11.0"}, true},
		"an earlier version of 1 digit":  {Node{Level: fsm.LevelOldest, Version: "0.9.0"}, true},
		"the previous release":           {Node{Level: fsm.LevelOldest, Version: Oldest}, false},
		"a version that is not known":    {Node{Level: fsm.LevelOldest}, false},
		"a program with its own version": {Node{Level: fsm.LevelCurrent, Version: "0.3.0"}, false},
	} {
		if got := c.node.IsTooOld(); got != c.want {
			t.Errorf("%s: too old is %v", name, got)
		}
	}
}
