package config

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// A site's own entry wins over the centre. The site therefore reports which options its file fixes, and a member
// warns the operator when a change would not take effect.

// OptionSubdirectories is the name under which [FixedOptions] has the setting subdirectories.
const OptionSubdirectories = "subdirectories"

// severalValues is the value of an option on which the entries of one cluster disagree. It equals no chosen value.
const severalValues = "several"

// FixedOptions maps a scope, such as collect:work, to the options that no token can change, with their values. An
// option that is off has an empty value, and a rate is a number of bytes per second.
//
// An entry for an inbox fixes all its options. Members of version 0.11.0 accept five options for a scope, so one that is off
// is left out.
type FixedOptions map[string]map[string]string

// lookup returns the value of an option, and whether the option is fixed.
func (f FixedOptions) lookup(scope, name string) (value string, isFixed bool) {
	value, isFixed = f[scope][name]
	_, hasInboxEntry := f[scope][OptionWorker]
	return value, isFixed || hasInboxEntry
}

// omitOneOption removes the option results if it is off, or else by-sender, which results excludes.
func (f FixedOptions) omitOneOption() {
	for _, options := range f {
		for _, name := range []string{OptionResults, OptionBySender} {
			if options[name] == switchValue(false) {
				delete(options, name)
				break
			}
		}
	}
}

func (f FixedOptions) add(scope, name, value string) {
	if f[scope] == nil {
		f[scope] = map[string]string{}
	}
	if earlier, exists := f[scope][name]; exists && earlier != value {
		value = severalValues
	}
	f[scope][name] = value
}

// FixedOptions returns the options that the file of a site fixes. The result is not nil.
func (c Config) FixedOptions() FixedOptions {
	fixed := FixedOptions{}
	for _, col := range c.ListedCollectors() {
		scope := keyring.ScopeCollect + string(col.Cluster)
		for _, name := range InboxOptionNames() {
			fixed.add(scope, name, switchValue(col.withOptions([]string{name}) == col))
		}
		fixed.add(scope, OptionSubdirectories, switchValue(col.Subdirectories))
	}
	for _, col := range c.Collectors {
		if col.Managed && c.Managed.Subdirectories {
			fixed.add(keyring.ScopeCollect+string(col.Cluster), OptionSubdirectories, switchValue(true))
		}
	}
	for i, u := range c.Uploaders {
		for _, cluster := range u.Nexthop.Clusters() {
			for name, value := range c.fixedSendOptions(i) {
				fixed.add(keyring.ScopeSend+string(cluster), name, value)
			}
		}
	}
	fixed.omitOneOption()
	return fixed
}

// fixedSendOptions returns the options that the file fixes for the outbox with an index.
func (c Config) fixedSendOptions(i int) Options {
	u := c.Uploaders[i]
	fixed := Options{}
	if !u.Managed || c.Managed.Subdirectories {
		fixed[OptionSubdirectories] = switchValue(u.Subdirectories)
	}
	ordered := u
	ordered.Ordered = true
	values := sendValues(u)
	for _, name := range centralSettings {
		isContradicted := name == "ordered" && !u.Managed && checkAlone(ordered) != nil
		if isContradicted || c.fixesSendOption(i, name) {
			fixed[name] = values[name]
		}
	}
	return fixed
}

// fixesSendOption reports whether the file decides a setting of the outbox with an index.
func (c Config) fixesSendOption(i int, name string) bool {
	u := c.Uploaders[i]
	hasOwnValue := !settingOf(&u, name).IsZero() && !slices.Contains(c.source.central[u.Spool], name)
	isNamed := hasOwnValue || c.source.positions.given(fmt.Sprintf("uploaders[%d].%s", i, name))
	servesOthers := len(u.Nexthop.Clusters()) > 1
	return isNamed || servesOthers || c.Managed.Off
}

// sendValues spells the settings of an outbox so that equal values have equal texts.
func sendValues(u Uploader) Options {
	values := OutboxSchema().optionsOf(reflect.ValueOf(u))
	if u.Rate != 0 {
		values["rate"] = strconv.FormatInt(u.Rate, 10)
	}
	return values
}

func switchValue(isOn bool) string {
	if isOn {
		return "true"
	}
	return ""
}

// OptionChange has the options that the centre changes for a site. Send must have passed [CheckSendOptions].
type OptionChange struct {
	Send           SendOptions
	On, Off        OptionsByCluster
	Subdirectories *bool
}

// of returns the values that the change gives to the options of a scope.
func (o OptionChange) of(scope string) Options {
	wanted := Options{}
	if o.Subdirectories != nil {
		wanted[OptionSubdirectories] = switchValue(*o.Subdirectories)
	}
	if cluster, isSend := strings.CutPrefix(scope, keyring.ScopeSend); isSend {
		u, _ := centralOutbox(o.Send[cluster])
		for name := range o.Send[cluster] {
			wanted[name] = sendValues(u)[name]
		}
		return wanted
	}
	cluster := strings.TrimPrefix(scope, keyring.ScopeCollect)
	for _, name := range o.On[cluster] {
		wanted[name] = switchValue(true)
	}
	for _, name := range o.Off[cluster] {
		wanted[name] = switchValue(false)
	}
	return wanted
}

// Overriding returns the sorted names of the options that keep another value than the change gives them, by scope. It
// omits the scopes that a grant does not allow.
func (f FixedOptions) Overriding(change OptionChange, grant fsm.Grant) (names map[string][]string) {
	for scope := range f {
		kept := change.of(scope)
		maps.DeleteFunc(kept, func(name, wanted string) bool {
			value, isFixed := f.lookup(scope, name)
			return !isFixed || value == wanted
		})
		if len(kept) == 0 || !grant.Allows(scope) {
			continue
		}
		if names == nil {
			names = map[string][]string{}
		}
		names[scope] = kept.names()
	}
	return names
}
