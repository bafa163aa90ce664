package page

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// pageRows is how many rows of a list are sent at a time.
const pageRows = 100

// The statuses that the page assigns to a node that reports none itself.
const (
	statusDown    spool.Status = "down"
	statusUnknown spool.Status = "unknown" // the node cannot be queried
)

// Condition is a [spool.Condition] with the JSON names that the page's JavaScript reads.
type Condition struct {
	Status spool.Status `json:"status"`
	Reason string       `json:"reason"`
	Remedy string       `json:"remedy"`
	Since  time.Time    `json:"since,omitzero"`
}

// conditionOf converts c. A node that runs 0.2.0 reports no status, which counts as ok.
func conditionOf(c spool.Condition) Condition {
	c.Status = cmp.Or(c.Status, spool.StatusOK)
	return Condition(c)
}

// List is one page of a list.
type List[T any] struct {
	Rows  []T `json:"rows"`
	From  int `json:"from"`
	Total int `json:"total"`
}

// View is the network at one moment. Ages are in seconds.
type View struct {
	Node     string           `json:"node"` // the reporting node
	Time     time.Time        `json:"time"`
	Operate  bool             `json:"operate"` // the viewer may make changes
	Static   bool             `json:"static"`  // the clusters are read from a file
	Summary  Summary          `json:"summary"`
	Nodes    List[NodeRow]    `json:"nodes"`    // worst status first
	Clusters List[ClusterRow] `json:"clusters"` // likewise
	Dead     List[DeadRow]    `json:"dead"`     // most files first
	Pauses   List[PauseRow]   `json:"pauses"`   // by node
}

// Summary is the summary at the top of the page.
type Summary struct {
	Stuck    int       `json:"stuck"` // nodes that are stuck or down
	Waiting  int       `json:"waiting"`
	Up       int       `json:"up"`
	Nodes    int       `json:"nodes"`
	Leader   string    `json:"leader"`
	NoLeader bool      `json:"no_leader"`
	Files    int       `json:"files"` // queued files
	Oldest   *QueueRow `json:"oldest,omitempty"`
	Dead     int       `json:"dead"`
	Disk     *NodeRow  `json:"disk,omitempty"` // the node with the fullest disk
}

// NodeRow is one node.
type NodeRow struct {
	ID      string        `json:"id"`
	Name    string        `json:"name"`
	Version string        `json:"version"`
	Role    httpapi.Role  `json:"role"`
	Files   int           `json:"files"`
	Spools  int           `json:"spools"`
	Disk    *httpapi.Disk `json:"disk,omitempty"`
	Condition
}

// ClusterRow is one cluster, with the status of its worst queue.
type ClusterRow struct {
	Name       string   `json:"name"`
	Mode       fsm.Mode `json:"mode"` // empty if the cluster is no longer in the table
	Key        string   `json:"key"`
	Collectors int      `json:"collectors"`
	Alive      int      `json:"alive"`
	Files      int      `json:"files"`
	OldestS    float64  `json:"oldest_s"`
	Condition
}

// PauseRow is one pause that an operator has set on a node; see [httpapi.Pause].
type PauseRow struct {
	NodeID string `json:"node_id"`
	Node   string `json:"node"`
	httpapi.Pause
}

// DeadRow counts the dead letters of an outbox or inbox.
type DeadRow struct {
	Node  string `json:"node"` // id
	Name  string `json:"name"` // name of the node
	Spool string `json:"spool"`
	Files int    `json:"files"`
}

// SpoolRow is an outbox or inbox of a node.
type SpoolRow struct {
	ID       string       `json:"id"`
	Name     string       `json:"name"`
	Kind     httpapi.Kind `json:"kind"`
	Files    int          `json:"files"` // queued files; for an inbox, unread files
	OldestS  float64      `json:"oldest_s"`
	Dead     int          `json:"dead"`
	LastFile *time.Time   `json:"last_file,omitempty"`
	Condition
}

func newView(s survey, nodes, clusters, dead, pauses int) View {
	v := View{Time: s.at.UTC(), Node: s.nodes[0].Name, Static: s.nodes[0].Status.Role == httpapi.RoleStatic}
	nodeRows, deadRows := s.nodeRows(), s.deadRows()
	v.Summary = s.summary(nodeRows, deadRows)
	v.Nodes, v.Clusters, v.Dead = paginate(nodeRows, nodes), paginate(s.clusterRows(), clusters), paginate(deadRows, dead)
	v.Pauses = paginate(s.pauseRows(), pauses)
	return v
}

func (s survey) pauseRows() []PauseRow {
	var rows []PauseRow
	for _, n := range s.nodes {
		for _, p := range n.Status.Pauses {
			rows = append(rows, PauseRow{NodeID: cmp.Or(n.NodeID, n.Name), Node: n.Name, Pause: p})
		}
	}
	slices.SortStableFunc(rows, func(a, b PauseRow) int { return httpapi.CompareNames(a.Node, b.Node) })
	return rows
}

