//go:build unix

package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// twoRelays is a node that relays from a-out to a-in and from b-out to b-in.
type twoRelays struct {
	t   *testing.T
	dir string
	*Node
}

func newTwoRelays(t *testing.T) *twoRelays {
	t.Helper()
	r := &twoRelays{t: t, dir: t.TempDir()}
	for _, name := range []string{"a-out", "a-in", "b-out", "b-in"} {
		r.must(os.Mkdir(r.path(name), 0o750))
	}
	nodetest.MustWrite(t, r.path("static.yaml"), fmt.Sprintf("clusters: { a: [ { id: a-in, address: 127.0.0.1, port: %d } ], b: [ { id: b-in, address: 127.0.0.1, port: %d } ] }\n",
		nodetest.FreePort(t), nodetest.FreePort(t)))
	nodetest.MustWrite(t, r.path("relay.yaml"), `
data_dir: data
http: 127.0.0.1:0
network: { static: static.yaml }
uploaders: [ { spool: a-out, name: a-out, nexthop: '"a"' }, { spool: b-out, name: b-out, nexthop: '"b"' } ]
collectors: [ { spool: a-in, id: a-in, cluster: a }, { spool: b-in, id: b-in, cluster: b } ]
`)
	r.start()
	return r
}

func (r *twoRelays) path(name string) string { return filepath.Join(r.dir, name) }

func (r *twoRelays) start() { r.Node = mustOpen(r.t, mustLoadFile(r.t, r.path("relay.yaml"))) }

func (r *twoRelays) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// relays sends a file through the relay "a" or "b".
func (r *twoRelays) relays(which, name string) {
	r.t.Helper()
	nodetest.MustWrite(r.t, r.path(name), name)
	r.must(os.Rename(r.path(name), r.path(which+"-out/"+name)))
	awaitFile(r.t, r.Node, r.path(which+"-in/"+name), name)
}

// reports waits until a spool has the status, and its reason and remedy contain the given texts.
func (r *twoRelays) reports(name, status, reason, remedy string) {
	r.t.Helper()
	nodetest.Eventually(r.t, name+" is "+status, func() (bool, string) {
		spools := r.Spools().Spools
		for _, s := range spools {
			if s.Name == name && s.Status == status && strings.Contains(s.Reason, reason) && strings.Contains(s.Remedy, remedy) {
				return true, ""
			}
		}
		return false, fmt.Sprintf("%+v", spools)
	})
}

// reloadFails reloads the configuration and checks the number of failures.
func (r *twoRelays) reloadFails(want int) {
	r.t.Helper()
	if done, err := r.ReloadFile(r.t.Context()); err != nil || len(done.Failed) != want {
		r.t.Fatalf("reload: %+v, %v; want %d failures", done, err, want)
	}
}

func TestDamagedLedgerStopsOnlyItsInbox(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTwoRelays(t)
		r.must(r.Close())
		r.must(os.Truncate(r.path("a-in/.relay/ledger.db"), 9000))
		r.start()
		r.reports("a-in", httpapi.StatusStuck, "ledger is corrupt", "remove "+r.path("a-in/.relay/ledger-id"))
		r.relays("b", "1")
		r.reloadFails(1)
		r.must(os.Remove(r.path("a-in/.relay/ledger-id")))
		r.reloadFails(0)
		r.relays("a", "2")
		if warnings := strings.Join(r.Status().Warnings, "\n"); !strings.Contains(warnings, "published again") {
			t.Errorf("warnings: %q", warnings)
		}
	})
}

func TestKnownDirectoryThatIsMissingAtTheStartIsAwaited(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"a-in", "a-out"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				r := newTwoRelays(t)
				r.must(r.Close())
				r.must(os.Rename(r.path(name), r.path("away")))
				r.start()
				r.reports(name, httpapi.StatusStuck, "no such file", "mount, restore or create")
				if why := r.reporter.Blocked(); !strings.Contains(why, name) {
					t.Errorf("the readiness probe says %q", why)
				}
				r.relays("b", "1")
				r.reloadFails(1)
				r.must(os.Rename(r.path("away"), r.path(name)))
				r.inboxes.Check(t.Context())
				r.outboxes.Check()
				r.relays("a", "2")
			})
		})
	}
}

