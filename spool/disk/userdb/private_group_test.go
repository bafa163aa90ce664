package userdb

import "testing"

func TestPrivateGroupHasOnlyItsUser(t *testing.T) {
	const alice = "alice:x:1001:1000::/home/alice:/bin/sh\n"
	for _, c := range []struct {
		users, groups string
		isPrivate     bool
	}{
		{alice, "root:x:0:\nalice:x:1000:\n", true},
		{alice, "alice:x:1000:alice", true},
		{alice, "alice:x:1000:www-data\n", false},
		{alice + "bob:x:1002:1000::/home/bob:/bin/sh\n", "alice:x:1000:\n", false},
		{alice, "users:x:1000:\n", false},
		{alice, "alice:x:1001:\n", false},
		{"", "alice:x:1000:\n", false},
	} {
		if uid, isPrivate := privateGroupUser(c.users, c.groups, "1000"); isPrivate != c.isPrivate || (uid == 1001) != c.isPrivate {
			t.Errorf("%+v: got %d, %t", c, uid, isPrivate)
		}
	}
}
