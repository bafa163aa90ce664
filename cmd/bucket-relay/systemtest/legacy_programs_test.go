package systemtest

import (
	"fmt"
	"maps"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// These tests run the real Node.js programs, and are skipped if those are missing.

// legacyPrograms runs the Node.js programs in lib, with their configurations and logs in dir.
type legacyPrograms struct {
	t   testing.TB
	lib string
	dir string
	n   int
}

// newLegacyPrograms finds the checkout of bucket-relay for Node.js, which must have lib and node_modules.
func newLegacyPrograms(t testing.TB) *legacyPrograms {
	t.Helper()
	tier.Full(t)
	tier.NoRace(t)
	dir := os.Getenv("BUCKET_RELAY_ORIGINAL")
	if dir == "" {
		dir = filepath.Join(repoRoot, "..", "shared", "original")
		if _, err := os.Stat(dir); os.IsNotExist(err) {
			t.Skip(tier.NoLegacyPrograms)
		}
	}
	lib, err := filepath.Abs(filepath.Join(dir, "lib"))
	if err == nil {
		_, err = os.Stat(filepath.Join(lib, "bucket-network.js"))
	}
	if err != nil {
		t.Skipf("needs bucket-relay for Node.js in the directory BUCKET_RELAY_ORIGINAL: %v", err)
	}
	if _, err := exec.LookPath("node"); err != nil {
		t.Skipf("needs Node.js: %v", err)
	}
	return &legacyPrograms{t: t, lib: lib, dir: t.TempDir()}
}

// run starts one of the programs with a configuration in JavaScript.
func (o *legacyPrograms) run(program, config string, args ...string) *process {
	o.t.Helper()
	o.n++
	base := filepath.Join(o.dir, fmt.Sprintf("%s-%d", program, o.n))
	if err := os.WriteFile(base+".js", []byte("module.exports = {"+config+"};"), 0o600); err != nil {
		o.t.Fatal(err)
	}
	args = append([]string{filepath.Join(o.lib, program+".js"), base + ".js"}, args...)
	return startProcess(o.t, base+".log", "node", nil, args...)
}

// network starts a Node.js network server and returns its URL.
func (o *legacyPrograms) network() string {
	o.t.Helper()
	port := freePort(o.t)
	p := o.run("bucket-network", fmt.Sprintf("server:{port:%d}, clusters:{port:{start:%d}}", port, freePort(o.t)))
	server := "http://127.0.0.1:" + strconv.Itoa(port)
	nodetest.Within(o.t, waitLimit, "the Node.js network server", func() (bool, string) {
		status, _ := httpGet(o.t.Context(), server+"/clusters")
		return status == 200, p.output()
	})
	return server
}

// collector starts a Node.js collector and returns its inbox and process. An empty heartbeat
// disables heartbeats.
func (o *legacyPrograms) collector(server, cluster, heartbeat string, port int) (dir string, p *process) {
	o.t.Helper()
	dir = o.t.TempDir()
	return dir, o.run("bucket-collector", fmt.Sprintf(
		"address:'127.0.0.1', port:%d, spool:%q, log:console.log, network:{server:%q, cluster:%q, heatbeat:%q}",
		port, dir, server, cluster, heartbeat))
}

// awaitListening waits until a Node.js collector listens, and returns its port.
func awaitListening(t testing.TB, p *process) (port int) {
	t.Helper()
	nodetest.Within(t, waitLimit, "the Node.js collector to listen", func() (bool, string) {
		_, text, found := strings.Cut(p.output(), "listening on port:")
		port, _ = strconv.Atoi(strings.TrimSpace(strings.SplitN(text, "\n", 2)[0]))
		return found && strings.Contains(text, "\n"), p.output()
	})
	return port
}

// uploader starts a Node.js uploader that sends all files to one cluster.
func (o *legacyPrograms) uploader(server, cluster string) (dir string, p *process) {
	o.t.Helper()
	dir = o.t.TempDir()
	return dir, o.uploaderOf(dir, server, cluster)
}

// uploaderOf is uploader for an existing directory.
func (o *legacyPrograms) uploaderOf(dir, server, cluster string) *process {
	o.t.Helper()
	return o.run("bucket-uploader", fmt.Sprintf(
		"spool:%q, cron_time:'* * * * * *', filter:(f)=>f, nexthop:()=>%q, log:console.log, network:{server:%q, heatbeat:'* * * * * *'}",
		dir, cluster, server+"/"))
}

// dropNamed puts files of these names into an outbox, each with its name as content.
func dropNamed(t testing.TB, dir string, names []string) {
	t.Helper()
	outside := t.TempDir()
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(outside, "file"), []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(outside, "file"), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
}

// awaitNamed waits until an inbox has the files of dropNamed and no others.
func awaitNamed(t testing.TB, dir string, names []string) {
	t.Helper()
	want := map[string]string{}
	for _, name := range names {
		want[name] = name
	}
	nodetest.Within(t, waitLimit, "files in "+dir, func() (bool, string) {
		got := map[string]string{}
		entries, err := os.ReadDir(dir)
		for _, e := range entries {
			if !strings.HasPrefix(e.Name(), ".") {
				body, _ := os.ReadFile(filepath.Join(dir, e.Name())) // the file may just have been renamed
				got[e.Name()] = string(body)
			}
		}
		return maps.Equal(got, want), fmt.Sprintf("%q, %v", got, err)
	})
}

// A current uploader and collector use the Node.js network server, which gives every Node.js
// collector the ID "undefined".
func TestNodeJSNetworkServer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	o, w := newLegacyPrograms(t), newWorld(t)
	server := o.network()
	toC, toD, in := w.outbox("c", "c"), w.outbox("d", "d"), w.netInbox("ours", "c")
	in.port = freePort(t)
	up, down := w.client("up", nil, toC, toD), w.client("down", nil, in)
	for _, n := range []*node{up, down} {
		n.net.servers = []string{server}
	}
	inC, pc := o.collector(server, "c", "* * * * * *", freePort(t))
	inD, pd := o.collector(server, "d", "", freePort(t))
	portC, portD := awaitListening(t, pc), awaitListening(t, pd)
	startAll(up, down)
	up.awaitCollector("ours")
	up.awaitCollector(fmt.Sprintf("c-127.0.0.1-%d", portC))
	up.awaitCollector(fmt.Sprintf("d-127.0.0.1-%d", portD))
	names := []string{"a", "b", "c", "d"}
	for _, out := range []*outbox{toC, toD} {
		dropNamed(t, out.dir, names)
		out.awaitEmpty(waitLimit)
	}
	for _, dir := range []string{inC, inD, in.dir} {
		awaitNamed(t, dir, names)
	}
	if status, body := down.httpDo("POST", "/v1/leave", ""); status/100 != 2 {
		t.Fatalf("leave: %d %s", status, body)
	}
	if code := down.awaitEnd(waitLimit).ExitCode(); code != 0 {
		t.Errorf("exit code %d\n%s", code, down.tail())
	}
	awaitRemoved(t, waitLimit, "ours", up)
}

