package userdb

import (
	"fmt"
	"os"
	"strings"
)

// PrivateGroupUser returns the user whose private group has the given id. Such a group has the name of its user, and no
// other member. Many systems create one for each user, and make new directories writable for it.
// PrivateGroupUser reads only the local files, so it never waits for a name service.
func PrivateGroupUser(gid int) (uid int, isPrivate bool) {
	users, _ := os.ReadFile("/etc/passwd") // without the files, no group is known to be private
	groups, _ := os.ReadFile("/etc/group")
	return privateGroupUser(string(users), string(groups), fmt.Sprint(uint32(gid)))
}

// privateGroupUser takes texts in the formats of passwd(5) and group(5).
func privateGroupUser(users, groups, gid string) (uid int, isPrivate bool) {
	owners := entriesWith(users, 3, gid)  // name:password:uid:gid:…
	listed := entriesWith(groups, 2, gid) // name:password:gid:members
	if len(owners) != 1 || len(listed) != 1 {
		return -1, false
	}
	name, members := owners[0][0], listed[0][3]
	hasOtherMember := members != "" && members != name
	if listed[0][0] != name || hasOtherMember {
		return -1, false
	}
	return parseID(owners[0][2])
}

// entriesWith returns the fields of the lines that have a value in one of their first four fields.
func entriesWith(text string, field int, value string) (entries [][]string) {
	for line := range strings.Lines(text) {
		if fields := strings.Split(strings.TrimSpace(line), ":"); len(fields) >= 4 && fields[field] == value {
			entries = append(entries, fields)
		}
	}
	return entries
}
