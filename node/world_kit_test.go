package node

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// world is a network of whole nodes in simulated time. Each node has its own host, the default ports and the default
// timeouts, and all traffic is encrypted.
type world struct {
	*simnet.Network
	t       *testing.T
	members []*resident
}

// resident is a node of a world with its directories, which outlast a stop.
type resident struct {
	*Node // nil while it is stopped
	world *world
	name  string // of the node and of its host
	dir   string // has the outbox "out" and the inbox "in"

	syncDelay atomic.Int64 // a time.Duration; see Environment.SyncDelay
	workTries int          // if positive, the first inbox is that of the command work, with this --tries
	level     int          // see Environment.Level
	version   string
	logged    nodetest.Log // of all its runs
}

// Each node has an inbox for the cluster with its name. Its outbox sends the file NAME.* to the cluster NAME.
const (
	worldNode = `
name: %[1]s
data_dir: data
uploaders: [ { spool: out, nexthop: 'split(name, ".")[0]' } ]
`
	worldMember = worldNode + `
advertise: %[1]s
http: 0.0.0.0:10088
raft: 0.0.0.0:10089
gossip: 0.0.0.0:10090
network: { key_file: secret, join: [ %[2]s ], bootstrap_expect: %[3]d }
collectors: [ { cluster: %[1]s, spool: in, address: 0.0.0.0 } ]
`
	worldSite = worldNode + `
network: { token_file: secret, tunnel: true, servers: [ %[2]s ] }
collectors: [ { cluster: %[1]s, spool: in } ]
`
)

// newWorld starts members with the given names, and waits until they have a leader and know each other's inboxes. Call
// it in [simnet.Test].
func newWorld(t *testing.T, members ...string) *world {
	t.Helper()
	w := &world{Network: simnet.Of(t), t: t}
	key := keyring.NewKey(time.Now()).Secret()
	var seeds []string
	for _, name := range members {
		w.Host(name) // the name resolves before the first member starts
		seeds = append(seeds, fmt.Sprintf(`"%s:%d"`, name, membership.DefaultPort))
	}
	for _, name := range members {
		w.members = append(w.members, w.add(name, key, fmt.Sprintf(worldMember, name, strings.Join(seeds, ", "), len(members))))
	}
	w.awaitLeader(w.members...)
	w.awaitMemberInboxes()
	return w
}

// awaitMemberInboxes waits until each member's table has the inbox of every member.
func (w *world) awaitMemberInboxes() {
	w.t.Helper()
	for _, m := range w.members {
		nodetest.Eventually(w.t, m.name+" knows the inboxes", func() (bool, string) {
			table, _ := m.network.Table()
			isUnknown := func(other *resident) bool { return len(table.Clusters[fsm.ClusterName(other.name)].Collectors) == 0 }
			return !slices.ContainsFunc(w.members, isUnknown), fmt.Sprintf("%+v", table.Clusters)
		})
	}
}

// addSite starts a site behind NAT that may send to every cluster.
func (w *world) addSite(name string) *resident {
	w.t.Helper()
	var servers []string
	for _, m := range w.members {
		servers = append(servers, fmt.Sprintf(`"https://%s:%s"`, m.name, httpapi.DefaultPort))
	}
	site := w.add(name, w.siteToken(name), fmt.Sprintf(worldSite, name, strings.Join(servers, ", ")))
	w.awaitOK(site)
	return site
}

func (w *world) siteToken(name string) string {
	w.t.Helper()
	token, err := w.members[0].adminClient().NewToken(w.t.Context(), httpapi.TokenRequest{Site: name, Valid: "720h", Scopes: []string{"send:*", "collect:" + name}})
	if err != nil {
		w.t.Fatal(err)
	}
	return token.Text
}

