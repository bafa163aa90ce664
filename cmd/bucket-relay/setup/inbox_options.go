package setup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// CutInboxOptions splits CLUSTER[=DIRECTORY][,OPTION]... into CLUSTER[=DIRECTORY] and the options. A directory
// may contain commas, so only known words count as options after it.
func CutInboxOptions(value string, known []string) (rest string, options []string, err error) {
	rest = value
	for i := strings.LastIndexByte(rest, ','); i >= 0 && slices.Contains(known, rest[i+1:]); i = strings.LastIndexByte(rest, ',') {
		rest, options = rest[:i], append(options, rest[i+1:])
	}
	cluster, _, _ := strings.Cut(rest, "=")
	switch _, unknown, found := strings.Cut(cluster, ","); {
	case found && slices.Contains(known, unknown):
		return "", nil, fmt.Errorf("--collect %q: put the options after the directory, as in CLUSTER=DIRECTORY,%s", value, unknown)
	case found:
		return "", nil, fmt.Errorf("--collect %q: %q is not an option of an inbox; use one of %s, or repeat --collect for each cluster", value, unknown, strings.Join(known, ", "))
	case cluster == "*" && len(options) > 0:
		return "", nil, fmt.Errorf("--collect %q: an option needs the name of one cluster", value)
	}
	return rest, options, nil
}

// ParseOptionChanges splits the values of --collect in 'sites set' into the clusters to add, the options to turn
// on, and the options to turn off. A value that only turns options off adds no cluster.
func ParseOptionChanges(values []string) (clusters []string, on, off config.OptionsByCluster, _ error) {
	known := config.InboxOptionNames()
	for _, name := range config.InboxOptionNames() {
		known = append(known, "no-"+name)
	}
	for _, value := range values {
		cluster, options, err := CutInboxOptions(value, known)
		if err != nil {
			return nil, nil, nil, err
		}
		if len(options) == 0 || slices.ContainsFunc(options, func(option string) bool { return !strings.HasPrefix(option, "no-") }) {
			clusters = append(clusters, cluster)
		}
		for _, option := range options {
			if name, isOff := strings.CutPrefix(option, "no-"); isOff {
				off = off.Edited(config.OptionsByCluster{cluster: {name}}, nil)
			} else {
				on = on.Edited(config.OptionsByCluster{cluster: {name}}, nil)
			}
		}
	}
	if err := config.CheckOptionChange(on, off); err != nil {
		return nil, nil, nil, fmt.Errorf("--collect: %w", err)
	}
	return clusters, on, off, nil
}
