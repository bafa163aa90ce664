package config

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// OptionReplace makes a new file replace an unread file of the same name.
const OptionReplace = "replace"

// InboxOption is a setting of an inbox that the centre can choose for a site, as in --collect prices,replace.
type InboxOption struct {
	Name    string // the word in the flag and in the token
	Setting string // the line of a collector's entry that has the same effect
	apply   func(*Collector)
}

// InboxOptions returns all options. An option must not name a path or a command.
func InboxOptions() []InboxOption {
	return []InboxOption{
		{OptionReplace, "on_conflict: replace", func(c *Collector) { c.OnConflict = "replace" }},
		{"by-sender", "by_sender: true", func(c *Collector) { c.BySender = true }}, // no token carries it
	}
}

// OptionsIn returns the names of the options that a token sets for the inbox of a cluster.
func OptionsIn(token keyring.Token, cluster string) (names []string) {
	if slices.Contains(token.Replace, cluster) {
		names = append(names, OptionReplace)
	}
	return names
}

// withOptions returns the collector with the named options.
func (c Collector) withOptions(names []string) Collector {
	for _, option := range InboxOptions() {
		if slices.Contains(names, option.Name) {
			option.apply(&c)
		}
	}
	return c
}
