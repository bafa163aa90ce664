package selftest

import "slices"

// Role says whether a directory on the tested file system can have one use.
type Role struct {
	Name   string `json:"name"`
	Works  bool   `json:"works"`
	Reason string `json:"reason"`
}

// roleNeeds lists the checks that must not fail for each role.
var roleNeeds = []struct {
	name, use string
	checks    []string
}{
	{"outbox", "--send can move files from here", []string{"outbox", "directory-flush", "writer-detection"}},
	{"copy", "--copy can read files here", []string{"copy", "writer-detection"}},
	{"archive", "--archive can keep sent files here", []string{"archive", "directory-flush"}},
	{
		"inbox",
		"--collect can receive files here",
		[]string{"file-system", "directory-flush", "open-file", "read-only-file", "names", "case-twins", "long-paths"},
	},
	{"each-out", "each --out can put files here", []string{"safe-rename", "directory-flush"}},
}

func rolesOf(results []Result) (roles []Role) {
	for _, needs := range roleNeeds {
		role := Role{needs.name, true, needs.use}
		failed := slices.IndexFunc(results, func(r Result) bool { return r.Outcome == Fail && slices.Contains(needs.checks, r.Name) })
		if failed >= 0 {
			role = Role{needs.name, false, "the check " + results[failed].Name + " has failed"}
		}
		roles = append(roles, role)
	}
	return roles
}
