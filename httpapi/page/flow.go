package page

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The limits of the diagram. It groups what does not fit.
const (
	maxLanes = 6 // and up to as many again for the stages of chains
	maxEnds  = 5 // on each side of a lane
)

// kindSite is the kind of an [End] that stands for the outboxes of a site.
const kindSite httpapi.Kind = "site"

// Flow is the diagram of the network.
type Flow struct {
	Lanes  []Lane `json:"lanes"`  // see chains.order
	Hidden int    `json:"hidden"` // clusters that match the filter but do not fit
}

// Lane is one row of the diagram: a cluster, or a family of clusters, between its senders and its
// inboxes. An outbox that sends to several clusters appears in each lane, so edges never cross.
type Lane struct {
	Name       string           `json:"name"` // empty for the lane of outboxes that have no cluster
	Clusters   int              `json:"clusters"`
	Mode       fsm.Mode         `json:"mode"`
	Status     spool.Status     `json:"status"`
	Troubled   int              `json:"troubled"` // clusters whose status is not ok
	Collectors int              `json:"collectors"`
	Reachable  int              `json:"reachable"`
	Pool       int              `json:"pool"` // files that wait for any collector
	FilesPerS  float64          `json:"files_per_s"`
	From       []End            `json:"from"`
	To         []End            `json:"to"`
	Work       httpapi.Workload `json:"work,omitzero"`
	NoWorker   bool             `json:"no_worker,omitempty"` // as in [ClusterRow]
	// Next and Back name the clusters that get the workers' output. Those in Back close a loop.
	Next string `json:"next,omitempty"`
	Back string `json:"back,omitempty"`

	members []string // the clusters of a family
}

// End is an outbox, a site or an inbox, or a group of them, with the edge to its cluster.
type End struct {
	Kind      httpapi.Kind `json:"kind"`                // empty for a group of outboxes and sites
	Name      string       `json:"name"`                // empty for a group without a common name
	Node      string       `json:"node,omitempty"`      // name; empty for a group and a site
	Collector string       `json:"collector,omitempty"` // id; only for a single inbox
	Count     int          `json:"count"`
	Status    spool.Status `json:"status"`   // the worst in a group
	Troubled  int          `json:"troubled"` // members whose status is not ok
	Reason    string       `json:"reason,omitempty"`

	Files     int     `json:"files"` // backlog on the edge; a group of inboxes counts a file once for each
	OldestS   float64 `json:"oldest_s"`
	FilesPerS float64 `json:"files_per_s"`
	BytesPerS float64 `json:"bytes_per_s"`
	// Measured is false if no node has measured the rate, as for files from site to site.
	Measured bool `json:"measured"`
	// Estimated is set if FilesPerS lacks the files for some collectors, or is the cluster's rate minus
	// the rates of all other senders.
	Estimated bool `json:"estimated,omitempty"`
	Unread    int  `json:"unread,omitempty"` // files in an inbox that no consumer has taken
	Dead      int  `json:"dead,omitempty"`   // dead letters; they do not affect Status, because other files still flow
	// Sending is set while files are in flight. A large file counts in the rates only when it has arrived.
	Sending bool `json:"sending,omitempty"`

	Work   httpapi.Workload `json:"work,omitzero"`
	Source string           `json:"source,omitempty"` // names the clusters whose workers write to a sender
	// Linked is set for an inbox whose worker has an output, and for a sender that gets the output of the lane above.
	Linked bool `json:"linked,omitempty"`
	// WorkerOf is as in [httpapi.Site]. A group has it if all members are workers of one invitation.
	WorkerOf string `json:"worker_of,omitempty"`
	Host     string `json:"host,omitempty"`     // of a single such worker
	Vanished int    `json:"vanished,omitempty"` // members whose status is vanished

	stages []string // the clusters after an inbox, or before a sender
}

func (e End) matches(f filter) bool { return f.matches(e.Name, e.Node, e.Collector) }

