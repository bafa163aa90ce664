//go:build root && linux

package systemtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// namedHost is a network namespace with its own host name, /etc/hosts and working directory.
type namedHost struct {
	t                    *testing.T
	name, namespace, dir string
	node                 *process
}

// shellArgs returns the arguments of ip that run a command line on the host.
func (h *namedHost) shellArgs(line string) []string {
	return []string{
		"netns", "exec", h.namespace, "unshare", "--uts", "env", "-i", "-C", h.dir, "BUCKET_RELAY_DATA_DIR=" + filepath.Join(h.dir, "data"),
		"PATH=" + filepath.Dir(relayBinary(h.t)) + ":" + os.Getenv("PATH"),
		"sh", "-ec", "hostname " + h.name + "; mount --bind hosts /etc/hosts; " + line,
	}
}

func (h *namedHost) start(line string) {
	h.node = startProcess(h.t, filepath.Join(h.dir, "log"), "ip", nil, h.shellArgs("exec "+line)...)
}

// await repeats a command line until it succeeds and its output matches a pattern.
func (h *namedHost) await(line, pattern string) {
	h.t.Helper()
	pollCommand(h.t, h.name+": "+line, func() (bool, string) {
		out, err := exec.Command("ip", h.shellArgs(line)...).CombinedOutput()
		return err == nil && regexp.MustCompile(pattern).Match(out), fmt.Sprint(string(out), err)
	})
}

// formingLine returns the first command with a prefix in the manual's section on forming a network.
func formingLine(t *testing.T, prefix string) string {
	t.Helper()
	_, section, _ := strings.Cut(manualPage(t, "tasks/network.md"), "## Forming a network")
	match := regexp.MustCompile(`(?m)^\$ (?:sudo )?(` + regexp.QuoteMeta(prefix) + `.*)`).FindStringSubmatch(section)
	if match == nil {
		t.Fatalf("the manual has no command %q", prefix)
	}
	return match[1]
}

// publicHosts returns Debian hosts that have a public address, Docker's bridge and the same network key.
func publicHosts(t *testing.T, count int) (all []*namedHost) {
	w, network := newWorld(t), newHosts(t, count)
	for i, namespace := range network.names {
		name := fmt.Sprint("n", i+1)
		h := &namedHost{t: t, name: name, namespace: namespace, dir: w.mkdir(name)}
		names := "127.0.0.1 localhost\n127.0.1.1 " + name + "\n"
		for j := range count {
			if j != i {
				names += fmt.Sprintf("11.0.0.%d n%[1]d\n", j+1)
			}
		}
		nodetest.MustWrite(t, filepath.Join(h.dir, "hosts"), names)
		h.run(fmt.Sprintf("ip addr flush eth0; ip addr add 11.0.0.%d/24 dev eth0; ip route add default via 11.0.0.254", i+1))
		h.run("ip link add docker0 up type veth peer name veth0; ip link set veth0 up; ip addr add 172.17.0.1/16 dev docker0")
		t.Cleanup(func() { network.run("sh", "-c", "ip netns pids "+namespace+" | xargs -r kill -KILL") }) // --start detaches the node
		all = append(all, h)
	}
	all[0].run(formingLine(t, "(umask"))
	for _, h := range all[1:] {
		h.run("cp -p ../n1/network.key .")
	}
	return all
}

// run runs a command line once, and returns its output. The line must succeed.
func (h *namedHost) run(line string) string {
	h.t.Helper()
	out, err := exec.Command("ip", h.shellArgs(line)...).CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s: %s: %v\n%s", h.name, line, err, out)
	}
	return string(out)
}

// ownPaths keeps init out of the machine's directories.
const ownPaths = " --config etc/relay.yaml --dir srv --data-dir data --user root"

func TestTheSameInitFormsANetwork(t *testing.T) {
	tier.Gate(t)
	waitingSlots.parallel(t)
	all, line := publicHosts(t, 4), formingLine(t, "bucket-relay init")+ownPaths
	n1, n2, n3, n4 := all[0], all[1], all[2], all[3]
	const worker = " --collect work --mode one"
	for _, step := range []struct {
		host       *namedHost
		line, want string
	}{
		{n3, line + worker, "needs more members"},
		{n3, line + worker, "already configured"},
		{n1, line + " --send work", "needs more members"},
		{n2, line + worker, "is ready"},
		{n2, line + worker, "already configured"},
		{n4, strings.Replace(line, "--bootstrap-expect 3", "", 1), "is ready"},
	} {
		if out := step.host.run(step.line); !strings.Contains(out, step.want) {
			t.Fatalf("%s: %s: the output lacks %q:\n%s", step.host.name, step.line, step.want, out)
		}
	}
	n1.await("bucket-relay clusters", `work +one`)
	n1.await("bucket-relay members", `(?m)^n4 .*11\.0\.0\.4`)
	n2.await("cat data/node.json", `"generation": 1\b`) // the repetition has not restarted the node
	if out := n4.run(strings.Replace(line, "--start", "--collect work --mode all --force", 1)); strings.Contains(out, "new node") {
		t.Errorf("--force with the same network key: %s", out)
	}
}