// paginate returns the page of rows whose first row has the index from. If that index is past the
// end, it returns the last page.
func paginate[T any](rows []T, from int) List[T] {
	from = min(from, max(0, len(rows)-1)/pageRows*pageRows)
	return List[T]{Rows: append([]T{}, rows[from:min(len(rows), from+pageRows)]...), From: from, Total: len(rows)}
}

// rank returns the sort order of a status, with the worst first.
func rank(status spool.Status) int {
	order := []spool.Status{statusDown, spool.StatusStuck, spool.StatusWaiting, spool.StatusOK}
	if i := slices.Index(order, status); i >= 0 {
		return i
	}
	return len(order)
}

func (s survey) summary(nodes []NodeRow, dead []DeadRow) Summary {
	f := Summary{Nodes: len(nodes), Leader: s.leader()}
	f.NoLeader = f.Leader == "" && s.nodes[0].Status.Role != httpapi.RoleStatic
	for _, n := range nodes {
		switch n.Status {
		case statusDown, spool.StatusStuck:
			f.Stuck++
		case spool.StatusWaiting:
			f.Waiting++
		}
		if n.Status != statusDown && n.Status != statusUnknown {
			f.Up++
		}
		if n.Disk != nil && n.Disk.SizeBytes > 0 && (f.Disk == nil || freeFraction(n.Disk) < freeFraction(f.Disk.Disk)) {
			f.Disk = &n
		}
	}
	for _, rows := range s.queues {
		for _, q := range rows {
			f.Files += q.Files
			if q.Files > 0 && (f.Oldest == nil || q.OldestS > f.Oldest.OldestS) {
				f.Oldest = &q
			}
		}
	}
	for _, d := range dead {
		f.Dead += d.Files
	}
	return f
}

// freeFraction returns the fraction of a disk that is free.
func freeFraction(d *httpapi.Disk) float64 { return float64(d.FreeBytes) / float64(d.SizeBytes) }

// leader returns the leader that most nodes report. A partitioned node may not know the current
// leader yet.
func (s survey) leader() (name string) {
	votes := map[string]int{}
	for _, n := range s.nodes {
		if l := n.Status.Leader; l != "" && n.Error == "" {
			votes[l]++
			if votes[l] > votes[name] || votes[l] == votes[name] && l < name {
				name = l
			}
		}
	}
	return name
}

func (s survey) nodeRows() []NodeRow {
	var rows []NodeRow
	for _, n := range s.nodes {
		row := NodeRow{
			ID: cmp.Or(n.NodeID, n.Name), Name: n.Name, Version: n.Status.Version, Role: n.Status.Role,
			Spools: len(n.Spools), Disk: n.Status.Disk, Condition: conditionOf(n.Status.Condition()),
		}
		switch {
		case n.NotQueryable:
			row.Status, row.Reason = statusUnknown, n.Error
		case n.Error != "":
			row.Status, row.Reason = statusDown, n.Error
		}
		for _, q := range n.Queues {
			row.Files += q.Files
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b NodeRow) int {
		return cmp.Or(cmp.Compare(rank(a.Status), rank(b.Status)), httpapi.CompareNames(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return rows
}

func (s survey) deadRows() []DeadRow {
	var rows []DeadRow
	for _, n := range s.nodes {
		for _, sp := range n.Spools {
			files := sp.Dead
			if sp.Each != nil {
				files += sp.Each.Dead
			}
			if files > 0 {
				rows = append(rows, DeadRow{Node: cmp.Or(n.NodeID, n.Name), Name: n.Name, Spool: sp.Name, Files: files})
			}
		}
	}
	slices.SortFunc(rows, func(a, b DeadRow) int {
		return cmp.Or(cmp.Compare(b.Files, a.Files), httpapi.CompareNames(a.Name, b.Name), httpapi.CompareNames(a.Spool, b.Spool))
	})
	return rows
}

func (s survey) spoolRows(node string) []SpoolRow {
	var rows []SpoolRow
	for _, n := range s.nodes {
		if cmp.Or(n.NodeID, n.Name) != node {
			continue
		}
		for _, sp := range n.Spools {
			row := SpoolRow{
				ID: string(sp.Kind) + " " + sp.Name, Name: sp.Name, Kind: sp.Kind, Files: sp.Queued, OldestS: sp.OldestS, Dead: sp.Dead,
				Condition: conditionOf(sp.Condition()),
			}
			if sp.Inbox != nil {
				row.Files, row.OldestS, row.LastFile = 0, 0, sp.Inbox.LastFile
				if u := sp.Inbox.Unread; u != nil {
					row.Files = u.Files
					if u.Oldest != nil {
						row.OldestS = max(0, s.at.Sub(*u.Oldest).Seconds())
					}
				}
			}
			rows = append(rows, row)
		}
	}
	slices.SortStableFunc(rows, func(a, b SpoolRow) int { return cmp.Compare(rank(a.Status), rank(b.Status)) })
	return rows
}
