package modeltest

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/backup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// Every node sends its files to the cluster prices, and has an inbox for it. The cluster has mode all. The first site
// also copies a directory to the cluster lists, for which every site has an inbox that replaces files.
const (
	nodeSettings = `
name: %[1]s
data_dir: data
uploaders:
  - { spool: out, nexthop: '"prices"' }
`
	authorSettings = `  - { copy: source, nexthop: '"lists"' }`
	// The short dead_after lets every longer absence pass it.
	memberSettings = nodeSettings + `
advertise: %[1]s
http: 0.0.0.0:10088
raft: 0.0.0.0:10089
gossip: 0.0.0.0:10090
network: { key_file: secret, dead_after: 1m, %[2]s }
collectors: [ { cluster: prices, spool: in, address: 0.0.0.0 } ]
`
	siteSettings = nodeSettings + `%[2]s
network: { token_file: secret, tunnel: true, servers: [ "https://hub:10088" ] }
collectors: [ { cluster: prices, spool: in }, { cluster: lists, spool: lists, on_conflict: replace } ]
`
)

// world is a network as init, invite and join set it up.
type world struct {
	*simnet.Network
	t              *testing.T
	began          time.Time
	members, sites []*machine
	ledger         ledger
}

// machine is a host with its node and its disk.
type machine struct {
	*node.Node // nil while it is stopped
	world      *world
	name, dir  string
	settings   string
	secret     string
	token      string           // id of a site's token
	isLost     bool             // the disk is gone, and there is no successor yet
	backups    []backup.Archive // oldest first
	snapshot   string           // a copy of dir; "" if there is none
	syncDelay  atomic.Int64     // of raft's store, as a time.Duration
}

// newWorld starts the members hub, n2 and n3 and the named sites, and takes a backup of each member.
func newWorld(t *testing.T, sites ...string) *world {
	t.Helper()
	w := &world{Network: simnet.Of(t), t: t, began: time.Now()}
	key := keyring.NewKey(time.Now()).Secret()
	hub := w.addMachine("hub", key, fmt.Sprintf(memberSettings, "hub", "bootstrap_once: true"))
	w.must(os.Mkdir(hub.path("data"), 0o750))
	nodetest.MustWrite(t, hub.path("data", datadir.PermitFile), "")
	w.members = []*machine{hub}
	for _, name := range []string{"n2", "n3"} {
		w.members = append(w.members, w.addMachine(name, key, fmt.Sprintf(memberSettings, name, `join: [ "hub:10090" ]`)))
	}
	w.start(w.members...)
	w.await("three voters", func() bool {
		return !slices.ContainsFunc(w.members, func(m *machine) bool {
			role := m.Status().Role
			return role != httpapi.RoleLeader && role != httpapi.RoleVoter
		})
	})
	scopes := []string{"send:prices", "collect:prices", "send:lists", "collect:lists"}
	for i, name := range sites {
		copied := ""
		if i == 0 {
			copied = authorSettings
		}
		token, err := hub.client().NewToken(t.Context(), httpapi.TokenRequest{Site: name, Valid: "8760h", Scopes: scopes})
		w.must(err)
		site := w.addMachine(name, token.Text, fmt.Sprintf(siteSettings, name, copied))
		w.must(errors.Join(os.Mkdir(site.path("source"), 0o750), os.Mkdir(site.path("lists"), 0o750)))
		site.token, w.sites = token.ID, append(w.sites, site)
	}
	w.start(w.sites...)
	w.await("all inboxes", func() bool {
		return !slices.ContainsFunc(w.all(), func(m *machine) bool { return len(m.Table().Clusters["prices"].Collectors) < len(w.all()) })
	})
	w.pass(15 * time.Second) // the sites learn and test the addresses of the members
	for _, m := range w.members {
		w.must(m.saveBackup())
	}
	return w
}

func (w *world) addMachine(name, secret, settings string) *machine {
	m := &machine{world: w, name: name, dir: w.t.TempDir(), settings: settings, secret: secret}
	w.Host(name) // the name resolves before the node starts
	m.install()
	w.t.Cleanup(m.stop)
	return m
}

func (w *world) all() []*machine { return slices.Concat(w.members, w.sites) }

// named returns the machine with a name, or nil.
func (w *world) named(name string) *machine {
	if i := slices.IndexFunc(w.all(), func(m *machine) bool { return m.name == name }); i >= 0 {
		return w.all()[i]
	}
	return nil
}

func running(machines []*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(machines), func(m *machine) bool { return m.Node == nil })
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) logf(format string, args ...any) {
	w.t.Helper()
	w.t.Logf("%9v %s", time.Since(w.began).Round(time.Second), fmt.Sprintf(format, args...))
}

// pass lets time pass, and keeps the ledger current.
func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	for _, m := range w.all() {
		w.ledger.observe(m)
	}
}

// await fails the test unless done reports true within two minutes.
func (w *world) await(what string, done func() bool) {
	w.t.Helper()
	nodetest.Within(w.t, 2*time.Minute, what, func() (bool, string) {
		if done() {
			return true, ""
		}
		w.pass(time.Second)
		return false, w.describe()
	})
}

