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
