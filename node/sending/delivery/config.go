package delivery

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Config configures an Uploader.
type Config struct {
	// SendsExecutableBit is set for the outbox of a copied tree. Other outboxes ignore the modes of their files.
	SendsExecutableBit bool
	// IsCopied is set for the outbox of a copied directory, whose last copy of a name is always the present version.
	IsCopied  bool
	MaxConn   int           // maximum concurrent requests per collector; at least 1
	MaxLoaded int           // files in memory, shared by the collectors
	MaxAge    time.Duration // older files become dead letters; 0 means no limit
	Rate      int64         // rate limit of the links in bytes per second; 0 for no limit
	// SendWindow says when files without high priority may be sent. The zero value is always open.
	SendWindow sendwindow.Windows
	// HasCentralWindow says that the centre has chosen SendWindow, so the remedy is a command on a member.
	HasCentralWindow bool
	Network          func() string // returns the id of the table's network, or ""
	// OwnAddrs returns the IP addresses of this machine. It must not block, and may be nil.
	OwnAddrs func() []netip.Addr
	// NodeName returns the name of the node that the table calls node, or "" if it is unknown. It
	// must not block or call the Uploader. If it is nil, messages name only the collector.
	NodeName func(node string) string
	Spool    string       // name of the outbox
	History  *history.Log // records file events; may be nil
	Logger   *slog.Logger // required
	// OpenFiles is shared by the uploaders of a process; nil for no limit.
	OpenFiles *OpenFiles
	// MaySendResult, if not nil, is asked before each upload of a file whose tag has a tracking id. After false, the file
	// waits for a moment. It must return soon.
	MaySendResult func(job spool.TrackingID) bool
	// SkipsOutdated, if not nil, reports whether a collector is a worker that needs only the newest version of a job.
	SkipsOutdated func(context.Context, link.Endpoint) (bool, error)
	// Inputs is nil unless IsCopied is set.
	Inputs *copydir.Inputs
}

// Rules selects the clusters for a file.
type Rules interface {
	// Clusters returns the clusters for a file. If there are none, reason says why.
	Clusters(name string, size int64) (clusters []fsm.ClusterName, reason intake.Reason)
	// Named lists the clusters that the rules can select. It returns none if they are not known in
	// advance.
	Named() []fsm.ClusterName
}

// Routes holds everything that determines where a file goes. It is replaced as a whole.
type Routes struct {
	Rules Rules
	// MaySplit is set unless the filters pass all files, and the rules send them to the same clusters.
	MaySplit bool
	// Selection belongs to the outbox itself, and has the newest filter.
	Selection intake.Selection
	Table     fsm.Table
	// Pools has the clusters that count as pools although the table has no invitation for their workers.
	Pools []fsm.ClusterName
	// Urgent reports whether files of a name have high priority. It is nil if no name has.
	Urgent func(name string) bool
	// RetainingHere holds the collectors of this node that acknowledge processed files.
	RetainingHere map[fsm.CollectorID]bool
	// Paused returns the pause of a collector's queue, or of the cluster's unassigned queue if collector is
	// empty. A healthy Condition means not paused, and a nil function pauses nothing. A paused queue
	// still receives files.
	Paused func(cluster fsm.ClusterName, collector fsm.CollectorID) spool.Condition
}

func (r Routes) pauseOf(cluster fsm.ClusterName, collector fsm.CollectorID) spool.Condition {
	if r.Paused == nil {
		return spool.Condition{}
	}
	return r.Paused(cluster, collector)
}

// AwaitsWorker reports whether a cluster is a pool in which no worker takes new files. Its files are then claimed for the
// unassigned queue, where they age and can be cancelled like any other job.
func (r Routes) AwaitsWorker(name fsm.ClusterName) bool {
	cl := r.Table.Clusters[name]
	takesFiles := func(c fsm.Collector) bool { return c.State != fsm.StateDraining }
	if cl.Mode != fsm.ModeOne || slices.ContainsFunc(cl.Collectors, takesFiles) {
		return false
	}
	return r.Table.InvitesWorkers(name) || slices.Contains(r.Pools, name)
}

// ForCopier returns the routes of a copied directory.
func (r Routes) ForCopier() copydir.Routes {
	out := copydir.Routes{Selection: r.Selection, Urgent: r.Urgent, Targets: map[string][]string{}, Listed: map[string]bool{}}
	for name, cl := range r.Table.Clusters {
		for _, c := range cl.Collectors {
			out.Listed[outbox.QueueName(string(name), "")] = true
			out.Listed[outbox.QueueName(string(name), string(c.ID))] = true
		}
	}
	for _, name := range r.Selectable() {
		unassigned := outbox.QueueName(string(name), "")
		out.Targets[unassigned] = copyTargets(r.Table.Clusters[name])
		if r.AwaitsWorker(name) {
			out.Targets[unassigned] = []string{unassigned}
			out.Listed[unassigned] = true
			out.EmptyPools = append(out.EmptyPools, unassigned)
		}
	}
	out.Admit = func(f intake.File) (routed intake.File) {
		routed.To, routed.Reason = r.unassignedRecipients(f, out.Targets)
		return routed
	}
	return out
}

// Selectable returns the clusters that the rules may choose.
func (r Routes) Selectable() []fsm.ClusterName {
	if named := r.Rules.Named(); len(named) > 0 {
		return named
	}
	return r.Table.Names()
}

func copyTargets(cl fsm.Cluster) (targets []string) {
	for _, c := range cl.Collectors {
		switch {
		case c.State == fsm.StateDraining:
		case routing.IsAll(cl.Mode):
			targets = append(targets, outbox.QueueName(string(cl.Name), string(c.ID)))
		default:
			return []string{outbox.QueueName(string(cl.Name), "")}
		}
	}
	return targets
}

// unassignedRecipients is like router.recipients, but leaves the choice of collectors open.
func (r Routes) unassignedRecipients(f intake.File, targets map[string][]string) (to []intake.Recipient, _ intake.Reason) {
	clusters, reason := r.Rules.Clusters(f.Name, f.Stat.Size)
	for _, name := range clusters {
		unassigned := intake.Recipient{Queue: outbox.QueueName(string(name), "")}
		switch cl, isKnown := r.Table.Clusters[name]; {
		case !isKnown:
			return nil, reasonUnknownCluster(name)
		case len(cl.Collectors) == 0 && len(targets[unassigned.Queue]) == 0:
			return nil, reasonNoCollectors(name)
		case len(targets[unassigned.Queue]) == 0:
			return nil, reasonAllDraining(name)
		case !slices.Contains(to, unassigned):
			to = append(to, unassigned)
		}
	}
	return to, reason
}
