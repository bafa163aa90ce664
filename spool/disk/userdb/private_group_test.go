package userdb

import (
	"os/user"
	"testing"
)

func TestPrivateGroupHasOnlyItsUser(t *testing.T) {
	alice := &user.User{Username: "alice", Gid: "1000"}
	for groups, want := range map[string]bool{
		"root:x:0:\nalice:x:1000:\n": true,
		"alice:x:1000:alice":         true,
		"alice:x:1000:www-data\n":    false,
		"users:x:1000:\n":            false,
		"alice:x:1001:\n":            false,
		"":                           false,
	} {
		if got := listsPrivateGroup(groups, alice); got != want {
			t.Errorf("%q: got %t", groups, got)
		}
	}
}
