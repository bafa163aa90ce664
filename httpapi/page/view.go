package page

import (
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// View is the network at one moment. Ages are in seconds.
type View struct {
	Node     string        `json:"node"` // the reporting node
	Time     time.Time     `json:"time"`
	Operate  bool          `json:"operate"` // the viewer may make changes
	Invite   bool          `json:"invite"`  // the viewer may also invite sites
	Static   bool          `json:"static"`  // the clusters are read from a file
	Site     bool          `json:"site"`    // the reporting node is a site, and shows only itself
	Summary  Summary       `json:"summary"`
	Problems List[Problem] `json:"problems"` // worst first; a filter never hides a problem
	Flow     Flow          `json:"flow"`
	Chart    Chart         `json:"chart"`
	// Jobs is what `jobs --all` prints, except that only the workers among the sites were asked.
	Jobs httpapi.StageList `json:"jobs"`
}

// Summary holds the totals of the network.
type Summary struct {
	Up             int    `json:"up"`
	Nodes          int    `json:"nodes"` // without the nodes that cannot be queried
	Leader         string `json:"leader"`
	NoLeader       bool   `json:"no_leader"`
	Sites          int    `json:"sites"`
	SitesOK        int    `json:"sites_ok"`
	Vanished       int    `json:"vanished,omitempty"` // the workers among SitesOK that have vanished
	Clusters       int    `json:"clusters"`
	httpapi.Totals        // of the nodes and the sites
	AtSites        int    `json:"at_sites"` // the part of Files that sites have reported
	// Slowest is the stage that delays files most.
	Slowest *ClusterRow `json:"slowest,omitempty"`
	// FilesPerS is the rate of deliveries to all clusters.
	FilesPerS float64  `json:"files_per_s"`
	Disk      *NodeRow `json:"disk,omitempty"` // the node with the fullest disk
	httpapi.Speed
}

func (s *survey) view(f filter) View {
	return View{
		Time:     s.at.UTC(),
		Node:     s.nodes[0].Name,
		Static:   s.isStatic(),
		Site:     s.isSite(),
		Summary:  s.summary(),
		Problems: paginate(s.problems, 0),
		Flow:     newFlow(s.lanes, f),
		Chart:    s.chart,
		Jobs:     s.stages,
	}
}

func (s *survey) isSite() bool { return s.nodes[0].Status.Role == httpapi.RoleClient }

func (s *survey) isStatic() bool {
	return slices.ContainsFunc(s.nodes, func(n NodeReport) bool { return n.Status.Role == httpapi.RoleStatic })
}

func (s *survey) summary() Summary {
	f := Summary{Sites: len(s.sites), Clusters: len(s.clusterRows), Leader: s.leader()}
	f.NoLeader = f.Leader == "" && !s.isStatic() && !s.isSite()
	f.Speed = s.speed()
	f.Slowest = s.slowestStage()
	f.Disk = s.fullestDisk()
	for _, n := range s.nodeRows {
		if n.Status == statusUnknown {
			continue
		}
		f.Nodes++
		if n.Status != statusDown {
			f.Up++
		}
		f.Totals = f.Plus(n.Totals)
	}
	for _, site := range s.sites {
		if !isTroubled(site.listedStatus()) {
			f.SitesOK++
		}
		if site.Status == statusVanished {
			f.Vanished++
		}
		f.Totals = f.Plus(site.Totals)
		f.AtSites += site.Files
	}
	for _, lane := range s.lanes {
		f.FilesPerS += lane.FilesPerS
	}
	return f
}

// fullestDisk returns a copy of the row of the node that has the fullest disk, with Disk set to that disk. It returns nil
// if no node reports a disk.
func (s *survey) fullestDisk() (fullest *NodeRow) {
	for _, n := range s.nodeRows {
		for _, d := range n.disks {
			if d == nil || d.SizeBytes == 0 {
				continue
			}
			if fullest == nil || freeFraction(d) < freeFraction(fullest.Disk) {
				fullest = new(n)
				fullest.Disk = d
			}
		}
	}
	return fullest
}

// freeFraction returns the fraction of a disk that is free.
func freeFraction(d *httpapi.Disk) float64 { return float64(d.FreeBytes) / float64(d.SizeBytes) }

// leader returns the leader that most nodes report. A partitioned node may not know the current
// leader yet.
func (s *survey) leader() (name string) {
	votes := map[string]int{}
	for _, n := range s.nodes {
		if l := n.Status.Leader; l != "" && n.Error == "" {
			votes[l]++
			winsTie := votes[l] == votes[name] && l < name
			if votes[l] > votes[name] || winsTie {
				name = l
			}
		}
	}
	return name
}

// chartSpan is the period that the chart covers.
const chartSpan = time.Hour

// Chart is the traffic of the whole network in the last hour.
type Chart struct {
	StepS  int     `json:"step_s"`
	Points []Point `json:"points"` // oldest first
}

// Point is the sum of the nodes' samples for one interval. Sent and Received are files per minute.
type Point struct {
	Start    int64   `json:"t"` // Unix time, by the clock of the reporting node
	Sent     float32 `json:"sent"`
	Received float32 `json:"received"`
	Queued   int     `json:"queued"`
	// AtSites counts the files that are queued at sites. Several members may know the same site, so
	// it is the largest of their counts.
	AtSites int `json:"at_sites"`
	// Out and In are bytes per second.
	Out float32 `json:"out,omitempty"`
	In  float32 `json:"in,omitempty"`
}

// newChart adds up the samples of all nodes. A node that is down contributes the samples of its
// last response.
func (s *survey) newChart() Chart {
	var chart Chart
	points := map[int64]Point{}
	for _, seen := range s.lastSeen {
		a := seen.Activity
		chart.StepS = max(chart.StepS, a.StepS)
		skew := seen.at.Sub(a.Time).Round(time.Duration(a.StepS) * time.Second)
		for _, sample := range a.Samples {
			start := sample.Start.Add(skew)
			if s.at.Sub(start) > chartSpan || sample.Seconds <= 0 {
				continue
			}
			p := points[start.Unix()]
			p.Start = start.Unix()
			p.Sent += float32(60 * float64(sample.Sent) / sample.Seconds)
			p.Received += float32(60 * float64(sample.Received) / sample.Seconds)
			p.Out += float32(float64(sample.OutBytes) / sample.Seconds)
			p.In += float32(float64(sample.InBytes) / sample.Seconds)
			p.Queued += sample.Queued
			p.AtSites = max(p.AtSites, sample.SitesQueued)
			points[p.Start] = p
		}
	}
	chart.Points = make([]Point, 0, len(points))
	for _, start := range slices.Sorted(maps.Keys(points)) {
		// Only some nodes have sampled an interval that has just begun, so its sum is too low.
		if s.at.Unix()-start >= settleSeconds {
			chart.Points = append(chart.Points, points[start])
		}
	}
	return chart
}

// speed adds up the current traffic of all nodes.
func (s *survey) speed() (sum httpapi.Speed) {
	for _, n := range s.nodes {
		if speed := n.Activity.Speed; speed != nil {
			sum.OutBytesPerS += speed.OutBytesPerS
			sum.InBytesPerS += speed.InBytesPerS
		}
	}
	return sum
}

// settleSeconds is the age at which every running node has a sample for an interval.
const settleSeconds = 10
