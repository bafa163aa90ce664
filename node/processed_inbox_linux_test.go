package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// retainingPair is a sender with the outbox "out" and a collector with the inbox "in", on two nodes.
type retainingPair struct{ sender, collector *twoRelays }

// newRetainingPair returns a pair whose collector has the unread files a and b, which the sender retains.
func newRetainingPair(t *testing.T) retainingPair {
	t.Helper()
	p := retainingPair{&twoRelays{t: t, dir: t.TempDir()}, &twoRelays{t: t, dir: t.TempDir()}}
	if !config.SupportsProcessed(p.collector.dir) {
		t.Skip("the file system has no extended attributes")
	}
	p.sender.must(errors.Join(os.Mkdir(p.sender.path("out"), 0o750), os.Mkdir(p.collector.path("in"), 0o750)))
	table := fmt.Sprintf("clusters: { c: [ { id: in, address: 127.0.0.1, port: %d } ] }\n", nodetest.FreePort(t))
	nodetest.MustWrite(t, p.sender.path("static.yaml"), table)
	nodetest.MustWrite(t, p.collector.path("static.yaml"), table)
	nodetest.MustWrite(t, p.sender.path("relay.yaml"), staticNodeSettings+`uploaders: [ { spool: out, name: out, nexthop: '"c"' } ]`)
	p.configure(config.AcknowledgeProcessed)
	p.collector.start()
	p.sender.start()
	p.send("a")
	p.send("b")
	p.awaitRetained(2)
	return p
}

const staticNodeSettings = "data_dir: data\nhttp: 127.0.0.1:0\nnetwork: { static: static.yaml }\n"

func (p retainingPair) configure(setting config.Acknowledge) {
	nodetest.MustWrite(p.collector.t, p.collector.path("relay.yaml"),
		fmt.Sprintf("%scollectors: [ { spool: in, id: in, cluster: c, acknowledge: %s } ]\n", staticNodeSettings, setting))
}

// send waits until a new file is in the inbox.
func (p retainingPair) send(name string) {
	p.sender.t.Helper()
	nodetest.MustWrite(p.sender.t, p.sender.path(name), name)
	p.sender.must(os.Rename(p.sender.path(name), p.sender.path("out/"+name)))
	p.awaitFiles(name)
}

func (p retainingPair) awaitFiles(names ...string) {
	p.sender.t.Helper()
	for _, name := range names {
		awaitFile(p.sender.t, p.sender.Node, p.collector.path("in/"+name), name)
	}
}

// awaitRetained waits until the sender has delivered all its files and retains n of them.
func (p retainingPair) awaitRetained(n int) {
	p.sender.t.Helper()
	nodetest.Eventually(p.sender.t, fmt.Sprint(n, " retained files"), func() (bool, string) {
		s := p.sender.Spools().Spools[0]
		return s.Retained.Files == n && s.Queued+s.InFlight == 0, fmt.Sprintf("%+v", s)
	})
}

// wantOnly checks that the inbox has no other files, such as a duplicate a~2.
func (p retainingPair) wantOnly(names string) {
	p.sender.t.Helper()
	entries, err := os.ReadDir(p.collector.path("in"))
	p.sender.must(err)
	var got []string
	for _, e := range entries[1:] { // .relay sorts first
		got = append(got, e.Name())
	}
	if strings.Join(got, " ") != names {
		p.sender.t.Errorf("the inbox has %q, want %q", got, names)
	}
}

// processA removes the file a as a consumer would. The sender must finish that file and keep b.
func (p retainingPair) processA() {
	p.sender.t.Helper()
	p.sender.must(os.Remove(p.collector.path("in/a")))
	p.awaitRetained(1)
	p.wantOnly("b")
}

func TestReplacedInboxOfARunningNodeIsRefilled(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newRetainingPair(t)
		in := p.collector.path("in")
		p.sender.must(errors.Join(os.Rename(in, in+".old"), removeInUse(t, in+".old"), os.Mkdir(in, 0o750)))
		p.collector.inboxes.Check(t.Context())
		p.awaitFiles("a", "b")
		p.awaitRetained(2)
		p.processA()
	})
}

