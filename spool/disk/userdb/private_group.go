package userdb

import (
	"fmt"
	"os"
	"os/user"
	"strings"
)

// IsPrivateGroup reports whether a group is the user's own: it is the user's primary group, has the user's name, and
// lists no other member. Many systems create such a group for each user, and make new directories writable for it.
// IsPrivateGroup reads only the local files, so it never waits for a name service.
func IsPrivateGroup(gid, uid int) bool {
	owner, err := user.LookupId(fmt.Sprint(uint32(uid)))
	if err != nil || owner.Gid != fmt.Sprint(uint32(gid)) {
		return false
	}
	groups, _ := os.ReadFile("/etc/group") // without it, no group is known to be private
	return listsPrivateGroup(string(groups), owner)
}

// listsPrivateGroup is IsPrivateGroup for a text in the format of group(5).
func listsPrivateGroup(groups string, owner *user.User) bool {
	for line := range strings.Lines(groups) {
		fields := strings.Split(strings.TrimSpace(line), ":") // name:password:gid:members
		if len(fields) != 4 || fields[2] != owner.Gid {
			continue
		}
		hasNoOtherMember := fields[3] == "" || fields[3] == owner.Username
		return fields[0] == owner.Username && hasNoOtherMember
	}
	return false
}
