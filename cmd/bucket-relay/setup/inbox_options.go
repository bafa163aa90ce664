package setup

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// CutInboxOptions splits CLUSTER[=DIRECTORY][,OPTION]... into CLUSTER[=DIRECTORY] and the options. An option may
// have any case, and _ in place of -. An unknown option is an error; see [CheckNoOption].
func CutInboxOptions(value string, known []string) (rest string, options []string, err error) {
	rest = value
	for i := strings.LastIndexByte(rest, ','); i >= 0 && slices.Contains(known, optionName(rest[i+1:])); i = strings.LastIndexByte(rest, ',') {
		rest, options = rest[:i], append(options, optionName(rest[i+1:]))
	}
	cluster, _, _ := strings.Cut(rest, "=")
	switch _, unknown, found := strings.Cut(cluster, ","); {
	case found && slices.Contains(known, optionName(unknown)):
		return "", nil, fmt.Errorf("--collect %q: put the options after the directory, as in CLUSTER=DIRECTORY,%s", value, unknown)
	case found:
		return "", nil, fmt.Errorf("--collect %q: %q is not an option of an inbox; use one of %s, or repeat --collect for each cluster", value, unknown, strings.Join(known, ", "))
	case cluster == "*" && len(options) > 0:
		return "", nil, fmt.Errorf("--collect %q: an option needs the name of one cluster", value)
	}
	if err := CheckNoOption(rest); err != nil {
		return "", nil, fmt.Errorf("--collect %q: %w; the options are %s", value, err, strings.Join(known, ", "))
	}
	return rest, options, nil
}

func optionName(word string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimSpace(word)), "_", "-")
}

// CheckNoOption rejects CLUSTER=DIRECTORY if a comma follows the last slash, unless that directory exists.
func CheckNoOption(value string) error {
	_, dir, _ := strings.Cut(value, "=")
	_, name := filepath.Split(dir)
	path, _ := ExpandDir(dir) // the caller reports an invalid path
	if i := strings.LastIndexByte(name, ','); i >= 0 && !exists(path) {
		return fmt.Errorf("%q is not an option (if the comma belongs to the directory's name, end the name with a slash)", name[i+1:])
	}
	return nil
}

// ParseOptionChanges splits the values of --collect in 'sites set' into the clusters to add, the options to turn
// on, and the options to turn off. A value that only turns options off adds no cluster.
func ParseOptionChanges(values []string) (clusters []string, on, off config.OptionsByCluster, err error) {
	all, on, off, err := CutOptionChanges(values)
	for i, cluster := range all {
		if name, _, _ := strings.Cut(cluster, "="); cluster == values[i] || len(on[name]) > 0 {
			clusters = append(clusters, cluster)
		}
	}
	return clusters, on, off, err
}

// CutOptionChanges is [CutInboxOptions] for several values, which may also turn options off with no-OPTION.
func CutOptionChanges(values []string) (rests []string, on, off config.OptionsByCluster, _ error) {
	known := config.InboxOptionNames()
	for _, name := range config.InboxOptionNames() {
		known = append(known, "no-"+name)
	}
	for _, value := range values {
		rest, options, err := CutInboxOptions(value, known)
		if err != nil {
			return nil, nil, nil, err
		}
		rests = append(rests, rest)
		cluster, _, _ := strings.Cut(rest, "=")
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
	return rests, on, off, nil
}
