package service

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

const (
	readCapability = "CAP_DAC_READ_SEARCH"
	// hardLinkSetting keeps a user from linking to a file that the user cannot read and write. The node cannot replace it:
	// once the original name is gone, such a link looks like any other file.
	hardLinkSetting = "/proc/sys/fs/protected_hardlinks"
	hardLinkProblem = "users of this machine can create hard links to private files, which a node with --read-all would send. " +
		"Run sudo sysctl fs.protected_hardlinks=1, and add that setting to /etc/sysctl.d"
)

// readAllSettings returns the lines for [Settings.ReadsAll].
func readAllSettings() []string {
	return []string{
		"AmbientCapabilities=" + readCapability,
		"CapabilityBoundingSet=" + readCapability,
		"SystemCallFilter=~open_by_handle_at", // with the capability, this call opens files that the sandbox hides
		// Older kernels show the setting only to root.
		"ExecStartPre=+/bin/sh -c " + unitWord("grep -qx 1 "+hardLinkSetting+" || { echo '"+hardLinkProblem+"'; exit 1; }"),
	}
}

// CheckHardLinks returns an error if a service with [Settings.ReadsAll] would refuse to start.
func CheckHardLinks() error {
	value, err := os.ReadFile(hardLinkSetting)
	if err != nil {
		return fmt.Errorf("check the protection of hard links: %w", err)
	}
	if strings.TrimSpace(string(value)) != "1" {
		return errors.New(hardLinkProblem)
	}
	return nil
}

// ReadsAll reports whether the service may read files whatever their owner and mode. u may be nil.
func (u *Unit) ReadsAll() bool { return u.HasCapability(readCapability) }

// HasCapability reports whether the unit gives the service an ambient capability. u may be nil.
func (u *Unit) HasCapability(name string) bool {
	return u != nil && slices.Contains(u.capabilities, name)
}

// applyCapabilities applies a value of AmbientCapabilities. An empty value resets the list, and "~" removes from it.
func (u *Unit) applyCapabilities(value string) {
	list, removes := strings.CutPrefix(value, "~")
	names := words(list)
	switch {
	case value == "":
		u.capabilities = nil
	case removes: // a copy of the unit may share the list
		u.capabilities = slices.DeleteFunc(slices.Clone(u.capabilities), func(name string) bool { return slices.Contains(names, name) })
	default:
		u.capabilities = slices.Concat(u.capabilities, names)
	}
}
