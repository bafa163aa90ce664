package service

import (
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/machine/service/device"
)

// deviceSettings returns the lines that open devices. PrivateDevices stays on. Each device therefore needs a mount in
// the private /dev, and an exception from the device policy. A read-only mount does not prevent writing to a device.
func deviceSettings(all []device.Selection) (lines []string) {
	const bind = "BindReadOnlyPaths="
	var required, optional []string
	for _, s := range all {
		// Without a required device, systemd keeps retrying the start. The files wait, and use up no attempt.
		if s.Required != "" && !strings.ContainsAny(s.Required, `'"`) { // see bindSettings
			required = append(required, s.Required)
		}
		optional = slices.Concat(optional, s.Nodes, s.Aliases)
	}
	for _, path := range sortedSet(required) {
		lines = append(lines, bind+unitWord(path))
	}
	for _, path := range sortedSet(optional) {
		if !slices.Contains(required, path) {
			lines = append(lines, bindSettings(bind, path)...)
		}
	}
	// systemd resolves these paths at each start. An alias gets no exception, because it may be another device by then.
	for _, node := range DeviceNodes(all) {
		lines = append(lines, "DeviceAllow="+unitWord(node)+" rw")
	}
	return lines
}

// DeviceNodes returns the sorted paths of the selected devices.
func DeviceNodes(all []device.Selection) []string {
	var nodes []string
	for _, s := range all {
		nodes = append(nodes, s.Nodes...)
	}
	return sortedSet(nodes)
}

func sortedSet(paths []string) []string { return slices.Compact(slices.Sorted(slices.Values(paths))) }
