package query

import (
	"context"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// maxUnnamedSites is the number of collecting sites up to which a history queries them without being
// asked to. Each query costs a TLS handshake on a link that may be metered.
const maxUnnamedSites = 10

// selectNodes returns the nodes that a member queries for a history, and an entry with a gap for each
// site that it leaves out or does not know.
func (h *History) selectNodes(
	ctx context.Context, others []network.Other, f httpapi.HistoryFilter,
) (queried []network.Other, omitted []httpapi.HistoryNode) {
	var collecting []network.Other
	for _, other := range others {
		isUnlisted := other.NodeID != "" && other.KnownBy != ""
		if other.IsSite || isUnlisted {
			collecting = append(collecting, other)
		} else {
			queried = append(queried, other)
		}
	}
	named, omitted := h.namedSites(collecting, f.Sites)
	if f.Outcome != "" || h.isFormerNode(f.To, others) {
		sending, skipped := h.sendingSites(named, f)
		return slices.Concat(queried, sending, named), append(omitted, skipped...)
	}
	if len(collecting) > maxUnnamedSites && f.Cluster != "" {
		collecting = h.collectorsOf(f.Cluster, collecting)
	}
	why := fmt.Sprintf("was not queried, because more than %d sites collect; use --site or --all-sites", maxUnnamedSites)
	if f.To != "" {
		collecting = h.receiversAmong(collecting, f.To)
		why = "was not queried, so only files from members are listed; use --site or --all-sites"
	}
	queriesAllByDefault := f.To == "" && len(collecting) <= maxUnnamedSites
	queriesAll := queriesAllByDefault || slices.Contains(f.Sites, httpapi.AllSites)
	for _, site := range collecting {
		switch {
		case hasNode(named, site.NodeID):
		case queriesAll:
			queried = append(queried, site)
		default:
			omitted = append(omitted, httpapi.HistoryNode{Name: site.Name, NodeID: site.NodeID, Skipped: true, Gap: why})
		}
	}
	return append(queried, named...), omitted
}

// sendingSites selects the sites other than the named ones for records that only senders have: outcomes, and
// deliveries to a node that has left.
func (h *History) sendingSites(named []network.Other, f httpapi.HistoryFilter) (queried []network.Other, omitted []httpapi.HistoryNode) {
	for _, site := range h.overview.Sites() {
		if !site.Revoked && !hasNode(named, site.NodeID) {
			queried = append(queried, siteAsNode(site))
		}
	}
	if len(queried)+len(named) <= maxUnnamedSites || slices.Contains(f.Sites, httpapi.AllSites) {
		return queried, nil
	}
	why := fmt.Sprintf("was not queried, because the network has more than %d sites; use --site or --all-sites", maxUnnamedSites)
	for _, site := range queried {
		omitted = append(omitted, httpapi.HistoryNode{Name: site.Name, NodeID: site.NodeID, Skipped: true, Gap: why})
	}
	return nil, omitted
}

func siteAsNode(site httpapi.Site) network.Other {
	return network.Other{Name: site.Name, NodeID: site.NodeID, IsSite: true, Why: "the site cannot be queried from here; run the command on its host"}
}

// namedSites returns each site that has one of the names or node ids, and an entry with a gap for each
// unknown name. A collecting site may be missing from the list of sites.
func (h *History) namedSites(collecting []network.Other, names []string) (named []network.Other, unknown []httpapi.HistoryNode) {
	sites := h.overview.Sites()
	for _, name := range names {
		site, listed := findSite(sites, name)
		other := siteAsNode(site)
		if i := slices.IndexFunc(collecting, func(o network.Other) bool { return o.NodeID == name }); i >= 0 {
			other = collecting[i]
			listed = true
		}
		switch {
		case name == httpapi.AllSites:
		case !listed:
			unknown = append(unknown, httpapi.HistoryNode{Name: name, Gap: fmt.Sprintf("the network has no such site; %s lists the sites", message.Run("sites"))})
		case !hasNode(named, other.NodeID):
			named = append(named, other)
		}
	}
	return named, unknown
}

// collectorsOf returns the sites that collect for a cluster. It returns all sites if the table lacks the
// cluster, because the history outlives a removed cluster.
func (h *History) collectorsOf(name string, sites []network.Other) []network.Other {
	cluster, listed := h.overview.cfg.Network.Clusters().Clusters[name]
	if !listed {
		return sites
	}
	collects := make(map[string]bool, len(cluster.Collectors))
	for _, c := range cluster.Collectors {
		collects[c.Node] = true
	}
	return slices.DeleteFunc(sites, func(site network.Other) bool { return !collects[site.NodeID] })
}

func hasNode(nodes []network.Other, id string) bool {
	return slices.ContainsFunc(nodes, func(o network.Other) bool { return o.NodeID == id })
}

// The limits of what a member keeps from a site's pages. The limit of one response is not enough, because the site
// decides how many pages there are.
const (
	// maxDeliveryBytes limits the texts of one record, because a pairing holds up to maxHeld records.
	maxDeliveryBytes = 8 << 10
	// maxGapBytes limits the gaps of all pages together.
	maxGapBytes = 1 << 20
	// bytesPerEntry is added for each entry of a list, which takes memory even if its text is empty.
	bytesPerEntry = 64
)

// sitePages applies the limits to the pages of one site in one query. The zero value is ready to use.
type sitePages struct{ gapBytes int }

// admit counts a page. It returns an error that wraps ErrResponseTooLarge if the member must not keep the page.
func (s *sitePages) admit(page httpapi.HistoryPage) error {
	s.gapBytes += len(page.Node.Gap)
	for _, gap := range page.Node.Gaps {
		s.gapBytes += bytesPerEntry + len(gap.Cause)
	}
	if s.gapBytes > maxGapBytes {
		return fmt.Errorf("%w: its gaps exceed the limit of %d bytes; choose a shorter period", httpapi.ErrResponseTooLarge, maxGapBytes)
	}
	for _, d := range page.Deliveries {
		if deliveryBytes(d) > maxDeliveryBytes {
			return fmt.Errorf("%w: a record exceeds the limit of %d bytes", httpapi.ErrResponseTooLarge, maxDeliveryBytes)
		}
	}
	return nil
}

// deliveryBytes returns the size of a record's texts.
func deliveryBytes(d httpapi.Delivery) int {
	size := 0
	for _, text := range []string{
		d.Name, d.PublishedAs, d.SHA256, d.Sender, d.Token, d.Cluster, d.Collector, d.ID, d.RecordedBy,
		d.Receiver, d.ReceiverID, d.CollectorName, d.Outcome, d.OutcomeReason,
	} {
		size += len(text)
	}
	for _, hop := range d.ClaimedHops {
		size += bytesPerEntry + len(hop)
	}
	return size
}
