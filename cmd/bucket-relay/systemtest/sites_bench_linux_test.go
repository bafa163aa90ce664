package systemtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/tunnel"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	relaynet "github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// BenchmarkFleet measures one member process with idle sites. Each site has a token, a tunnel, the default
// heartbeat of a minute, and a collector in one cluster that all sites share. Run it with -benchtime 1x.
// BUCKET_RELAY_IDLE changes the idle period, which by default contains one poll of every site.
//
// The sites run in this process. They use a node's real credentials, polls, backoffs and tunnels, but
// have no spools.
func BenchmarkFleet(b *testing.B) {
	idlePeriod := 64 * time.Second
	if d, err := time.ParseDuration(os.Getenv("BUCKET_RELAY_IDLE")); err == nil {
		idlePeriod = d
	}
	for _, count := range []int{100, 1000} {
		b.Run(fmt.Sprint("sites=", count), func(b *testing.B) {
			f := startFleet(b, count)
			pid := f.hub.cmd.Process.Pid
			cost, writes := costOf(b, pid), f.raftIndex()
			<-time.After(idlePeriod) // the measurement itself
			b.ReportMetric(100*float64(costOf(b, pid).cpu-cost.cpu)/float64(idlePeriod), "%core")
			b.ReportMetric(procValue(b, pid, "status", "VmRSS:")/1024, "MiB")
			b.ReportMetric(f.raftIndex()-writes, "raft-writes")
			b.ReportMetric(f.hub.ownMetric("process_open_fds"), "descriptors")
			b.ReportMetric(f.hub.ownMetric("go_memstats_next_gc_bytes")/(1<<20), "heap-goal-MiB")
			b.ReportMetric(f.hub.ownMetric("go_memstats_stack_inuse_bytes")/(1<<20), "stack-MiB")

			written := procValue(b, pid, "io", "wchar:")
			f.hub.mustChange("drain", "till-0")
			<-time.After(time.Second) // for any responses to the other sites
			saved := len(mustRead(b, filepath.Join(f.hub.dataDir(), datadir.TableFile)))
			b.ReportMetric((procValue(b, pid, "io", "wchar:")-written-float64(saved))/1024, "KiB/change") // to sockets and to raft's log

			f.hub.kill()
			began := time.Now()
			f.hub.start()
			f.awaitAll(began)
			b.ReportMetric(time.Since(began).Seconds(), "s-to-return")
			b.ReportMetric(procValue(b, f.hub.cmd.Process.Pid, "status", "VmHWM:")/1024, "peak-MiB-returning")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkRegistration measures a member's CPU time while sites join one after another. Run it with -benchtime 1x.
func BenchmarkRegistration(b *testing.B) {
	for _, count := range []int{250, 1000} {
		b.Run(fmt.Sprint("sites=", count), func(b *testing.B) {
			f := startFleet(b, count)
			b.ReportMetric(1000*costOf(b, f.hub.cmd.Process.Pid).cpu.Seconds()/float64(count), "CPU-ms/site")
		})
	}
}

// BenchmarkJobsOfAFleet measures `jobs --all` with a job at every site. The sites reject the query at once. A site that
// hangs would add the timeout of the command.
func BenchmarkJobsOfAFleet(b *testing.B) {
	f := startFleet(b, 1000)
	f.hub.mustChange("clusters", "set", "centre", "--mode", "one")
	f.hub.mustChange("invite", "farm", "--work", "centre")
	for b.Loop() {
		out, _ := f.hub.mustChange("jobs", "--all")
		if !strings.Contains(out, " 1000 ") {
			b.Fatalf("the list lacks jobs:\n%s", out)
		}
	}
}

// TestSimulatedSitesReturnAfterARestart keeps the benchmark working.
func TestSimulatedSitesReturnAfterARestart(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := startFleet(t, 5)
	f.hub.kill()
	began := time.Now()
	f.hub.start()
	f.awaitAll(began)
}

// simulatedFleet is a member process and its simulated sites.
type simulatedFleet struct {
	t     testing.TB
	hub   *node
	sites []*simulatedSite
}

func startFleet(t testing.TB, count int) *simulatedFleet {
	t.Helper()
	w := newWorld(t)
	f, key := &simulatedFleet{t: t, hub: w.member("hub", w.netInbox("centre", "centre"), w.outbox("shops", "shops", "compress: always"))}, w.networkKey("key")
	bootstrapTogether(f.hub)
	withKey(key, f.hub)
	f.hub.startReady()
	began := time.Now()
	for i := range count {
		name := fmt.Sprint("shop-", i)
		dir := w.mkdir(name)
		w.writeFile(filepath.Join(dir, "relay.yaml"), fmt.Sprintf(
			"name: %s\ndata_dir: %q\nnetwork: { servers: [ %q ], token_file: %q, tunnel: true }\ncollectors: [ { id: till-%d, cluster: shops, spool: %q } ]\n",
			name, w.mkdir(name+"/data"), strings.Replace(f.hub.admin, "http:", "https:", 1), w.siteToken(key, name, "send:centre", "collect:shops"), i, w.mkdir(name+"/in")))
		site, err := openSimulatedSite(t, filepath.Join(dir, "relay.yaml"))
		if err != nil {
			t.Fatal(err)
		}
		f.sites = append(f.sites, site)
	}
	f.awaitAll(began)
	return f
}

// awaitAll waits until every site has a tunnel and a collector, and has polled since the given time.
func (f *simulatedFleet) awaitAll(since time.Time) {
	f.t.Helper()
	pollCommand(f.t, "all sites", func() (bool, string) {
		if i := slices.IndexFunc(f.sites, func(s *simulatedSite) bool { return s.tunnel.States()[0].Err != nil }); i >= 0 {
			return false, fmt.Sprintf("the tunnel of site %d: %v", i, f.sites[i].tunnel.States()[0].Err)
		}
		sites, _ := f.hub.sites()
		sites = slices.DeleteFunc(sites, func(s httpapi.Site) bool {
			return s.LastContact.Before(since) || len(s.Collectors) == 0 || s.Version == ""
		})
		return len(sites) == len(f.sites), fmt.Sprintf("%d are complete\n%s", len(sites), f.hub.tail())
	})
}

// raftIndex returns the index of the last command that the member has applied.
func (f *simulatedFleet) raftIndex() float64 {
	return f.hub.ownMetric("relay_network_raft_applied_index")
}

// ownMetric returns the value of a metric without labels. The node must have a network key.
func (n *node) ownMetric(name string) float64 {
	n.w.t.Helper()
	client, token := n.httpsClient(), mustRead(n.w.t, filepath.Join(n.dataDir(), "token"))
	defer client.CloseIdleConnections()
	_, metrics := n.requestWithToken(client, strings.TrimSpace(token), "GET", n.https("/metrics"), "")
	return numberAfter(n.w.t, metrics, "\n"+name+" ")
}

// procValue returns a number from a file in /proc/PID.
func procValue(t testing.TB, pid int, file, label string) float64 {
	t.Helper()
	return numberAfter(t, mustRead(t, fmt.Sprintf("/proc/%d/%s", pid, file)), label)
}

func numberAfter(t testing.TB, text, label string) float64 {
	t.Helper()
	_, rest, _ := strings.Cut(text, label)
	n, err := strconv.ParseFloat(append(strings.Fields(rest), "")[0], 64)
	if err != nil {
		t.Fatalf("no number after %q: %v", label, err)
	}
	return n
}

// simulatedSite is the network side of a client node. It implements network.Host.
type simulatedSite struct {
	t         testing.TB
	access    *access.Control
	tunnel    *tunnel.Site
	cfg       config.Config
	networkID func() string
	endpoints tunnel.Endpoints
}

// openSimulatedSite starts a site that runs until the test ends.
func openSimulatedSite(t testing.TB, file string) (*simulatedSite, error) {
	cfg, err := config.Load(file, func(string) string { return "" }, config.Overrides{})
	if err != nil {
		return nil, err
	}
	id, err := datadir.OpenIdentity(cfg.DataDir, cfg.Name)
	if err != nil {
		return nil, err
	}
	s, log := &simulatedSite{t: t, cfg: cfg}, slog.New(slog.DiscardHandler)
	s.access, err = access.Open(access.Config{Name: cfg.Name, DataDir: cfg.DataDir, Identity: id, Settings: access.Settings{Security: cfg.Security}, Logger: log})
	if err != nil {
		return nil, err
	}
	n, err := relaynet.New(cfg, id, s, log, s.access.Guard(), s.access.Outgoing())
	if err != nil {
		return nil, err
	}
	s.access.Attach(n)
	s.networkID = n.ID
	n.ReportWith(healthySite(cfg.Name))
	s.tunnel = tunnel.NewSite(tunnel.SiteConfig{
		NodeID: id.Get().NodeID, Servers: cfg.Network.Servers, Access: s.access.Outgoing(), Interval: cfg.Network.Heartbeat,
		Ready: s.access.CertificateErr, Resumed: n.Resumed, Endpoints: &s.endpoints,
	})
	var loops sync.WaitGroup
	t.Cleanup(func() { // t.Context has ended
		loops.Wait()
		n.StopRegistering()
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	if err := errors.Join(n.Open(t.Context(), ""), n.Collectors.Add(t.Context(), cfg.Collectors[0])); err != nil {
		return nil, err
	}
	n.Collectors.StartRegistering()
	loops.Go(func() { s.access.CertificateLoop(t.Context(), n) })
	loops.Go(func() { s.tunnel.Run(t.Context()) })
	return s, nil
}

func (s *simulatedSite) OpenCollector(context.Context, config.Collector, fsm.CollectorID) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, nil
}
func (s *simulatedSite) RegistrationErr(string) error      { return s.access.CertificateErr() }
func (s *simulatedSite) ShownToken(context.Context) string { return "" }
func (s *simulatedSite) ToMembers() *dial.Machine          { return nil }
func (s *simulatedSite) DownChanged()                      {}
func (s *simulatedSite) Flowing() []string                 { return nil }
func (s *simulatedSite) Fail(err error)                    { s.t.Error(err) }

// healthySite is the source of reports for a simulated site of that name. Its state never changes.
type healthySite string

func (name healthySite) Sampled() (httpapi.SiteReport, <-chan struct{}) {
	ok := httpapi.SiteState{Status: httpapi.StatusOK}
	return httpapi.SiteReport{
		Name: string(name), Version: "simulated", SiteState: ok, Sends: []httpapi.SiteQueue{{Cluster: "centre"}},
		Spools: []httpapi.SiteSpool{{Name: "out", Kind: httpapi.KindOutbox, SiteState: ok}, {Name: "in", Kind: httpapi.KindInbox, SiteState: ok}},
		Jobs:   httpapi.SiteStagesOf([]httpapi.Stage{{Cluster: "centre", Unfinished: 1}}),
	}, nil
}

func (healthySite) Refresh() {}
