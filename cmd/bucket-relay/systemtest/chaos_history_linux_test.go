package systemtest

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// checkHistory compares the history with the files that the inboxes have published. A file may be missing
// only if its collector's node reports a gap, and a kill or a partition must not cause one.
func (c *chaos) checkHistory() {
	c.t.Helper()
	deliveries, nodes := c.members[0].history(time.Now().AddDate(0, 0, -1))
	own, siteNodes := c.site.history(time.Now().AddDate(0, 0, -1)) // no member can query this client
	deliveries = append(deliveries, slices.DeleteFunc(own, func(d httpapi.Delivery) bool { return d.RecordedBy != c.site.name })...)
	nodes[c.site.name] = siteNodes[c.site.name]
	for _, d := range deliveries {
		c.checkSender(d)
	}
	for _, in := range c.oracle.inboxes {
		arrived, listed := in.filesFrom(0), c.listedFor(in, deliveries)
		missing := slices.DeleteFunc(slices.Clone(arrived), func(file int) bool { return listed[file] })
		gap, wasReplaced := nodes[in.node.name].Gap, c.replaced[in.node]
		if len(listed) != len(arrived)-len(missing) {
			c.t.Errorf("the history lists %d files that %s has not published", len(listed)-len(arrived)+len(missing), in)
		}
		if len(missing) > 0 && gap == "" {
			c.t.Errorf("the history lacks files of %s and reports no gap: %s", in, formatRanges(missing))
		}
		if (gap != "") != wasReplaced {
			c.t.Errorf("%s: replaced: %t, gap: %q", in, wasReplaced, gap)
		}
	}
}

// listedFor returns the numbers of the files that the history lists for an inbox.
func (c *chaos) listedFor(in *watchedInbox, deliveries []httpapi.Delivery) map[int]bool {
	listed := map[int]bool{}
	for _, d := range deliveries {
		if d.Cluster == in.cluster && slices.Contains(c.identities[in.node], d.Collector) {
			file, _ := strconv.Atoi(idOfSample(d.Name))
			listed[file] = true
		}
	}
	return listed
}

// checkSender checks the sender of a delivery. A sender that was wiped since may appear under its former id,
// or under its name with a suffix. The sender's node is only a claim while it has no certificate, and while
// the network is open enough for it to fall back to plaintext.
func (c *chaos) checkSender(d httpapi.Delivery) {
	c.t.Helper()
	file, err := strconv.Atoi(idOfSample(d.Name))
	sender := c.senders[file%len(c.senders)]
	isNamed := func(name string) bool {
		return name == sender.name || slices.Contains(c.identities[sender], name) || c.replaced[sender] && strings.HasPrefix(name, sender.name+"~")
	}
	wasOpen := c.closed.IsZero() || d.Time.Before(c.closed)
	isClaimed := len(d.ClaimedHops) == 1 && isNamed(d.ClaimedHops[0])
	switch {
	case err != nil:
	case isNamed(d.Sender) && d.SenderVerified:
		return
	case isClaimed && sender == c.source && d.Sender == "token "+c.sourceToken:
		return
	case wasOpen && (isClaimed && d.Sender == "" || d.RecordedBy == c.site.name && isNamed(d.Sender)): // the site had no token
		return
	}
	c.t.Fatalf("%s has sent this file: %+v", sender.name, d)
}

func idOfSample(name string) string { return name[:min(len(name), 6)] }

// recordIdentities adds the current ids of all nodes and their collectors to c.identities.
func (c *chaos) recordIdentities() {
	c.t.Helper()
	table := c.members[0].table()
	for _, n := range c.nodes {
		id := n.status().NodeID
		c.identities[n] = append(c.identities[n], id)
		for _, cluster := range table.Clusters {
			for _, collector := range cluster.Collectors {
				if collector.Node == id {
					c.identities[n] = append(c.identities[n], collector.ID)
				}
			}
		}
	}
}