func TestRetriedLostOutputIsDeliveredAgain(t *testing.T) {
	p := newRetainingPair(t)
	next := p.collector.path("next")
	p.sender.must(os.MkdirAll(next+"/.relay/queues", 0o750)) // looks like the outbox of a node
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	cfg := each.Config{Inbox: p.collector.path("in"), Out: next, Command: []string{"cat"}, Parallel: 1, Tries: 1}
	ended := make(chan error, 1)
	go func() { ended <- each.Run(ctx, t.Context(), cfg) }()
	awaitFile(t, p.sender.Node, next+"/a", "a")
	awaitFile(t, p.sender.Node, next+"/b", "b")
	stop()
	p.sender.must(<-ended)

	p.sender.must(errors.Join(os.RemoveAll(next), os.MkdirAll(next+"/.relay/queues", 0o750)))
	ctx, stop = context.WithCancel(t.Context())
	go func() { ended <- each.Run(ctx, t.Context(), cfg) }()
	defer func() { stop(); p.sender.must(<-ended) }()
	dead := p.collector.inboxes.DeadLetters(func(outbox.DeadEntry) bool { return true })[0]
	nodetest.Eventually(t, "the dead letter", func() (found bool, _ string) {
		p.sender.must(dead.Retry(ctx, func(d httpapi.DeadFile) bool {
			found = found || d.Name == "a"
			return d.Name == "a"
		}))
		return found, ""
	})
	awaitFile(t, p.sender.Node, next+"/a", "a")
	if _, err := os.Stat(next + "/b"); err == nil {
		t.Error("the file b was not retried, but was processed again")
	}
}

func TestChangedInputIsDeliveredAgain(t *testing.T) {
	p := newRetainingPair(t)
	script := `cd "$0"; test $RELAY_NAME = b && exit; test -e id || { echo $RELAY_FILE_ID >id; echo x >"$1"; exit 65; }; ` +
		`test $RELAY_FILE_ID = "$(cat id)" && echo "$(cat "$1") $RELAY_POSSIBLE_DUPLICATE" >new && mv new result`
	cfg := each.Config{Inbox: p.collector.path("in"), Command: []string{"sh", "-c", script, p.collector.dir, "{}"}, Parallel: 1, Tries: 1}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- each.Run(ctx, t.Context(), cfg) }()
	defer func() { stop(); p.sender.must(<-ended) }()
	dead := p.collector.inboxes.DeadLetters(func(outbox.DeadEntry) bool { return true })[0]
	nodetest.Eventually(t, "the dead letter", func() (found bool, _ string) {
		p.sender.must(dead.Retry(ctx, func(httpapi.DeadFile) bool { found = true; return true }))
		return found, ""
	})
	awaitFile(t, p.sender.Node, p.collector.path("result"), "a 1\n")
}

func TestFileThatHasLostItsTagStaysRetainedAfterAFailure(t *testing.T) {
	p := newRetainingPair(t)
	p.sender.must(syscall.Removexattr(p.collector.path("in/a"), "user.bucket-relay.hops"))
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- each.Run(ctx, t.Context(), each.Config{Inbox: p.collector.path("in"), Command: []string{"false"}, Parallel: 1, Tries: 1})
	}()
	defer func() { stop(); p.sender.must(<-ended) }()
	nodetest.Eventually(t, "two failed files", func() (bool, string) {
		retained := p.sender.Spools().Spools[0].Retained
		return retained.Failed == 2, fmt.Sprintf("%+v", retained)
	})
}