// Before the first upload of a large copied file, the sender asks what the collector is. The collector must survive that.
func TestNodeJSCollectorGetsALargeCopiedFile(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	o, w := newLegacyPrograms(t), newWorld(t)
	inbox, collector := o.collector(o.network(), "c", "", freePort(t))
	w.cluster("c").add("legacy", awaitListening(t, collector))
	copied := w.mkdir("copied")
	out := w.outbox("out", "c", fmt.Sprintf("copy: %q", copied))
	w.node("up", out).startReady()
	w.writeFile(filepath.Join(copied, "dump"), strings.Repeat("x", lentSize))
	nodetest.Within(t, waitLimit, "the whole file", func() (bool, string) {
		st, err := os.Stat(filepath.Join(inbox, "dump"))
		return err == nil && st.Size() == lentSize, collector.tail()
	})
	out.awaitEmpty(waitLimit)
	if names := listFiles(t, inbox); len(names) != 1 || !collector.running() {
		t.Errorf("the inbox has %q\n%s", names, collector.tail())
	}
}

// The Node.js programs join a current network. The test covers a network without a leader, a
// cluster without collectors, and a request with an unknown Host header.
func TestNodeJSProgramsInANetwork(t *testing.T) {
	tier.Full(t)
	tier.Gate(t)
	t.Parallel()
	o, w := newLegacyPrograms(t), newWorld(t)
	nodes, out, _ := newHeartbeatTrio(w)
	out.nexthop = "[ { match: '', cluster: legacy } ]"
	nodes[0].start()
	nodetest.Within(t, waitLimit, "a node without a leader", func() (bool, string) {
		status, body := httpGet(t.Context(), nodes[0].admin+"/healthz")
		return status == 200, body
	})
	port := freePort(t)
	beating, p := o.collector(nodes[0].admin, "legacy", "* * * * * *", port)
	startAll(nodes[1:]...)
	nodes[0].awaitReady()
	if got := awaitListening(t, p); got != port {
		t.Errorf("the collector listens on port %d, want %d", got, port)
	}
	mute, p := o.collector(nodes[1].admin, "legacy", "", freePort(t))
	awaitListening(t, p)
	nodes[0].mustSetCluster("empty", "all")
	box, up := o.uploader(nodes[2].admin, "empty")
	dropNamed(t, box, []string{"a"})
	nodetest.Within(t, waitLimit, "the Node.js uploader to retry", func() (bool, string) {
		return strings.Count(up.output(), "nexthop not defined") > 2, up.output()
	})
	latecomer, p := o.collector(nodes[2].admin, "empty", "", freePort(t))
	awaitListening(t, p)
	awaitNamed(t, latecomer, []string{"a"})
	nodetest.Within(t, waitLimit, "two collectors", func() (bool, string) {
		table := legacyClusters(t, nodes[0].admin)
		return len(table["legacy"]) == 2, fmt.Sprint(table)
	})
	dropNamed(t, out.dir, []string{"b", "c"})
	awaitNamed(t, beating, []string{"b", "c"})
	awaitNamed(t, mute, []string{"b", "c"})

	behind, err := url.Parse(nodes[0].admin)
	if err != nil {
		t.Fatal(err)
	}
	foreign := serveHTTP(t, &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(behind)
		r.Out.Host = "foreign.example"
	}})
	_, refused := o.collector(fmt.Sprintf("http://127.0.0.1:%d", foreign), "legacy", "", freePort(t))
	if code := refused.awaitEnd(waitLimit).ExitCode(); code == 0 {
		t.Errorf("a rejected collector exited with code 0:\n%s", refused.output())
	}
}

