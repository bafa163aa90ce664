package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// farm is a world whose members have invited workers for the cluster "work". The first member, the hub, sends the jobs
// and receives the results.
type farm struct {
	*world
	hub   *resident
	token httpapi.Token
	jobs  int // submitted so far
}

// farmWorker is a site and an `each`, as the command work composes them. The name of its resident is that of its host.
type farmWorker struct {
	*resident
	farm     *farm
	nodeID   string
	stopEach func()
}

const farmJobTime = time.Second

const farmWorkerNode = `
name: %s
data_dir: data
http: 127.0.0.1:0
network: { token_file: secret, tunnel: true, heartbeat: 10s, servers: [ %s ] }
collectors: [ { cluster: work, spool: in, worker: true, max_unfinished: auto, subdirectories: true } ]
uploaders: [ { spool: out, nexthop: [ { match: '', cluster: %s } ], subdirectories: true, ready: rename } ]
`

// newFarm starts members with the given names, and no worker. Call it in [simnet.Test].
func newFarm(t *testing.T, members ...string) *farm {
	t.Helper()
	w := newWorld(t, members...)
	hub := w.members[0]
	if !config.SupportsProcessed(hub.dir) || !config.SupportsProcessed(disktest.MemDir(t)) {
		t.Skip("the file system has no extended attributes")
	}
	token, err := hub.adminClient().NewToken(t.Context(), httpapi.TokenRequest{
		Site:           "farm",
		Valid:          "720h",
		Scopes:         []string{"collect:work", "send:" + hub.name, fsm.ScopeWork},
		Options:        map[string][]string{"work": {config.OptionWorker}},
		Subdirectories: true,
	})
	w.must(err)
	w.must(hub.adminClient().SetCluster(t.Context(), "work", httpapi.ClusterSpec{Mode: fsm.ModeOne}))
	return &farm{world: w, hub: hub, token: token}
}

// startWorkers starts a new worker on each host, and waits until the hub's table has them all.
func (f *farm) startWorkers(hosts ...string) (workers []*farmWorker) {
	f.t.Helper()
	for _, host := range hosts {
		workers = append(workers, f.startWorker(host))
	}
	for _, w := range workers {
		w.awaitListed(f.hub)
	}
	return workers
}

func (f *farm) startWorker(host string) *farmWorker {
	f.t.Helper()
	r := &resident{world: f.world, name: host, dir: disktest.MemDir(f.t)}
	for _, dir := range []string{"in", "out", "data"} {
		f.must(os.Mkdir(filepath.Join(r.dir, dir), 0o700))
	}
	nodeID, err := access.PrepareNodeID(filepath.Join(r.dir, "data"))
	f.must(err)
	w := &farmWorker{resident: r, farm: f, nodeID: nodeID}
	var servers []string
	for _, m := range f.members {
		servers = append(servers, fmt.Sprintf(`"https://%s:%s"`, m.name, httpapi.DefaultPort))
	}
	f.must(datadir.WriteSecret(filepath.Join(r.dir, "secret"), f.token.Text))
	nodetest.MustWrite(f.t, filepath.Join(r.dir, "relay.yaml"), fmt.Sprintf(farmWorkerNode, w.siteName(), strings.Join(servers, ", "), f.hub.name))
	f.Host(host).SetDelay(200 * time.Microsecond)
	f.t.Cleanup(r.stop)
	r.start()
	w.startEach()
	f.t.Cleanup(func() { w.stopEach() })
	return w
}

// submit gives jobs to the hub.
func (f *farm) submit(jobs int) {
	f.t.Helper()
	for range jobs {
		mustDrop(f.t, f.hub.dir, fmt.Sprint("work.", f.jobs), "job")
		f.jobs++
	}
}

// awaitResults waits until every job has a result in the hub's inbox, and the hub retains no job.
func (f *farm) awaitResults(limit time.Duration) {
	f.t.Helper()
	nodetest.Within(f.t, limit, "the results", func() (bool, string) {
		time.Sleep(time.Second)
		left := f.hub.files("out/.relay/queues/*/*")
		for job := range f.jobs {
			if name := fmt.Sprint("in/work.", job, ".result"); len(f.hub.files(name)) == 0 {
				left = append(left, name)
			}
		}
		return len(left) == 0, fmt.Sprint(left)
	})
}