func TestReloadSaysThatSendersRefillAMovedInbox(t *testing.T) {
	move := network.Move{Collector: "in", From: "/old", To: "/new"}
	for setting, want := range map[config.Acknowledge]bool{config.AcknowledgePublished: false, config.AcknowledgeProcessed: true} {
		if text := describeMove(move, []config.Collector{{Spool: "/new", Acknowledge: setting}}).String(); strings.Contains(text, "retain") != want {
			t.Errorf("%s: %s", setting, text)
		}
	}
}

func TestRebootedCollectorGetsNoDuplicates(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newRetainingPair(t)
		p.collector.must(p.collector.Close())
		p.collector.start()
		p.processA()
		if counts := p.collector.Spools().Spools[0].Inbox; counts.Published+counts.Duplicates != 0 {
			t.Errorf("the sender repeated files: %+v", counts)
		}
	})
}

func TestHungOrMissingInboxFailsQueries(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newRetainingPair(t)
		in, inboxes := p.collector.path("in"), p.collector.inboxes
		wantUnavailable := func(why string) {
			t.Helper()
			client := transfer.NewClient(transfer.ClientConfig{Access: httpapi.Access{From: simnet.Machine(t)}})
			defer client.Close()
			states, err := client.Ask(t.Context(), link.Endpoint{Address: inboxes.Statuses()[0].Inbox.Address}, "c", []string{"a"})
			if e, ok := errors.AsType[*link.Error](err); !ok || e.Status != http.StatusServiceUnavailable {
				t.Errorf("%s: got %v, %v", why, states, err)
			}
		}
		release := stall(inboxes.Monitor(in))
		wantUnavailable("hung")
		release()
		p.sender.must(os.Rename(in, in+".away"))
		wantUnavailable("missing")
		p.sender.must(os.Rename(in+".away", in))
		p.processA()
	})
}

func TestReloadTurnsAcknowledgeOffAndOn(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newRetainingPair(t)
		p.configure(config.AcknowledgePublished)
		p.collector.reloadFails(0)
		p.awaitRetained(0)
		p.configure(config.AcknowledgeProcessed)
		p.collector.reloadFails(0)
		p.send("c")
		p.awaitRetained(1)
		p.wantOnly("a b c")
	})
}

// A member opens its collector after the table has listed it.
func TestOutboxRecognizesARetainingCollectorThatOpensLater(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := &twoRelays{t: t, dir: t.TempDir()}
		if !config.SupportsProcessed(r.dir) {
			t.Skip("the file system has no extended attributes")
		}
		r.must(errors.Join(os.Mkdir(r.path("a-out"), 0o750), os.Mkdir(r.path("a-in"), 0o750)))
		nodetest.MustWrite(t, r.path("relay.yaml"), `
name: n1
data_dir: data
http: 127.0.0.1:0
raft: 127.0.0.1:0
gossip: 127.0.0.1:0
uploaders: [ { spool: a-out, nexthop: '"a"' } ]
collectors: [ { spool: a-in, cluster: a, acknowledge: processed } ]
`+fmt.Sprintf("network: { collector_port_start: %d }\n", nodetest.FreePort(t)))
		r.start()
		r.relays("a", "1")
		nodetest.Eventually(t, "the outbox knows that the collector is on its node", func() (bool, string) {
			targets := r.Spools().Spools[0].Targets
			return len(targets) == 1 && strings.Contains(targets[0].Unprotected, "runs on this node"), fmt.Sprintf("%+v", targets)
		})
	})
}

// Only the node's own records show that the first directory was away, because it is replaced while the node is stopped.
func TestInboxThatReturnsEmptiedIsRefilled(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		p := newRetainingPair(t)
		in := p.collector.path("in")
		p.sender.must(p.collector.Close())
		p.sender.must(errors.Join(os.Rename(in, in+".first"), os.Mkdir(in, 0o750)))
		p.collector.start()
		p.sender.must(p.collector.Close())
		p.sender.must(errors.Join(os.Remove(in+".first/a"), os.RemoveAll(in), os.Rename(in+".first", in)))
		p.collector.start()
		p.awaitFiles("a", "b")
		p.awaitRetained(2)
		p.processA()
	})
}
