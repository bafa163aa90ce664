package sitecmd

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// This file describes the options of 'sites set' that have no effect, because the site's own configuration wins.

// describeSiteChange lists what changes at a site, and the options that the site keeps.
func describeSiteChange(s httpapi.SiteChanged) string {
	parts := rightsDifferences(s.Before, effectiveRights(s))
	for _, scope := range slices.Sorted(maps.Keys(s.Overridden)) {
		kind := "outbox"
		if strings.HasPrefix(scope, keyring.ScopeCollect) {
			kind = "inbox"
		}
		_, cluster, _ := strings.Cut(scope, ":")
		parts = append(parts, "not applied to its "+kind+" for "+cluster+": "+strings.Join(s.Overridden[scope], ", "))
	}
	switch {
	case len(parts) > 0:
		return strings.Join(parts, "; ")
	case s.Changed:
		return "gets a new token"
	}
	return "none"
}

// effectiveRights returns the rights after a change, in which the overridden options have their previous values.
func effectiveRights(s httpapi.SiteChanged) httpapi.SiteRights {
	after := s.After
	keepSubdirectories := 0 // the outboxes and inboxes that ignore that option
	for scope, names := range s.Overridden {
		cluster, isSend := strings.CutPrefix(scope, keyring.ScopeSend)
		cluster = strings.TrimPrefix(cluster, keyring.ScopeCollect)
		for _, name := range names {
			option := config.OptionsByCluster{cluster: {name}}
			switch {
			case name == config.OptionSubdirectories:
				keepSubdirectories++
			case isSend:
				previous := config.SendOptions{cluster: {name: s.Before.SendOptions[cluster][name]}}
				after.SendOptions = config.SendOptions(after.SendOptions).Edited(previous)
			case slices.Contains(s.Before.Options[cluster], name):
				after.Options = config.OptionsByCluster(after.Options).Edited(option, nil)
			default:
				after.Options = config.OptionsByCluster(after.Options).Edited(nil, option)
			}
		}
	}
	if keepSubdirectories > 0 && keepSubdirectories >= len(after.Send)+len(after.Collect) {
		after.Subdirectories = s.Before.Subdirectories
	}
	return after
}

// overriddenNotes returns the commands that make a change at a site whose own configuration wins.
func overriddenNotes(change httpapi.SiteChange, s httpapi.SiteChanged, site httpapi.Site) (notes []string) {
	for _, scope := range slices.Sorted(maps.Keys(s.Overridden)) {
		command := "sudo bucket-relay add " + addFlags(change, scope, s.Overridden[scope])
		if site.Windows {
			command = strings.TrimPrefix(command, "sudo ")
		}
		notes = append(notes, "its own configuration wins; to make the change, run there: "+command)
	}
	return notes
}

// addFlags returns the flags of 'add' for the options of a scope. An inbox gets all the options of the change, because
// they depend on each other: no-worker alone would also end processed.
func addFlags(change httpapi.SiteChange, scope string, overridden []string) string {
	kind, cluster, _ := strings.Cut(scope, ":")
	options := config.Options{}
	if strings.HasPrefix(scope, keyring.ScopeSend) {
		maps.Copy(options, change.SendOptions[cluster])
		maps.DeleteFunc(options, func(name, _ string) bool { return !slices.Contains(overridden, name) })
	} else {
		for _, name := range change.Options[cluster] {
			options[name] = "true"
		}
		for _, name := range change.StopOptions[cluster] {
			options[name] = ""
		}
	}
	flags := "--" + kind + " " + config.ShellWord(options.After(cluster))
	if slices.Contains(overridden, config.OptionSubdirectories) && change.Subdirectories != nil {
		flags += " --subdirectories=" + strconv.FormatBool(*change.Subdirectories)
	}
	return flags
}

// hasOtherOptions reports whether two sets of rights differ in an option.
func hasOtherOptions(before, after httpapi.SiteRights) bool {
	isSame := config.SendOptions(before.SendOptions).Equal(after.SendOptions) && config.OptionsByCluster(before.Options).Equal(after.Options)
	return !isSame || before.Subdirectories != after.Subdirectories
}
