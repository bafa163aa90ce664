package work

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup/launch"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

const memberSettings = `
name: %[1]s
data_dir: data
advertise: %[1]s
http: 0.0.0.0:10088
raft: 0.0.0.0:10089
gossip: 0.0.0.0:10090
network: { key_file: secret, join: [ %[2]s ], bootstrap_expect: %[3]d }`

// member is a member of a farm's network. It has the directories in and out.
type member struct {
	host     string
	settings string // its uploaders and collectors

	farm  *farm
	dir   string
	node  atomic.Pointer[node.Node] // nil while it is stopped
	admin *httpapi.Client
}

func (f *farm) startMembers() {
	f.t.Helper()
	key := keyring.NewKey(time.Now()).Secret()
	for _, m := range f.members {
		m.farm = f
		m.install(key)
		m.start()
		f.t.Cleanup(m.stop)
	}
	for _, m := range f.members {
		m.awaitReady()
	}
}

func (m *member) install(key string) {
	f := m.farm
	f.t.Helper()
	m.dir = f.newDir()
	if !config.SupportsProcessed(m.dir) {
		f.t.Skip("the file system has no extended attributes")
	}
	var seeds []string
	for _, other := range f.members {
		if other != m {
			seeds = append(seeds, other.host+":10090")
		}
	}
	f.must(errors.Join(os.Mkdir(filepath.Join(m.dir, "in"), 0o700), os.Mkdir(filepath.Join(m.dir, "out"), 0o700)))
	f.must(datadir.WriteSecret(filepath.Join(m.dir, "secret"), key))
	settings := fmt.Sprintf(memberSettings, m.host, strings.Join(seeds, ", "), len(f.members)) + m.settings
	nodetest.MustWrite(f.t, filepath.Join(m.dir, "relay.yaml"), settings)
	access, err := launch.InvitedAccess(setup.Plan{Invitation: setup.Invitation{Keys: key}})
	f.must(err)
	access.From = f.Host(m.host).Machine()
	m.admin, err = httpapi.NewClientWith(access, m.host+":10088")
	f.must(err)
	f.t.Cleanup(m.admin.Close)
}

func (m *member) start() {
	f := m.farm
	f.t.Helper()
	cfg, err := node.Load(filepath.Join(m.dir, "relay.yaml"), func(string) string { return "" }, config.Overrides{})
	f.must(err)
	n, err := f.environment(m.host).Open(f.t.Context(), cfg, "test", f.logger(m.host))
	f.must(err)
	m.node.Store(n)
}

func (m *member) awaitReady() {
	m.farm.t.Helper()
	nodetest.Eventually(m.farm.t, "the member "+m.host, func() (bool, string) {
		status := m.node.Load().Status()
		return status.Ready && status.Leader != "", status.Reason
	})
}

func (m *member) stop() {
	if n := m.node.Swap(nil); n != nil {
		m.farm.wantNoError(n.Close())
	}
}

// restart stops or kills the member, and starts it after a pause.
func (m *member) restart(isKilled bool, pause time.Duration) {
	f := m.farm
	defer f.beginOutage(m.host, fmt.Sprint("restarts; killed: ", isKilled), outageDown)()
	if isKilled {
		f.kill(m.host, m.dir, m.stop)
	} else {
		m.stop()
	}
	await.Sleep(f.t.Context(), pause)
	f.reconnect(m.host)
	m.start()
	m.awaitReady()
}

// problem returns "" if a lasting worker is healthy, and has nothing left of any job.
func (m *member) problem() string {
	if standing := m.node.Load().Status().Standing; !isHealthy(standing) {
		return fmt.Sprintf("%+v", standing)
	}
	return strings.Join(slices.Concat(glob(m.dir, "in/job*"), glob(m.dir, "in/.relay/each/*/*job*"), glob(m.dir, "in/.relay/each/*/*/*job*")), " ")
}
