package receiving

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestOnlyCredentialsNameASenderWithoutTheNetworkKey(t *testing.T) {
	var names senderNames
	for _, c := range []struct {
		from           spool.Sender
		name, id, want string
	}{
		{spool.Sender{Proof: spool.ProofToken, Token: "5f", Name: "shop-3"}, "hub", "id1", "shop-3"},
		{spool.Sender{Proof: spool.ProofToken, Token: "5f", Node: "id1"}, "hub", "id1", "_token-5f"},
		{spool.Sender{Proof: spool.ProofToken, Token: "5f", Name: "../x"}, "", "", "_token-5f"},
		{spool.Sender{Proof: spool.ProofToken}, "hub", "id1", "_unknown"},
		{spool.Sender{Proof: spool.ProofNone}, "hub", "id1", "_unknown"},
		{spool.Sender{Proof: spool.ProofMember}, "hub2", "id3", "hub2"},
		{spool.Sender{Proof: spool.ProofMember}, "", "id2", "_node-id2"},
		{spool.Sender{}, "any", "", "any"},
		{spool.Sender{}, "", "id3", "_node-id3"},
		{spool.Sender{}, "", "", "_unknown"},
	} {
		if got := names.of(c.from, c.name, c.id); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