func (w *world) add(name, secret, settings string) *resident {
	w.t.Helper()
	r := &resident{world: w, name: name, dir: w.t.TempDir()}
	for _, spool := range []string{"in", "out"} {
		w.must(os.Mkdir(filepath.Join(r.dir, spool), 0o750))
	}
	w.must(datadir.WriteSecret(filepath.Join(r.dir, "secret"), secret))
	nodetest.MustWrite(w.t, filepath.Join(r.dir, "relay.yaml"), settings)
	w.t.Cleanup(r.stop)
	r.start()
	return r
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// awaitLeader waits until the members agree that one of them leads, and returns it.
func (w *world) awaitLeader(members ...*resident) (leader *resident) {
	w.t.Helper()
	nodetest.Eventually(w.t, "a common leader", func() (bool, string) {
		var leaders []string
		for _, m := range members {
			leaders = append(leaders, m.Status().Leader)
		}
		i := slices.IndexFunc(members, func(m *resident) bool { return m.name == leaders[0] })
		if i >= 0 {
			leader = members[i]
		}
		return i >= 0 && len(slices.Compact(leaders)) == 1, fmt.Sprint(leaders)
	})
	return leader
}

// awaitOK waits until the nodes are ready and report no problem.
func (w *world) awaitOK(nodes ...*resident) {
	w.t.Helper()
	for _, r := range nodes {
		nodetest.Eventually(w.t, r.name+" is ok", func() (bool, string) {
			status := r.Status()
			return status.Ready && status.Status == httpapi.StatusOK, fmt.Sprintf("%+v", status)
		})
	}
}

func (r *resident) start() {
	t := r.world.t
	t.Helper()
	env := Environment{Machine: r.world.Host(r.name).Machine(), Poller: simnet.Poll, Level: r.level}
	env.SyncDelay = func() time.Duration { return time.Duration(r.syncDelay.Load()) }
	log := slog.New(slog.NewTextHandler(io.MultiWriter(t.Output(), &r.logged), nil)).With("at", r.name)
	cfg := mustLoadFile(t, filepath.Join(r.dir, "relay.yaml"))
	if r.workTries > 0 {
		cfg.Collectors[0].IsOfWork = true
		cfg.Collectors[0].Tries = r.workTries
	}
	n, err := env.Open(t.Context(), cfg, cmp.Or(r.version, "test"), log)
	r.world.must(err)
	r.Node = n
}

func (r *resident) stop() {
	if r.Node == nil {
		return
	}
	if err := r.Close(); err != nil {
		r.world.t.Errorf("close %s: %v", r.name, err)
	}
	r.Node = nil
}

// editSettings replaces the first occurrence of a text in the configuration file.
func (r *resident) editSettings(old, replacement string) {
	file := filepath.Join(r.dir, "relay.yaml")
	settings, err := os.ReadFile(file)
	r.world.must(err)
	nodetest.MustWrite(r.world.t, file, strings.Replace(string(settings), old, replacement, 1))
}

// adminClient returns a client for the admin API of a member.
func (r *resident) adminClient() *httpapi.Client {
	r.world.t.Helper()
	c, err := httpapi.NewPeerClient(r.access.Outgoing(), r.name)
	r.world.must(err)
	r.world.t.Cleanup(c.Close)
	return c
}

// send puts a file for another node into the outbox. The file contains its label.
func (r *resident) send(to *resident, label string) {
	r.world.t.Helper()
	mustDrop(r.world.t, r.dir, to.name+"."+label, label)
}

// await waits for the file with a label, and removes it from the inbox as a consumer does.
func (r *resident) await(label string) {
	r.world.t.Helper()
	path := filepath.Join(r.dir, "in", r.name+"."+label)
	awaitFile(r.world.t, r.Node, path, label)
	r.world.must(os.Remove(path))
}

// wantEmptyInbox fails the test if the inbox has a file.
func (r *resident) wantEmptyInbox() {
	r.world.t.Helper()
	if files, err := filepath.Glob(filepath.Join(r.dir, "in", r.name+".*")); err != nil || len(files) > 0 {
		r.world.t.Errorf("the inbox of %s has %v, %v", r.name, files, err)
	}
}

// awaitEmptyOutbox waits until no file is queued or in flight.
func (r *resident) awaitEmptyOutbox() {
	r.world.t.Helper()
	nodetest.Eventually(r.world.t, "the outbox of "+r.name+" is empty", func() (bool, string) {
		spools := r.Spools().Spools
		return !slices.ContainsFunc(spools, func(s httpapi.Spool) bool { return s.Queued+s.InFlight > 0 }), fmt.Sprintf("%+v", spools)
	})
}
