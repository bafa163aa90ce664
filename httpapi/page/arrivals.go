package page

import "github.com/bucket-relay/bucket-relay/httpapi"

// arrivals holds the rates from sites, as the receiving members measure them.
type arrivals struct {
	byNode, bySite map[[2]string]httpapi.SenderRate // by cluster and sender
	// unmeasured has the clusters with a collector that reports no rates by sender, because it is on a
	// site or on an older node.
	unmeasured map[string]bool
}

func (s *survey) newArrivals() arrivals {
	a := arrivals{byNode: map[[2]string]httpapi.SenderRate{}, bySite: map[[2]string]httpapi.SenderRate{}, unmeasured: map[string]bool{}}
	measures := map[string]bool{}
	clusterOf := map[string]string{}
	for _, n := range s.nodes {
		measures[n.id()] = n.Activity.Senders != nil || n.isDown() // a node that is down receives nothing
	}
	for name, cluster := range s.clusters.Clusters {
		for _, c := range cluster.Collectors {
			clusterOf[c.ID] = name
			a.unmeasured[name] = a.unmeasured[name] || !measures[c.Node]
		}
	}
	for _, n := range s.nodes {
		for _, r := range n.Activity.Senders {
			sums := a.byNode
			key := [2]string{clusterOf[r.Collector], r.Node}
			if r.Node == "" {
				sums = a.bySite
				key[1] = r.Site
			}
			sums[key] = httpapi.SenderRate{FilesPerS: sums[key].FilesPerS + r.FilesPerS, BytesPerS: sums[key].BytesPerS + r.BytesPerS}
		}
	}
	return a
}

// measure sets the rates of the edge from a site to a cluster.
func (a arrivals) measure(e *End, site SiteRow, cluster string) {
	byNode := a.byNode[[2]string{cluster, site.ID}]
	bySite := a.bySite[[2]string{cluster, site.Name}]
	e.FilesPerS = byNode.FilesPerS + bySite.FilesPerS
	e.BytesPerS = byNode.BytesPerS + bySite.BytesPerS
	e.Estimated = a.unmeasured[cluster] && e.FilesPerS > 0
	e.Measured = !a.unmeasured[cluster] || e.Estimated
}
