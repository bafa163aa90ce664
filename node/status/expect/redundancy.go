package expect

import (
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// This file finds the alarms that would end with the loss of one member.

// memberSettings is a member with the summary of its alarms.
type memberSettings struct {
	name string
	httpapi.SharedSettings
}

// dependence describes alarms that only one member has. It is zero if there are none.
type dependence struct {
	member string
	cure   message.Text
}

// onlyMemberIssue returns the advice for alarms in a network with one member.
func onlyMemberIssue(self string) health.Issue {
	invite := message.Run("invite", message.Choice("NAME")).With("--member").AsRoot()
	condition := spool.Waiting(spool.CodeSetting, "alarms would end with the loss of "+self+", the only member",
		message.Format("add members with %s, or monitor this member from another machine", invite))
	return health.Subject{Kind: health.KindNode, Name: self}.Issue("alarms of the only member", condition)
}

// webhookDependence finds a member with a webhook that the others lack. URLs are secrets, so only their number and a
// checksum of all of them are known, and the cure cannot name one.
func webhookDependence(all []memberSettings) dependence {
	for _, holder := range all {
		with, without := partition(all, func(m memberSettings) bool { return m.Notify == holder.Notify })
		if isUnique := len(with) == 1 && len(without) > 0; isUnique && holder.hasUnsharedWebhook(all) {
			add := message.Run("add").With("--notify", message.Choice("URL")).AsRoot()
			return dependence{holder.name, message.Format("on %s, run %s with the URL and options of each webhook of %s", list(without), add.Mention(), holder.name)}
		}
	}
	return dependence{}
}

// hasUnsharedWebhook reports whether the other sets of webhooks are too small to include all webhooks of m.
func (m memberSettings) hasUnsharedWebhook(all []memberSettings) bool {
	var sets []string
	elsewhere := 0
	for _, other := range all {
		if other.Notify == "" || other.Notify == m.Notify || slices.Contains(sets, other.Notify) {
			continue
		}
		sets = append(sets, other.Notify)
		elsewhere += other.Webhooks
	}
	if len(sets) == 0 {
		return m.Notify != ""
	}
	differsFromOnlySet := len(sets) == 1 && m.Webhooks == elsewhere
	return m.Webhooks > elsewhere || differsFromOnlySet
}

// expectDependence finds the first member that has expectations which no other member has.
func expectDependence(all []memberSettings) dependence {
	for _, holder := range all {
		add := message.Run("add").AsRoot()
		var lacking []string
		for _, name := range slices.Sorted(maps.Keys(holder.Expectations)) {
			with, without := partition(all, func(m memberSettings) bool { return m.Expectations[name] != "" })
			if len(with) == 1 {
				add = add.With("--expect", message.Word(holder.Expectations[name]))
				lacking = without
			}
		}
		if len(lacking) > 0 {
			return dependence{holder.name, message.Format("on %s, run %s", list(lacking), add.Mention())}
		}
	}
	return dependence{}
}

// partition returns the names of the members that pass a test, and of the others.
func partition(all []memberSettings, test func(memberSettings) bool) (with, without []string) {
	for _, m := range all {
		if test(m) {
			with = append(with, m.name)
		} else {
			without = append(without, m.name)
		}
	}
	return with, without
}
