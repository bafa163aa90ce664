package selftest

import (
	"fmt"
	"io"
	"slices"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/console"
)

// Report is the result of a self-test.
type Report struct {
	Version    string   `json:"version"`
	System     System   `json:"system"`
	Dir        string   `json:"dir"`
	FileSystem string   `json:"file_system"`
	OK         bool     `json:"ok"` // no check has failed
	Checks     []Result `json:"checks"`
	Roles      []Role   `json:"roles"`
	Manual     []string `json:"manual"` // what only a person can test
}

// Result is the result of one check.
type Result struct {
	Name    string  `json:"name"`
	Outcome Outcome `json:"outcome"`
	Reason  string  `json:"reason"`
}

// Outcome says how a check has ended.
type Outcome string

// The outcomes.
const (
	Pass    Outcome = "pass"
	Fail    Outcome = "fail"
	Skipped Outcome = "skipped"
)

var manualTests = []string{
	"Reboot. The service must run again within minutes, and a file from before must still exist; a write filter would discard it.",
	"End the service's process. It must return by itself.",
	"Send 1,000 files each way with the virus scanner on, and compare both sides.",
	"Cut the power during a transfer, and compare both sides.",
	"As the users of your programs, write to the outbox and remove a file from the inbox.",
}

// Print writes a report for a person.
func Print(w io.Writer, r Report) {
	fmt.Fprintf(w, "Program:    bucket-relay %s\nSystem:     %s\n", r.Version, r.System.Name)
	fmt.Fprintf(w, "Directory:  %s (file system: %s)\n\n", console.Printable(r.Dir), r.FileSystem)
	count := map[Outcome]int{}
	for _, c := range r.Checks {
		fmt.Fprintf(w, "%-7s  %-16s  %s\n", c.Outcome, c.Name, console.Printable(c.Reason))
		count[c.Outcome]++
	}
	fmt.Fprintf(w, "\n%d passed, %d failed, %d skipped.\n\nRoles on this file system:\n", count[Pass], count[Fail], count[Skipped])
	for _, role := range r.Roles {
		answer := "no"
		if role.Works {
			answer = "yes"
		}
		fmt.Fprintf(w, "  %-8s  %-3s  %s\n", role.Name, answer, role.Reason)
	}
	fmt.Fprintln(w, "\nOnly a person can test the following:")
	for _, test := range r.Manual {
		fmt.Fprintln(w, "  -", test)
	}
}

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