func TestFirstMemberDoesNotAdvertiseDockersBridge(t *testing.T) {
	tier.Gate(t)
	waitingSlots.parallel(t)
	all := publicHosts(t, 2)
	all[1].run("ip route del default")
	for i, h := range all {
		h.run("bucket-relay init --start" + ownPaths)
		if out, want := h.run("bucket-relay members"), fmt.Sprintf("11.0.0.%d:10090", i+1); !strings.Contains(out, want) {
			t.Errorf("%s does not advertise %s:\n%s", h.name, want, out)
		}
	}
}

// The peers know the private address, and a firewall may close the address of the default route.
func TestFirstMemberKeepsTheAddressThatLeadsToItsPeers(t *testing.T) {
	tier.Gate(t)
	waitingSlots.parallel(t)
	all := publicHosts(t, 2)
	n1, n2 := all[0], all[1]
	n1.run("bucket-relay init --key-file network.key" + ownPaths)
	n1.start("bucket-relay start --config etc/relay.yaml")
	n2.run("bucket-relay init --join n1 --key-file network.key --start" + ownPaths)
	n1.await("bucket-relay members", `(?m)^n2 .*nonvoter`)
	n1.node.stop()
	n1.run("ip route replace default via 172.17.0.254")
	n1.start("bucket-relay start --config etc/relay.yaml")
	n1.await("bucket-relay members", `(?m)^n1 .* 11\.0\.0\.1:10090`)
}

func TestThreeHostsNeedOnlyOneLineOfStart(t *testing.T) {
	tier.Gate(t)
	waitingSlots.parallel(t)
	newKey, start := formingLine(t, "(umask"), formingLine(t, "bucket-relay start")
	const curl = `curl -u ":$(bucket-relay token new --read)" http://127.0.0.1:10088/v1/health`
	w, network := newWorld(t), newHosts(t, 3)
	var all []*namedHost
	for i, namespace := range network.names {
		name := fmt.Sprint("n", i+1)
		h := &namedHost{t: t, name: name, namespace: namespace, dir: w.mkdir(name)}
		nodetest.MustWrite(t, filepath.Join(h.dir, "hosts"), "127.0.0.1 localhost\n")
		nodetest.MustWrite(t, filepath.Join(h.dir, "relay.yaml"), "uploaders: [ { spool: out, nexthop: [ { match: '', cluster: all } ] } ]\n"+
			"collectors: [ { cluster: all, spool: in } ]\n")
		all = append(all, h)
	}
	n1, n2, n3 := all[0], all[1], all[2]
	entry := func(i int) string { return fmt.Sprintf("echo %s n%d >> hosts; ", network.ip(i), i+1) }
	n1.await("echo 127.0.1.1 n1 >> hosts", "") // as on Debian; the other names do not resolve yet
	n2.await("echo 127.0.1.1 n2 >> hosts; "+entry(0)+entry(1)+entry(2), "")
	n3.await(entry(0)+entry(1)+entry(2), "")
	n1.await(newKey, "")
	n1.await("cp -p network.key ../n2; cp -p network.key ../n3", "")

	n1.start(start)
	n1.await("bucket-relay members", "n1")
	n1.await(entry(1)+entry(2), "")
	n2.start(start)
	n1.await("bucket-relay members", `(?m)^n2 `)
	n3.start(start)
	for _, h := range all {
		h.await(curl, `"failure_tolerance": ?1`)
		h.await("bucket-relay status --check", `^BUCKET-RELAY OK.*\nadvice: no outboxes.*\n$`)
	}
	n2.await("curl -s -w '%{http_code}' http://n3:10088/v1/health", `40[13]$`)

	for _, h := range all {
		h.node.kill()
		h.await("mkdir in out", "")
		h.start(start + " --config relay.yaml")
	}
	for _, h := range all {
		h.await("bucket-relay collectors", `(?s)(n\d:101.*){3}`)
		h.await("echo "+h.name+" > new; mv new out/"+h.name, "")
	}
	for _, h := range all {
		h.await("cat in/*", "^n1\nn2\nn3\n$")
	}

	n1.node.kill()
	n2.await("bucket-relay clusters set other --mode one", "")
	n2.await("echo later > new; mv new out/later", "")
	n3.await("cat in/later", "later")
	n1.start(start + " --config relay.yaml")
	n1.await("cat in/later", "later")

	n3.await("bucket-relay add --config relay.yaml --collect other=added", "")
	n1.await("bucket-relay collectors", `(?s)(n\d:101.*){4}`)
}
