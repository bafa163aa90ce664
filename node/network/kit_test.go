package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/legacy"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/tables"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

var (
	eventually = nodetest.Eventually
	mustWrite  = nodetest.MustWrite
)

// seed is the gossip address of a test's first member. Nothing listens at the port unusedPort.
const (
	seed       = "127.0.0.1:10090"
	unusedPort = 9
)

// testNode is a minimal Host. It serves the admin API, and its collectors do nothing.
type testNode struct {
	*Network
	t      *testing.T
	addr   string
	server *http.Server
	close  func() error
}

func (n *testNode) OpenCollector(context.Context, config.Collector, fsm.CollectorID) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, nil
}
func (n *testNode) ToMembers() *dial.Machine     { return n.machine }
func (n *testNode) DownChanged()                 {}
func (n *testNode) RegistrationErr(string) error { return nil }
func (n *testNode) Flowing() []string            { return nil }
func (n *testNode) Fail(err error)               { n.t.Error(err) }
func (n *testNode) Addr() string                 { return n.addr }
func (n *testNode) Close() error                 { return n.close() }

type shownKey struct{}

func (n *testNode) ShownToken(ctx context.Context) string {
	id, _ := ctx.Value(shownKey{}).(string)
	return id
}

func (n *testNode) Status() httpapi.Status {
	st := httpapi.Status{NodeID: n.id.Get().NodeID, Name: n.cfg.Name}
	st.Reason = n.Network.Status(&st).Reason
	for _, r := range n.Collectors.Registrations() {
		st.Reason = cmp.Or(st.Reason, r.Reason)
	}
	st.Ready = st.Reason == ""
	return st
}

// now returns the node's current table.
func (n *testNode) now() fsm.Table {
	table, _ := n.Table()
	return table
}

// statusAndTable returns the handlers that other nodes need to follow a node.
func statusAndTable(status func() httpapi.Status, cfg tables.Config) admin.Handlers {
	handlers := tables.New(cfg).Handlers()
	handlers["GET /v1/status"] = func(w http.ResponseWriter, _ *admin.Request) error { return admin.WriteJSON(w, status()) }
	return handlers
}

func (n *testNode) mustMember() *Member {
	n.t.Helper()
	m, err := n.Member()
	if err != nil {
		n.t.Fatal(err)
	}
	return m
}

func (n *testNode) mustRecords() access.Records { return access.NewRecords(n.mustMember()) }

func (n *testNode) RecordContact(c httpapi.SiteContact) bool {
	m, err := n.Member()
	return err == nil && m.Sites().RecordContact(c)
}

// siteHandlers returns the handlers for sites. They cannot create tokens.
func (n *testNode) siteHandlers() admin.Handlers {
	if n.isStatic() {
		return nil
	}
	return fleet.Handlers(func() (fleet.Admin, error) {
		m, err := n.Member()
		if err != nil {
			return fleet.Admin{}, err
		}
		return fleet.Admin{Member: m, Sites: m.Sites(), Orphans: m.Orphans(), Records: access.NewRecords(m), MarkLate: func([]httpapi.Site) {}}, nil
	})
}

// tokenRecords returns the handlers to which members forward changes of token records.
func tokenRecords(n *Network) admin.Handlers {
	open := new(access.Control)
	open.Attach(n)
	return open.Tokens().Handlers()
}

// accessOf returns the access of a node or a client on the test's machine.
func accessOf(t *testing.T) httpapi.Access { return httpapi.Access{From: simnet.Machine(t)} }

// mustConnect returns a client for the node's admin API.
func (n *testNode) mustConnect() *httpapi.Client {
	n.t.Helper()
	c, err := httpapi.NewClientWith(accessOf(n.t), n.Addr())
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(c.Close)
	return c
}

// mustOpen opens a node and closes it when the test ends. Call it in [simnet.Test].
func mustOpen(t *testing.T, cfg config.Config, logs ...*slog.Logger) *testNode {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	if len(logs) > 0 {
		log = logs[0]
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.MkdirAll(cfg.DataDir, 0o750))
	id, err := datadir.OpenIdentity(cfg.DataDir, cfg.Name)
	must(err)
	n := &testNode{t: t}
	n.Network, err = New(cfg, id, n, log, nil, accessOf(t))
	must(err)
	ln := simnet.Listen(t, cfg.HTTP)
	n.addr = ln.Addr().String()
	n.server = &http.Server{Handler: admin.New(admin.Config{Logger: log, Reject: legacy.Reject},
		n.Handlers(), n.siteHandlers(), legacy.Handlers(n, n.isStatic()), tokenRecords(n.Network), statusAndTable(n.Status, tables.Config{Network: n, Static: n.isStatic(), RecordContact: n.RecordContact}),
	)}
	var serving sync.WaitGroup
	serving.Go(func() { _ = n.server.Serve(ln) })
	n.close = sync.OnceValue(func() error {
		n.StopRegistering()
		err := errors.Join(n.Network.Close(), n.server.Close(), n.Forget())
		serving.Wait()
		return err
	})
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	must(n.Open(t.Context(), n.addr))
	for _, c := range cfg.Collectors {
		must(n.Collectors.Add(t.Context(), c))
	}
	n.Collectors.StartRegistering()
	return n
}

// memberFile writes the configuration of a member on a loopback address.
func memberFile(t *testing.T, name, gossip, network, more string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "in"), 0o750); err != nil {
		t.Fatal(err)
	}
	host, _, err := net.SplitHostPort(gossip)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "relay.yaml")
	mustWrite(t, file, fmt.Sprintf("name: %s\ndata_dir: %s/data\nhttp: %[3]s:0\nraft: %[3]s:0\ngossip: %[4]s\nnetwork: { %[5]s }\n%[6]s",
		name, dir, host, gossip, network, strings.ReplaceAll(more, "DIR", dir)))
	return file
}

func mustLoadFile(t *testing.T, file string) config.Config {
	t.Helper()
	cfg, err := config.Load(file, func(string) string { return "" }, config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// networkOf returns a Network that has only the given registrars.
func networkOf(rs ...*registrar) *Network {
	n := &Network{deps: deps{log: slog.New(slog.DiscardHandler), tables: newTableStore(fsm.Table{})}}
	n.lifetime, n.end = context.WithCancel(context.Background())
	n.Collectors = &Collectors{deps: n.deps, network: n, lifetime: n.lifetime, registrars: registrarSet{registrars: rs}}
	n.Departure = newDeparture(n.lifetime, n, n.Collectors, &n.work)
	return n
}
