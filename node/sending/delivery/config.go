package delivery

import (
	"log/slog"
	"net/netip"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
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
	// MaySplit is set unless the rules send all files to the same clusters.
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
