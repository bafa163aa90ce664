package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// inboxOptionNames returns the options that may follow a cluster in --collect.
func inboxOptionNames() (names []string) {
	for _, option := range config.InboxOptions() {
		names = append(names, option.Name)
	}
	return names
}

// cutInboxOptions splits CLUSTER[=DIRECTORY][,OPTION]... into CLUSTER[=DIRECTORY] and the options. A directory
// may contain commas, so only known words count as options after it.
func cutInboxOptions(value string, known []string) (rest string, options []string, err error) {
	rest = value
	for i := strings.LastIndexByte(rest, ','); i >= 0 && slices.Contains(known, rest[i+1:]); i = strings.LastIndexByte(rest, ',') {
		rest, options = rest[:i], append(options, rest[i+1:])
	}
	cluster, _, _ := strings.Cut(rest, "=")
	switch _, unknown, found := strings.Cut(cluster, ","); {
	case found && slices.Contains(known, unknown):
		return "", nil, fmt.Errorf("--collect %q: put the options after the directory, as in CLUSTER=DIRECTORY,%s", value, unknown)
	case found:
		return "", nil, fmt.Errorf("--collect %q: %q is not an option of an inbox; use %s, or repeat --collect for each cluster", value, unknown, strings.Join(known, " or "))
	case cluster == "*" && len(options) > 0:
		return "", nil, fmt.Errorf("--collect %q: an option needs the name of one cluster", value)
	}
	return rest, options, nil
}

// takeOptions moves the options in the values of --collect to the invitation.
func (f *spoolFlags) takeOptions(inv *setup.Invitation) error {
	for i, value := range f.collect {
		rest, options, err := cutInboxOptions(value, inboxOptionNames())
		if err != nil {
			return err
		}
		if f.collect[i] = rest; len(options) == 0 {
			continue
		}
		if inv.Options == nil {
			inv.Options = map[string][]string{}
		}
		cluster, _, _ := strings.Cut(rest, "=")
		inv.Options[cluster] = slices.Compact(slices.Sorted(slices.Values(append(options, inv.Options[cluster]...))))
	}
	return nil
}

// clustersWith returns the sorted clusters whose inboxes have an option.
func clustersWith(option string, options map[string][]string) (clusters []string) {
	for cluster, names := range options {
		if slices.Contains(names, option) {
			clusters = append(clusters, cluster)
		}
	}
	slices.Sort(clusters)
	return clusters
}
