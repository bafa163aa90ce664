package fsm

import (
	"maps"
	"slices"
)

// InboxOptions maps a cluster to the names of the options that a site's inbox for it has, such as replace.
// The table only stores the names. Package config defines their meaning, so a new option needs no feature level.
type InboxOptions map[string][]string

// maxInboxOptions limits the options of one inbox.
const maxInboxOptions = 16

// Clusters returns the sorted clusters.
func (o InboxOptions) Clusters() []string { return slices.Sorted(maps.Keys(o)) }

// Equal reports whether each cluster has the same options in the same order.
func (o InboxOptions) Equal(p InboxOptions) bool { return maps.EqualFunc(o, p, slices.Equal) }

// Edited returns a copy with some options added and others removed. Its lists are sorted, have no duplicates
// and are not empty. It is nil if no option is left.
func (o InboxOptions) Edited(add, remove InboxOptions) (out InboxOptions) {
	for _, cluster := range append(o.Clusters(), add.Clusters()...) {
		names := slices.DeleteFunc(slices.Concat(o[cluster], add[cluster]), func(name string) bool {
			return slices.Contains(remove[cluster], name)
		})
		if len(names) == 0 {
			continue
		}
		if out == nil {
			out = InboxOptions{}
		}
		slices.Sort(names)
		out[cluster] = slices.Compact(names)
	}
	return out
}

// check validates the options in the grant of a token.
func (o InboxOptions) check(token string) error {
	for _, cluster := range o.Clusters() {
		if len(o[cluster]) > maxInboxOptions {
			return fail(ErrInvalid, "grant %s has too many options for one inbox", token)
		}
		for _, name := range append([]string{cluster}, o[cluster]...) {
			if err := CheckIdent(name); err != nil {
				return fail(ErrInvalid, "name in grant %s %v", token, err)
			}
		}
	}
	return nil
}

// SendOptions maps a cluster to the settings of a site's outbox for it, as in {"sales": {"rate": "200KB/s"}}.
// The table only stores the texts. Package config defines their meaning, so a new setting needs no feature level.
type SendOptions map[string]map[string]string

// MaxSendOptionBytes limits all names and values of [SendOptions], because a site's token carries them in a header.
const MaxSendOptionBytes = 8 << 10

// Clusters returns the sorted clusters.
func (o SendOptions) Clusters() []string { return slices.Sorted(maps.Keys(o)) }

// Equal reports whether each cluster has the same settings.
func (o SendOptions) Equal(p SendOptions) bool { return maps.EqualFunc(o, p, maps.Equal) }

// Edited returns a copy with some settings changed. An empty value removes a setting. The copy has no cluster
// without settings, and is nil if no setting is left.
func (o SendOptions) Edited(changes SendOptions) (out SendOptions) {
	for _, cluster := range append(o.Clusters(), changes.Clusters()...) {
		settings := map[string]string{}
		maps.Copy(settings, o[cluster])
		maps.Copy(settings, changes[cluster])
		maps.DeleteFunc(settings, func(_, value string) bool { return value == "" })
		if len(settings) == 0 {
			continue
		}
		if out == nil {
			out = SendOptions{}
		}
		out[cluster] = settings
	}
	return out
}

// Bytes returns the size that [MaxSendOptionBytes] limits.
func (o SendOptions) Bytes() (n int) {
	for cluster, settings := range o {
		n += len(cluster)
		for name, value := range settings {
			n += len(name) + len(value)
		}
	}
	return n
}

// check validates the settings in the grant of a token.
func (o SendOptions) check(token string) error {
	if o.Bytes() > MaxSendOptionBytes {
		return fail(ErrInvalid, "grant %s has too many settings of outboxes", token)
	}
	for _, cluster := range o.Clusters() {
		for _, name := range append([]string{cluster}, slices.Sorted(maps.Keys(o[cluster]))...) {
			if err := CheckIdent(name); err != nil {
				return fail(ErrInvalid, "name in grant %s %v", token, err)
			}
		}
	}
	return nil
}

// ActiveSendOptions is like [Grant.ActiveOptions] for the outboxes.
func (g Grant) ActiveSendOptions() SendOptions {
	active := maps.Clone(g.SendOptions)
	maps.DeleteFunc(active, func(cluster string, _ map[string]string) bool { return !g.Allows("send:" + cluster) })
	return active.Edited(nil)
}
