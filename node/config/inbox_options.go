package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// The names of the inbox options.
const (
	OptionReplace   = "replace"   // a new file replaces an unread file of the same name
	OptionBySender  = "by-sender" // each sender has a directory
	OptionProcessed = "processed" // a sender retains a file until it is processed
	OptionWorker    = "worker"    // senders also move unfinished files to other workers
	OptionResults   = "results"   // the inbox keeps one complete, current run of each job
)

// OptionsByCluster maps a cluster to the names of the options of its inbox.
type OptionsByCluster = fsm.InboxOptions

// InboxOption is a setting of an inbox that the centre can choose for a site, as in --collect prices,replace.
type InboxOption struct {
	Name    string // the word in the flag and in the token
	Setting string // the line of a collector's entry that has the same effect
	Off     string // the value of that setting without the option, or "" to remove a setting that older versions reject
	apply   func(*Collector)
}

// InboxOptions returns all options. An option must not name a path or a command.
func InboxOptions() []InboxOption {
	return []InboxOption{
		{Name: OptionReplace, Setting: "on_conflict: replace", Off: "suffix", apply: func(c *Collector) { c.OnConflict = "replace" }},
		{Name: OptionBySender, Setting: "by_sender: true", Off: "false", apply: func(c *Collector) { c.BySender = true }},
		{
			Name:    OptionProcessed,
			Setting: "acknowledge: processed",
			Off:     "published",
			apply:   func(c *Collector) { c.Acknowledge = AcknowledgeProcessed },
		},
		{
			Name:    OptionWorker,
			Setting: "worker: true",
			apply: func(c *Collector) {
				c.Worker = true
				c.Acknowledge = AcknowledgeProcessed
			},
		},
		{
			Name:    OptionResults,
			Setting: "results: true",
			apply: func(c *Collector) {
				c.Results = true
				c.Subdirectories = true
			},
		},
	}
}

// InboxOptionNames returns the names of all options.
func InboxOptionNames() (names []string) {
	for _, option := range InboxOptions() {
		names = append(names, option.Name)
	}
	return names
}

// UnknownOption returns the first name that is not an option of this version. found is false if there is none.
func UnknownOption(names []string) (name string, found bool) {
	for _, name := range names {
		if !slices.Contains(InboxOptionNames(), name) {
			return name, true
		}
	}
	return "", false
}

// CheckInboxOptions rejects an unknown option, and options that contradict each other.
func CheckInboxOptions(options fsm.InboxOptions) error {
	for _, cluster := range options.Clusters() {
		names := options[cluster]
		if name, found := UnknownOption(names); found {
			return fmt.Errorf("%.100q is not an option of an inbox (the options are %s)", name, strings.Join(InboxOptionNames(), ", "))
		}
		if option := RetainOption(names); option != "" && slices.Contains(names, OptionReplace) {
			return fmt.Errorf("the inbox for %.100s cannot have both %s and replace, because a file that is replaced before it is read would count as processed", cluster, option)
		}
		for _, other := range names {
			if reason := againstResults[other]; reason != "" && slices.Contains(names, OptionResults) {
				return fmt.Errorf("the inbox for %.100s cannot have both %s and results, because %s", cluster, other, reason)
			}
		}
	}
	return nil
}

// CheckOptionChange is like [CheckInboxOptions] for a change that turns some options on and others off.
func CheckOptionChange(on, off fsm.InboxOptions) error {
	for _, cluster := range off.Clusters() {
		for _, name := range off[cluster] {
			if err := CheckInboxOptions(fsm.InboxOptions{cluster: {name}}); err != nil {
				return err
			}
			if slices.Contains(on[cluster], name) {
				return fmt.Errorf("the change has both %s and no-%[1]s for %.100s", name, cluster)
			}
		}
	}
	return cmp.Or(CheckInboxOptions(on), CheckTurnedOff(on, off))
}

// InvitationVersion returns the format of an invitation with the given scopes and options. Release 0.4.0 ignores
// options. Without processed or results, its inbox would silently lack a protection that the operator relies on.
func InvitationVersion(scopes []string, options fsm.InboxOptions) string {
	if slices.Contains(scopes, fsm.ScopeWork) {
		return keyring.InvitationVersionWork
	}
	for _, names := range options {
		if RetainOption(names) != "" || slices.Contains(names, OptionResults) {
			return keyring.InvitationVersionStrict
		}
	}
	return keyring.InvitationVersion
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

// options returns the names of the options that the collector's settings amount to, without the implied ones.
func (c Collector) options() []string {
	return withoutImplied(slices.DeleteFunc(InboxOptionNames(), func(name string) bool { return c.withOptions([]string{name}) != c }))
}