// File names that survive a transfer between two Node.js programs must also survive when either
// side is current.
func TestNodeJSFileNamesArePreserved(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	names := []string{
		"plain.json", "a(b)", "c,d;e", "it's!", "[x]", "100%", "a%20b", "%zz", "%2F", "what?", "?x=y&z", "a#b", `q"<>^{|}` + "`",
		"a+b@c:d$*~=&", `back\slash`, "?", "a??b",
	}
	o, w := newLegacyPrograms(t), newWorld(t)
	toLegacy, toOurs := w.outbox("a", "legacy"), w.outbox("b", "ours")
	in := w.inbox("ours", "ours")
	server := o.network()
	port := freePort(t)
	w.cluster("legacy").add("legacy", port)
	legacyInbox, p := o.collector(server, "legacy", "", port)
	awaitListening(t, p)
	for _, n := range []*node{w.node("down", in), w.node("up", toLegacy, toOurs)} {
		n.startReady()
	}
	if status, body := httpGet(t.Context(), fmt.Sprintf("%s/register?cluster=ours&id=ours&address=127.0.0.1&port=%d", server, in.port)); status != 200 {
		t.Fatalf("%d %s", status, body)
	}
	legacyToLegacy, _ := o.uploader(server, "legacy")
	legacyToOurs, _ := o.uploader(server, "ours")
	for _, pair := range []struct{ what, from, to string }{
		{"legacy to legacy", legacyToLegacy, legacyInbox},
		{"legacy to current", legacyToOurs, in.dir},
		{"current to legacy", toLegacy.dir, legacyInbox},
		{"current to current", toOurs.dir, in.dir},
	} {
		t.Run(pair.what, func(t *testing.T) {
			dropNamed(t, pair.from, names)
			awaitNamed(t, pair.to, names)
			for _, name := range names {
				if err := os.Remove(filepath.Join(pair.to, name)); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// After a downgrade, the Node.js programs deliver the files that were waiting in queues.
func TestNodeJSUploaderTakesOverUnpackedQueues(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	o, w := newLegacyPrograms(t), newWorld(t)
	out := w.outbox("out", "c")
	port := freePort(t)
	w.cluster("c").add("c1", port) // nothing listens there yet
	n := w.node("n", out)
	n.startReady()
	names := []string{"a", "b(1)", "c%"}
	dropNamed(t, out.dir, names)
	out.awaitClaimed(len(names))
	n.stop()
	p := startProcess(t, filepath.Join(t.TempDir(), "unpack.log"), relayBinary(t), nil, "queue", "unpack", out.dir)
	if code := p.awaitEnd(waitLimit).ExitCode(); code != 0 {
		t.Fatalf("unpack: %d\n%s", code, p.output())
	}
	if err := os.Rename(filepath.Join(out.dir, ".relay"), filepath.Join(t.TempDir(), "relay")); err != nil {
		t.Fatal(err)
	}
	server := o.network()
	in, p := o.collector(server, "c", "", port)
	awaitListening(t, p)
	o.uploaderOf(out.dir, server, "c")
	awaitNamed(t, in, names)
}