// worsen applies a condition if it is worse than the end's status.
func (e *End) worsen(c spool.Condition) {
	if isTroubled(c.Status) && worseFirst(c.Status, e.Status) < 0 {
		e.Status = c.Status
		e.Reason = c.Reason
		e.Troubled = 1
	}
}

// newFlow selects and groups the lanes, so that the diagram has a bounded size.
func newFlow(all []Lane, f filter) Flow {
	lanes := []Lane{}
	for _, lane := range all {
		from := matching(lane.From, f)
		to := matching(lane.To, f)
		switch {
		case f.matches(lane.Name):
			lane.estimateSites()
		case len(from)+len(to) == 0:
			continue
		case len(to) == 0:
			lane.From = from
		case len(from) == 0:
			lane.To = to
		default:
			lane.From = from
			lane.To = to
		}
		lanes = append(lanes, lane)
	}
	if len(lanes) > maxLanes {
		lanes = mergeLanes(lanes)
	}
	links := newChains(lanes)
	inOrder := links.order(lanes)
	slices.SortFunc(lanes, func(a, b Lane) int {
		return cmp.Or(worseFirst(a.Status, b.Status), links.stagesFirst(a, b),
			cmp.Compare(len(b.From)+len(b.To), len(a.From)+len(a.To)), httpapi.CompareNames(a.Name, b.Name))
	})
	limit := maxLanes + min(len(links.next), maxLanes)
	flow := Flow{Lanes: lanes[:min(len(lanes), limit)]}
	for _, lane := range lanes[len(flow.Lanes):] {
		flow.Hidden += lane.Clusters
	}
	for i, lane := range flow.Lanes {
		flow.Lanes[i].From = fitSenders(foldEnds(lane.From))
		flow.Lanes[i].To = fitInboxes(foldEnds(lane.To))
	}
	slices.SortFunc(flow.Lanes, inOrder)
	links.connect(flow.Lanes)
	return flow
}

// estimateSites serves members that report no rates by sender. It groups the lane's sites into one
// end, if they are its only senders without a measured rate and belong to one family. That end gets
// the rest of the cluster's rate.
func (l *Lane) estimateSites() {
	var sites, others []End
	rest := l.FilesPerS
	for _, e := range l.From {
		switch {
		case e.Kind != kindSite && e.Measured:
			others = append(others, e)
			rest -= e.FilesPerS
		case e.WorkerOf != "": // foldEnds keeps a worker with a problem visible
			return
		case e.Kind != kindSite, e.Measured, len(sites) > 0 && familyOf(e.Name) != familyOf(sites[0].Name):
			return
		default:
			sites = append(sites, e)
		}
	}
	isCrowded := len(sites) > 0 && len(l.From) > maxEnds
	if len(sites) == 1 || isCrowded {
		group := mergeEnds(sites, familyOf(sites[0].Name))
		group.FilesPerS = max(0, rest)
		group.Measured = true
		group.Estimated = true
		l.From = append(others, group)
	}
}

// mergeLanes replaces each large family of clusters with one lane, unless the family is a chain.
func mergeLanes(lanes []Lane) (merged []Lane) {
	for _, family := range groupBy(lanes, func(l Lane) string { return familyOf(l.Name) }) {
		if len(family) <= maxSimilar || slices.ContainsFunc(family, Lane.feedsSibling) {
			merged = append(merged, family...)
			continue
		}
		sum := Lane{Name: familyOf(family[0].Name), Status: spool.StatusOK}
		var from []End
		for _, l := range family {
			sum.Clusters++
			sum.Troubled += l.Troubled
			sum.Pool += l.Pool
			sum.Collectors += l.Collectors
			sum.Reachable += l.Reachable
			sum.FilesPerS += l.FilesPerS
			sum.Status = slices.MinFunc([]spool.Status{sum.Status, l.Status}, worseFirst)
			sum.Work = sum.Work.Plus(l.Work)
			sum.members = append(sum.members, l.Name)
			from = append(from, l.From...)
			sum.To = append(sum.To, l.To...)
		}
		for _, edges := range groupBy(from, func(e End) [3]string { return [3]string{string(e.Kind), e.Name, e.Node} }) {
			sender := mergeEnds(edges, edges[0].Name) // one sender with an edge to each cluster
			sender.Node = edges[0].Node
			sender.Count = edges[0].Count
			sender.Troubled = min(sender.Troubled, edges[0].Count)
			sender.Dead = edges[0].Dead
			sender.Vanished = edges[0].Vanished
			sum.From = append(sum.From, sender)
		}
		merged = append(merged, sum)
	}
	return merged
}

