package page

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// chains has the connections that `each --out` makes between lanes. All strings are names of lanes.
type chains struct {
	laneOf         map[string]string // by cluster; only for the members of a merged family
	next, previous map[string][]string
}

func newChains(lanes []Lane) chains {
	c := chains{laneOf: map[string]string{}, next: map[string][]string{}, previous: map[string][]string{}}
	for _, lane := range lanes {
		for _, cluster := range lane.members {
			c.laneOf[cluster] = lane.Name
		}
	}
	for _, lane := range lanes {
		for _, next := range c.neighbours(lane.To...) {
			c.next[lane.Name] = append(c.next[lane.Name], next)
			c.previous[next] = append(c.previous[next], lane.Name)
		}
	}
	return c
}

// neighbours returns the lanes that `each --out` connects the ends with, sorted by name.
func (c chains) neighbours(ends ...End) (names []string) {
	for _, e := range ends {
		for _, cluster := range e.stages {
			names = append(names, cmp.Or(c.laneOf[cluster], cluster))
		}
	}
	slices.SortFunc(names, httpapi.CompareNames)
	return slices.Compact(names)
}

// stagesFirst sorts the lanes of chains before other lanes.
func (c chains) stagesFirst(a, b Lane) int {
	weight := func(l Lane) int { return min(1, len(c.next[l.Name])+len(c.previous[l.Name])) }
	return cmp.Compare(weight(b), weight(a))
}

// order returns a comparison that keeps each chain together, in the order in which files pass its stages. Chains and
// single lanes are sorted by the name of their first stage.
func (c chains) order(lanes []Lane) func(a, b Lane) int {
	first := map[string]string{} // the first stage of each lane's chain
	var label func(name, start string)
	label = func(name, start string) {
		if _, seen := first[name]; seen {
			return
		}
		first[name] = start
		for _, other := range slices.Concat(c.next[name], c.previous[name]) {
			label(other, start)
		}
	}
	// A depth-first search finishes a stage after all stages that follow it, and skips the edge that closes a loop.
	finished := map[string]int{}
	count := 0
	var search func(name string)
	search = func(name string) {
		if _, seen := finished[name]; seen {
			return
		}
		finished[name] = 0
		for _, next := range slices.Backward(c.next[name]) {
			search(next)
		}
		count++
		finished[name] = count
	}
	for _, lane := range slices.SortedFunc(slices.Values(lanes), c.entrancesFirst) {
		label(lane.Name, lane.Name)
		search(lane.Name)
	}
	return func(a, b Lane) int {
		return cmp.Or(httpapi.CompareNames(first[a.Name], first[b.Name]), cmp.Compare(finished[b.Name], finished[a.Name]))
	}
}

// entrancesFirst sorts the lanes at which files enter a chain first, so that a loop is drawn from there.
func (c chains) entrancesFirst(a, b Lane) int {
	rank := func(l Lane) int {
		switch {
		case len(c.previous[l.Name]) == 0:
			return 0
		case slices.ContainsFunc(l.From, func(e End) bool { return len(e.stages) == 0 }):
			return 1
		}
		return 2
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), httpapi.CompareNames(a.Name, b.Name))
}

// connect describes the connections of the lanes, which are in the order of the diagram.
func (c chains) connect(lanes []Lane) {
	isAbove := map[string]bool{}
	for i := range lanes {
		lane := &lanes[i]
		isAbove[lane.Name] = true
		var onward, back []string
		for _, next := range c.next[lane.Name] {
			if isAbove[next] {
				back = append(back, next)
			} else {
				onward = append(onward, next)
			}
		}
		lane.Next = firstFew(onward, maxSimilar, ", ")
		lane.Back = firstFew(back, maxSimilar, ", ")
		for j, e := range lane.To {
			lane.To[j].Linked = len(e.stages) > 0
		}
		followsAbove := i > 0 && slices.Contains(c.next[lanes[i-1].Name], lane.Name)
		for j, e := range lane.From {
			sources := c.neighbours(e)
			lane.From[j].Source = firstFew(sources, maxSimilar, ", ")
			lane.From[j].Linked = followsAbove && slices.Contains(sources, lanes[i-1].Name)
		}
	}
}

// feedsSibling reports whether a lane's output goes to another cluster of its family, as from step-1 to step-2.
func (l Lane) feedsSibling() bool {
	isSibling := func(name string) bool { return name != l.Name && familyOf(name) == familyOf(l.Name) }
	return slices.ContainsFunc(l.To, func(e End) bool { return slices.ContainsFunc(e.stages, isSibling) })
}
