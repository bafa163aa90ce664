package httpapi

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// IsStranded reports whether a table has no collector for a queue: the queue's collector has left, or the
// cluster of a pool has no collectors. The queue is given as CLUSTER@ID, CLUSTER@NODE or CLUSTER@.
func IsStranded(table fsm.Table, names CollectorNames, queue string) bool {
	name, collector, _ := strings.Cut(queue, "@")
	cluster := table.Clusters[fsm.ClusterName(name)]
	return !cluster.Partial && !slices.ContainsFunc(cluster.Collectors, func(c fsm.Collector) bool {
		return collector == "" || string(c.ID) == collector || names.Node(string(c.ID)) == collector
	})
}

// SiteTexts prepares the messages of one site for an operator at a member.
type SiteTexts struct {
	names   CollectorNames
	table   fsm.Table
	site    string
	managed bool // the site lets members move and drop its stranded queues
}

// NewSiteTexts returns the SiteTexts of a site. table and names are the member's.
func NewSiteTexts(s Site, table fsm.Table, names CollectorNames) SiteTexts {
	if s.Managed == ManagedAll || s.Managed == ManagedToken {
		return SiteTexts{names.For(s.Name), table, s.Name, true}
	}
	return SiteTexts{names.ForSite(s.Name), table, s.Name, false}
}

// queueCommand matches a command for a queue in a remedy. The groups are the subcommand and the queue.
var queueCommand = regexp.MustCompile("`bucket-relay queue (move|drop|skip|unpack) ?([^ `]*)")

// localCommand matches a command in a remedy that acts on the node that receives it.
var localCommand = regexp.MustCompile("`bucket-relay (queue|resume|dead) (move|drop|skip|unpack|outbox|queue|collector|retry) ")

// RemedyOn adds to another node's remedy where its commands must run, unless the remedy says so. The reader's
// node may have a queue of the same name.
func RemedyOn(node, remedy string) string {
	m := localCommand.FindStringSubmatch(remedy)
	if m == nil || strings.Contains(remedy, " commands on ") || strings.Contains(remedy, " --site ") {
		return remedy
	}
	return remedy + "; run the " + m[1] + " commands on " + node
}

// Remedy names the collectors in a remedy, and says where its commands for queues run.
func (t SiteTexts) Remedy(text string) string {
	text = t.names.InText(text)
	for _, m := range queueCommand.FindAllStringSubmatch(text, -1) {
		if !t.managed || m[1] != "move" && m[1] != "drop" || !IsStranded(t.table, t.names, m[2]) {
			return text + "; run the queue commands on " + t.site
		}
	}
	return queueCommand.ReplaceAllStringFunc(text, func(command string) string { return command + " --site " + t.site })
}

// InSite changes the messages in a site's entry of the list.
func (t SiteTexts) InSite(s *Site) {
	s.Reason, s.Remedy = t.names.InText(s.Reason), t.Remedy(s.Remedy)
	t.InSpools(s.Spools)
}

// InSpools changes the names and messages in a site's spools.
func (t SiteTexts) InSpools(spools []Spool) {
	t.names.InSpools(spools)
	for i := range spools {
		s := &spools[i]
		s.Remedy = t.Remedy(s.Remedy)
		for j := range s.Targets {
			s.Targets[j].Remedy = t.Remedy(s.Targets[j].Remedy)
		}
	}
}

// InQueues changes the names and messages in a site's queues.
func (t SiteTexts) InQueues(queues []Queue) {
	for i := range queues {
		q := &queues[i]
		q.CollectorName = cmp.Or(t.names.OfQueue(q.Queue), q.CollectorName)
		q.Reason, q.Remedy, q.Retained.Remedy = t.names.InText(q.Reason), t.Remedy(q.Remedy), t.Remedy(q.Retained.Remedy)
	}
}