// fitSenders groups outboxes by name and sites by family, if there are too many to draw.
func fitSenders(ends []End) []End {
	if len(ends) <= maxEnds {
		return fit(ends, maxEnds)
	}
	name := func(e End) string {
		if e.WorkerOf != "" {
			return workersName(e.WorkerOf)
		}
		if e.Kind == kindSite {
			return familyOf(e.Name)
		}
		return e.Name
	}
	var groups []End
	for _, same := range groupBy(ends, func(e End) string { return string(e.Kind) + " " + name(e) }) {
		groups = append(groups, mergeEnds(same, name(same[0])))
	}
	return fit(groups, maxEnds-1)
}

// fitInboxes draws only inboxes with a problem separately, if there are too many to draw. If many
// have a problem, they form a second group.
func fitInboxes(ends []End) []End {
	troubled := slices.DeleteFunc(slices.Clone(ends), func(e End) bool { return e.Troubled == 0 })
	if len(ends) <= maxEnds || len(troubled) <= maxSimilar {
		return fit(ends, len(troubled))
	}
	groups := []End{mergeEnds(troubled, "")}
	if fine := slices.DeleteFunc(slices.Clone(ends), func(e End) bool { return e.Troubled > 0 }); len(fine) > 0 {
		groups = append(groups, mergeEnds(fine, ""))
	}
	return groups
}

// fit returns the ends in the order of the diagram. If there are more than maxEnds, it keeps the
// given number of the worst ends and groups the rest.
func fit(ends []End, keep int) []End {
	byName := func(a, b End) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), httpapi.CompareNames(a.Name, b.Name), httpapi.CompareNames(a.Node, b.Node))
	}
	ends = append([]End{}, ends...) // the caller's slice belongs to the shared survey
	if len(ends) <= maxEnds {
		slices.SortFunc(ends, byName)
		return ends
	}
	slices.SortFunc(ends, func(a, b End) int {
		return cmp.Or(worseFirst(a.Status, b.Status), cmp.Compare(b.Count, a.Count), byName(a, b))
	})
	slices.SortFunc(ends[:keep], byName)
	return append(ends[:keep], mergeEnds(ends[keep:], ""))
}

// mergeEnds returns a group with the given name. A single end remains as it is.
func mergeEnds(ends []End, name string) End {
	if len(ends) == 1 {
		return ends[0]
	}
	sum := End{Kind: ends[0].Kind, Name: name, Status: spool.StatusOK, WorkerOf: ends[0].WorkerOf}
	for _, e := range ends {
		if e.WorkerOf != sum.WorkerOf {
			sum.WorkerOf = ""
		}
		if e.Kind != sum.Kind {
			sum.Kind = ""
		}
		if worseFirst(e.Status, sum.Status) < 0 {
			sum.Status = e.Status
			sum.Reason = e.Reason
		}
		sum.Count += e.Count
		sum.Troubled += e.Troubled
		sum.Vanished += e.Vanished
		sum.Unread += e.Unread
		sum.Files += e.Files
		sum.OldestS = max(sum.OldestS, e.OldestS)
		sum.FilesPerS += e.FilesPerS
		sum.BytesPerS += e.BytesPerS
		sum.Work = sum.Work.Plus(e.Work)
		sum.stages = append(sum.stages, e.stages...)
		sum.Dead += e.Dead
		sum.Sending = sum.Sending || e.Sending
		sum.Measured = sum.Measured || e.Measured
		sum.Estimated = sum.Estimated || e.Estimated
	}
	if sum.Vanished > 0 && sum.Vanished == sum.Count && sum.Troubled == 0 {
		sum.Status = statusVanished
	}
	return sum
}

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
