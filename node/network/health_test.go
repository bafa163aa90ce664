package network

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/membership"
)

func TestMembersShowTheReasonFromGossip(t *testing.T) {
	const reason = "the node responds over TCP but not over UDP"
	if got := gossipMember(membership.Member{Reason: reason}).Reason; got != reason {
		t.Errorf("got %q, want %q", got, reason)
	}
}