// describe returns the status of each running node.
func (w *world) describe() (text string) {
	for _, m := range running(w.all()) {
		st := m.Status()
		text += fmt.Sprintf("\n%s: %s, generation %d, index %d, %s %s; %s", m.name, st.Role, st.NetworkGeneration, st.Index, st.Status, st.Why, st.Remedy)
	}
	return text
}

// start starts the stopped machines that have a disk.
func (w *world) start(machines ...*machine) {
	w.t.Helper()
	for _, m := range machines {
		if m.Node != nil || m.isLost {
			continue
		}
		log := slog.New(slog.DiscardHandler)
		if os.Getenv("BUCKET_RELAY_LOG") != "" {
			log = slog.New(slog.NewTextHandler(w.t.Output(), nil)).With("at", m.name)
		}
		env := node.Environment{Machine: w.Host(m.name).Machine(), Poller: simnet.Poll}
		env.SyncDelay = func() time.Duration { return time.Duration(m.syncDelay.Load()) }
		n, err := env.Open(w.t.Context(), m.config(), "test", log)
		w.must(err)
		m.Node = n
	}
}

func (w *world) stop(machines ...*machine) {
	for _, m := range machines {
		m.stop()
	}
}

func (m *machine) path(names ...string) string {
	return filepath.Join(append([]string{m.dir}, names...)...)
}

func (m *machine) config() config.Config {
	m.world.t.Helper()
	cfg, err := node.Load(m.path("relay.yaml"), func(string) string { return "" }, config.Overrides{})
	m.world.must(err)
	return cfg
}

// install gives an empty disk the machine's configuration and directories.
func (m *machine) install() {
	w := m.world
	w.must(errors.Join(os.Mkdir(m.path("in"), 0o750), os.Mkdir(m.path("out"), 0o750), datadir.WriteSecret(m.path("secret"), m.secret)))
	nodetest.MustWrite(w.t, m.path("relay.yaml"), m.settings)
	m.isLost = false
}

func (m *machine) stop() {
	if m.Node == nil {
		return
	}
	if err := m.Close(); err != nil {
		m.world.t.Errorf("close %s: %v", m.name, err)
	}
	m.world.ledger.observe(m)
	m.Node = nil
}

// reset stops the node and removes its data directory.
func (m *machine) reset() {
	m.stop()
	m.world.must(os.RemoveAll(m.path("data")))
	m.world.ledger.loseTable(m)
}

// lose stops the node and removes everything on its disk.
func (m *machine) lose() {
	m.reset()
	m.world.ledger.loseFiles(m)
	m.world.must(errors.Join(os.RemoveAll(m.dir), os.Mkdir(m.dir, 0o750)))
	m.isLost = true
}

// client returns the client that a command on a running member's machine uses.
func (m *machine) client() *httpapi.Client {
	w := m.world
	w.t.Helper()
	access, err := credentials.FindIn(m.path("data"))
	w.must(err)
	access.From = w.Host(m.name).Machine()
	c, err := httpapi.NewClientWith(access, "127.0.0.1")
	w.must(err)
	w.t.Cleanup(c.Close)
	return c
}

// saveBackup does what `backup save` does.
func (m *machine) saveBackup() error {
	var snapshot bytes.Buffer
	if err := m.client().SaveSnapshot(m.world.t.Context(), &snapshot); err != nil {
		return err
	}
	raft := fmt.Sprint(m.world.Host(m.name).Addr(), ":10089")
	archive, err := backup.Collect(backup.Source{Config: m.config(), NodeID: m.Status().NodeID, Raft: raft, Snapshot: snapshot.Bytes()})
	m.world.must(err)
	m.backups = append(m.backups, archive)
	return nil
}

// restore does what `backup restore --start` does on a machine without a data directory.
func (m *machine) restore(archive backup.Archive, o backup.Options) {
	m.world.t.Helper()
	_, err := archive.Restore(o)
	m.world.must(err)
	m.isLost = false
	m.world.start(m)
}

// recoverNetwork stops the node, does what `recover --yes` does, and starts the node again.
func (m *machine) recoverNetwork(force bool) error {
	w := m.world
	m.stop()
	defer w.start(m)
	_, err := offline.Recover(w.t.Context(), offline.RecoverConfig{DataDir: m.path("data"), Force: force, Machine: w.Host(m.name).Machine()})
	return err
}

// revoke does what `sites revoke` does on this member.
func (m *machine) revoke(site *machine) error {
	_, err := m.client().RevokeSites(m.world.t.Context(), httpapi.SiteRevocation{Sites: []string{site.name}})
	m.world.pass(time.Second)
	return err
}

// drop puts a new file into the outbox, and returns its name.
func (m *machine) drop() string {
	w := m.world
	w.t.Helper()
	name, now := w.ledger.newName(m), time.Now()
	nodetest.MustWrite(w.t, m.path("staged"), name)
	w.must(errors.Join(os.Chtimes(m.path("staged"), now, now), os.Rename(m.path("staged"), m.path("out", name))))
	return name
}