// awaitNoWorker waits until the running members have no worker in their tables and lists of sites. It fails the test
// if a member raises an alarm in the meantime.
func (f *farm) awaitNoWorker(limit time.Duration) {
	f.t.Helper()
	nodetest.Within(f.t, limit, "the removal of the workers", func() (bool, string) {
		time.Sleep(time.Second)
		var left []string
		for _, m := range f.runningMembers() {
			m.wantNoAlarm()
			left = slices.Concat(left, m.listedWorkers(), m.siteIDs())
		}
		return len(left) == 0, fmt.Sprint(left)
	})
}

func (f *farm) runningMembers() []*resident {
	return slices.DeleteFunc(slices.Clone(f.members), func(m *resident) bool { return m.Node == nil })
}

// listedWorkers returns the node ids of the collectors of the cluster "work" in the node's table.
func (r *resident) listedWorkers() (nodeIDs []string) {
	table, _ := r.network.Table()
	for _, c := range table.Clusters["work"].Collectors {
		nodeIDs = append(nodeIDs, c.Node)
	}
	return nodeIDs
}

func (r *resident) siteIDs() (nodeIDs []string) {
	member, err := r.network.Member()
	r.world.must(err)
	for _, s := range member.Sites().List() {
		nodeIDs = append(nodeIDs, s.NodeID)
	}
	return nodeIDs
}

func (r *resident) wantNoAlarm() {
	t := r.world.t
	t.Helper()
	if status := r.Status(); status.Status != httpapi.StatusOK {
		t.Fatalf("%s has the status %+v", r.name, status.Standing)
	}
}

func (w *farmWorker) siteName() string { return fsm.WorkerName("farm", w.nodeID) }

func (w *farmWorker) awaitListed(at *resident) {
	w.farm.t.Helper()
	nodetest.Within(w.farm.t, 2*time.Minute, w.siteName()+" in the table of "+at.name, func() (bool, string) {
		return slices.Contains(at.listedWorkers(), w.nodeID), fmt.Sprint(w.Worker().Registration())
	})
}

func (w *farmWorker) startEach() {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		cfg := each.Config{Inbox: filepath.Join(w.dir, "in"), To: w, Parallel: 1, Tries: 1, Poller: simnet.Poll}
		if err := each.Run(ctx, ctx, cfg); err != nil {
			w.farm.t.Error(err)
		}
	})
	w.stopEach = func() {
		cancel()
		wg.Wait()
	}
}

// leave stops the worker in the order of the command work.
func (w *farmWorker) leave() {
	t := w.farm.t
	t.Helper()
	w.farm.must(w.Worker().SetDraining(t.Context(), true))
	w.stopEach()
	w.farm.must(w.Worker().Settle(t.Context(), time.Now().Add(time.Minute)))
	w.farm.must(w.Worker().Leave(t.Context()))
	w.stop()
}

// kill stops workers without any further packet, as a power cut does. It ends all cuts of the network.
func (f *farm) kill(workers ...*farmWorker) {
	var wg sync.WaitGroup
	for _, w := range workers {
		f.Isolate(w.name)
		wg.Go(func() {
			w.stopEach()
			w.stop()
		})
	}
	wg.Wait()
	for _, w := range workers {
		f.Reset(w.name, simnet.Anywhere)
	}
	f.Heal()
}

// Deliver implements remote.Destination. It puts the job's result into the worker's outbox.
func (w *farmWorker) Deliver(ctx context.Context, job *remote.File) (string, error) {
	if !await.Sleep(ctx, farmJobTime) {
		return "", ctx.Err()
	}
	mustDrop(w.farm.t, w.dir, job.Name+".result", w.siteName())
	// A destination cannot have an outbox, so `each` does not wait for this result.
	for len(w.files("out/*.result"))+len(w.files("out/.relay/queues/*/*")) > 0 {
		if !await.Sleep(ctx, 100*time.Millisecond) {
			return "", ctx.Err()
		}
	}
	return job.Name, nil
}

func (*farmWorker) Check(context.Context) error                    { return nil }
func (*farmWorker) Abandon(context.Context, remote.Progress) error { return nil }