// The test cannot unmount anything. Instead it edits the node's records to say that an ordinary
// directory was a mount point, which looks the same as an unmounted file system.
func TestEmptyMountPointIsNotUsed(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"a-in", "a-out"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				r := newTwoRelays(t)
				r.must(r.Close())
				resolved, err := filepath.EvalSymlinks(r.path(name))
				r.must(err)
				saved := mustIndex[datadir.Directory](t, r.path("data"), datadir.DirectoriesFile, "directories")
				r.must(saved.Put(map[string]datadir.Directory{r.path(name): {Mount: resolved, ID: saved.Get(r.path(name)).ID}}))
				r.must(os.Rename(r.path(name), r.path("away")))
				r.must(os.Mkdir(r.path(name), 0o750))
				for range 2 { // a restart does not forget the mount
					r.start()
					r.reports(name, httpapi.StatusWaiting, "is not mounted", "mount it")
					r.must(r.Close())
				}
				r.must(os.Remove(r.path(name))) // fails unless it is still empty
				r.must(os.Rename(r.path("away"), r.path(name)))
				r.start() // the id shows that this is the same directory, although nothing is mounted
				r.relays("a", "1")
			})
		})
	}
}

// stall runs a monitored operation that appears to have begun long ago, until release is called.
func stall(m *disk.Monitor) (release func()) {
	running, released := make(chan struct{}), make(chan struct{})
	done := diskguard.Background(func() { _ = m.Run(func() error { close(running); <-released; return nil }) })
	<-running
	m.Stalled(time.Now().Add(-diskguard.StallTime))
	return func() { close(released); <-done }
}

func TestHungDiskStopsOnlyItsSpool(t *testing.T) {
	tier.Quick(t, "Isolation")
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTwoRelays(t)
		for name, m := range map[string]*disk.Monitor{"a-in": r.inboxes.Monitor(r.path("a-in")), "a-out": r.outboxes.Monitor(r.path("a-out"))} {
			release := stall(m)
			r.reports(name, httpapi.StatusStuck, "the disk does not respond", "kernel log")
			if why := r.reporter.Blocked(); !strings.Contains(why, name) {
				t.Errorf("the readiness probe says %q", why)
			}
			r.relays("b", name+".txt")
			release()
			r.reports(name, httpapi.StatusOK, "", "")
		}
	})
}

func TestHungInboxRejectsNewUploads(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newTwoRelays(t)
		release := stall(r.inboxes.Monitor(r.path("a-in")))
		r.reports("a-in", httpapi.StatusStuck, "the disk does not respond", "")
		nodetest.MustWrite(t, r.path("a-out/file"), "text")
		nodetest.Eventually(t, "the upload is rejected", func() (bool, string) {
			reason := r.Spools().Spools[0].Reason
			return strings.Contains(reason, "(unavailable)"), reason
		})
		release()
		awaitFile(t, r.Node, r.path("a-in/file"), "text")
	})
}

// A member opens a new inbox only after the network has assigned its port.
func TestReloadOfAMemberReportsAnInboxThatDoesNotOpen(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := &twoRelays{t: t, dir: t.TempDir()}
		const member = "name: n1\ndata_dir: data\nhttp: 127.0.0.1:0\nraft: 127.0.0.1:0\ngossip: 127.0.0.1:0\n"
		nodetest.MustWrite(t, r.path("relay.yaml"), member)
		r.start()
		nodetest.Eventually(t, "the node is ready", func() (bool, string) { return r.Status().Ready, r.Status().Reason })
		r.must(os.MkdirAll(r.path("in/.relay"), 0o750))
		r.must(os.Chmod(r.path("in/.relay"), 0o777))
		nodetest.MustWrite(t, r.path("relay.yaml"), member+"collectors: [ { spool: in, id: in, cluster: c } ]\n")
		r.reloadFails(1)
		r.reports("in", httpapi.StatusStuck, "is world-writable", "chmod o-w")
	})
}
