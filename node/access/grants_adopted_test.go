package access

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

func TestAdoptedGrantLimitsTheFirstToken(t *testing.T) {
	table := fsm.Table{Grants: []fsm.Grant{{Token: "a", Revision: 1, Scopes: []string{"send:sales"}}}}
	got := withoutWithdrawn(keyring.Token{ID: "a", Scopes: []string{"send:sales", "send:alarms"}}, table)
	if got.May("send:alarms") || !got.May("send:sales") {
		t.Errorf("the token has the scopes %q", got.Scopes)
	}
}
