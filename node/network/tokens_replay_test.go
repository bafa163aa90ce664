package network

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
)

func TestTokenIsNotUnknownWhileTheLogIsReplayed(t *testing.T) {
	t.Parallel()
	view := fsm.View{Table: fsm.Table{Index: 5}, Tokens: []fsm.Token{{ID: "known"}}}
	if lacksToken(view, 9, "later") || lacksToken(view, 5, "known") || !lacksToken(view, 5, "unknown") {
		t.Error("a token must be unknown only if a current view has no record of it")
	}
}
