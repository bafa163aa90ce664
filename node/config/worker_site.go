package config

import (
	"regexp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// WorkerSite describes the node of `bucket-relay work`, which has no configuration file. All paths are absolute.
type WorkerSite struct {
	Name      string
	DataDir   string
	TokenFile string
	Servers   []string // as network.servers
	Proxy     string   // as network.proxy

	Inbox   string
	Collect string // the cluster of the jobs
	Tries   int    // see Collector.Tries

	Outbox string
	Send   []string // the cluster of the results, if there is one
}

// workerHeartbeat is shorter than a site's default, so that the members soon notice that a worker has vanished.
const workerHeartbeat = 10 * time.Second

// Config returns the node's configuration. Like [Load], it reads the token and inspects the directories, and it reports
// invalid settings as [Problems]. It ignores the environment.
func (w WorkerSite) Config() (Config, error) {
	c := defaultConfig(func(string) string { return "" })
	c.source.system = message.ThisSystem
	c.source.reload = w.Config
	c.Name = w.Name
	c.DataDir = w.DataDir
	c.HTTP = "127.0.0.1:0"
	c.Log.HistoryBytes = minHistory // the senders have the lasting history, and a worker's directory must not grow
	c.Security.TokenFile = w.TokenFile
	c.Network.Servers = w.Servers
	c.Network.Proxy = Secret(w.Proxy)
	c.Network.Tunnel = true
	c.Network.Heartbeat = workerHeartbeat
	c.Collectors = []Collector{w.collector()}
	for _, cluster := range w.Send {
		u, err := w.uploader(fsm.ClusterName(cluster))
		if err != nil {
			return Config{}, Problems{{Message: "cluster " + quote(cluster) + " is not a valid name", Remedy: remedyIdent}}
		}
		c.Uploaders = append(c.Uploaders, u)
	}

	problems := c.loadToken()
	if all := c.probeDirectories(strictProbeTimeout); slices.ContainsFunc(c.spoolPaths(), all.isHung) {
		c.source.probes = all
	}
	problems = append(problems, c.check()...)
	if len(problems) > 0 {
		return Config{}, problems
	}
	c = c.WithRights(c.rights())
	c.Warnings = c.FindWarnings()
	return c, nil
}

func (w WorkerSite) collector() Collector {
	col := defaultCollector()
	col.Cluster = fsm.ClusterName(w.Collect)
	col.Address = defaultAddress
	col.Spool = w.Inbox
	col.Subdirectories = true
	col.Worker = true
	col.Acknowledge = AcknowledgeProcessed
	col.MaxUnfinished = UnfinishedAuto
	col.IsOfWork = true
	col.Tries = w.Tries
	return col
}

// uploader fails if the name of the cluster is invalid.
func (w WorkerSite) uploader(cluster fsm.ClusterName) (Uploader, error) {
	rules, err := routing.NewRules(routing.Rule{Match: regexp.MustCompile(""), Clusters: []fsm.ClusterName{cluster}})
	if err != nil {
		return Uploader{}, err
	}
	u := defaultUploader()
	u.Name = w.Outbox
	u.Spool = w.Outbox
	u.Nexthop = rules
	u.Subdirectories = true
	u.Ready = "rename"
	u.FinalNames = regexp.MustCompile(".") // a result is complete when it appears, whatever its name
	return u, nil
}
