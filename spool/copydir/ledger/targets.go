package ledger

import (
	"slices"
	"strings"
	"unique"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// TargetSet is a sorted list of targets. Equal sets share their memory, and the zero value is empty.
type TargetSet struct{ joined unique.Handle[string] }

// NewTargetSet returns the set of some targets, which may be unsorted and repeated.
func NewTargetSet(targets []string) TargetSet { return TargetSet{}.With(targets) }

// IsEmpty reports whether the set has no target.
func (s TargetSet) IsEmpty() bool { return s == TargetSet{} }

// List returns the targets in a new, sorted slice.
func (s TargetSet) List() []string {
	if s.IsEmpty() {
		return nil
	}
	return strings.Fields(s.joined.Value())
}

// Has reports whether the set has a target.
func (s TargetSet) Has(target string) bool { return slices.Contains(s.List(), target) }

// With returns the union of the set and some targets.
func (s TargetSet) With(targets []string) TargetSet {
	if len(targets) == 0 {
		return s
	}
	all := append(s.List(), targets...)
	slices.Sort(all)
	return TargetSet{unique.Make(strings.Join(slices.Compact(all), " "))}
}

// MarshalText implements encoding.TextMarshaler.
func (s TargetSet) MarshalText() ([]byte, error) { return []byte(strings.Join(s.List(), " ")), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *TargetSet) UnmarshalText(text []byte) error {
	*s = NewTargetSet(strings.Fields(string(text)))
	return nil
}

func (s TargetSet) without(targets []string) TargetSet {
	omitted := slices.Sorted(slices.Values(targets))
	return NewTargetSet(slices.DeleteFunc(s.List(), func(target string) bool {
		_, isOmitted := slices.BinarySearch(omitted, target)
		return isOmitted
	}))
}

// unassignedQueueOf returns the unassigned queue of a target's cluster.
func unassignedQueueOf(target string) string {
	cluster, _, _ := outbox.CutQueueName(target)
	return outbox.QueueName(cluster, "")
}
