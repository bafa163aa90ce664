package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/setup"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// inboxOptionsHelp explains the options of --collect.
const inboxOptionsHelp = `Options of an inbox follow the value of --collect, as in orders,processed:
  processed  senders keep each file until the consumer has finished with it,
             and send it again if the inbox is lost; not together with replace
  by-sender  each sender has a directory, as in shop-3/sales.csv
  replace    a new file replaces an unread file of the same name`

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
		return "", nil, fmt.Errorf("--collect %q: %q is not an option of an inbox; use one of %s, or repeat --collect for each cluster", value, unknown, strings.Join(known, ", "))
	case cluster == "*" && len(options) > 0:
		return "", nil, fmt.Errorf("--collect %q: an option needs the name of one cluster", value)
	}
	return rest, options, nil
}

// takeOptions moves the options in the values of --collect to the invitation.
func (f *spoolFlags) takeOptions(inv *setup.Invitation) error {
	for i, value := range f.collect {
		rest, options, err := cutInboxOptions(value, config.InboxOptionNames())
		if err != nil {
			return err
		}
		cluster, _, _ := strings.Cut(rest, "=")
		f.collect[i], inv.Options = rest, inv.Options.Edited(config.OptionsByCluster{cluster: options}, nil)
	}
	if err := config.CheckInboxOptions(inv.AllOptions()); err != nil {
		return fmt.Errorf("--collect: %w", err)
	}
	return nil
}

// parseOptionChanges splits the values of --collect in 'sites set' into the clusters to add, the options to turn
// on, and the options to turn off. A value that only turns options off adds no cluster.
func parseOptionChanges(values []string) (clusters []string, on, off config.OptionsByCluster, _ error) {
	known := config.InboxOptionNames()
	for _, name := range config.InboxOptionNames() {
		known = append(known, "no-"+name)
	}
	for _, value := range values {
		cluster, options, err := cutInboxOptions(value, known)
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

// optionEffects describes what an inbox does with an option, as a phrase that precedes its cluster.
var optionEffects = map[string]string{
	config.OptionReplace:   "replaces files in",
	config.OptionBySender:  "has a directory for each sender in",
	config.OptionProcessed: "has senders keep unprocessed files for",
}

// describeScopes lists scopes, each with the options of its inbox, as in collect:orders,processed.
func describeScopes(scopes []string, options config.OptionsByCluster) string {
	words := slices.Clone(scopes)
	for i, scope := range scopes {
		if cluster, ok := strings.CutPrefix(scope, keyring.ScopeCollect); ok {
			words[i] = strings.Join(append([]string{scope}, options[cluster]...), ",")
		}
	}
	return strings.Join(words, " ")
}

// clustersWith returns the sorted clusters whose inboxes have an option.
func clustersWith(option string, options config.OptionsByCluster) []string {
	return slices.DeleteFunc(options.Clusters(), func(cluster string) bool { return !slices.Contains(options[cluster], option) })
}
