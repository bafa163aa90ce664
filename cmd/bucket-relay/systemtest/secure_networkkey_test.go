package systemtest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// networkKey generates a network key and returns the path of its file.
func (w *world) networkKey(name string) (path string) {
	w.t.Helper()
	out, err := exec.Command(relayBinary(w.t), "key", "new").Output()
	if err != nil {
		w.t.Fatal(err)
	}
	path = filepath.Join(w.dir, name)
	w.writeFile(path, string(out))
	return path
}

// withKey configures the nodes to use the network key in the file path.
func withKey(path string, nodes ...*node) {
	for _, n := range nodes {
		n.net.options = append(n.net.options, "key_file: "+path)
	}
}

// cli runs a client command with the token in the node's data directory.
func (n *node) cli(args ...string) (out string, err error) {
	text, err := n.cliCommand(args...).CombinedOutput()
	return string(text), err
}

// cliCommand returns the command that cli runs.
func (n *node) cliCommand(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(n.w.t.Context(), relayBinary(n.w.t), append(args, "--addr", strings.TrimPrefix(n.admin, "http://"))...)
	cmd.Env = append(os.Environ(), "BUCKET_RELAY_DATA_DIR="+n.dataDir())
	token := filepath.Join(n.dataDir(), "token")
	if _, err := os.Stat(token); err == nil { // client nodes and the members of an open network have none
		cmd.Env = append(cmd.Env, "BUCKET_RELAY_TOKEN_FILE="+token)
	}
	return cmd
}

// awaitAlive waits until the command members lists that many live members. A busy member can be suspect
// for a moment.
func (n *node) awaitAlive(members int) {
	n.w.t.Helper()
	pollCommand(n.w.t, n.name+" to list all members as alive", func() (bool, string) {
		text, err := n.cli("members")
		return err == nil && strings.Count(text, "alive") == members, text
	})
}

// awaitListed is awaitCollectors for a node with a network key. A file that is claimed earlier
// would not go to these collectors.
func (n *node) awaitListed(ids ...string) {
	n.w.t.Helper()
	pollCommand(n.w.t, n.name+" to know "+strings.Join(ids, ", "), func() (bool, string) {
		text, err := n.cliCommand("collectors", "--json").Output()
		var table httpapi.Clusters // omits the sites' reports, which also name collectors that are not registered yet
		if err := errors.Join(err, json.Unmarshal(text, &table)); err != nil {
			return false, err.Error()
		}
		listed := map[string]bool{}
		for _, cluster := range table.Clusters {
			for _, c := range cluster.Collectors {
				listed[c.ID] = true
			}
		}
		for _, id := range ids {
			if !listed[id] {
				return false, string(text)
			}
		}
		return true, ""
	})
}

func TestThreatNetworkKeyRejectsUnauthenticatedPeers(t *testing.T) {
	tier.Quick(t, "Security")
	t.Parallel()
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	withKey(w.networkKey("key"), nodes...)
	startAll(nodes...)
	nodes[0].awaitListed("c1", "c2")
	mustRelay(t, out, ins, 20)

	nodes[1].awaitAlive(3)
	pollCommand(t, "a trace that covers all members", func() (bool, string) {
		text, _ := nodes[1].cli("trace", "nobody's")
		return strings.Count(text, " has history since ")+strings.Count(text, " has no history") == 3, text
	})
	if status, body := nodes[0].httpGet("/v1/status"); status != http.StatusUnauthorized || !strings.Contains(body, "https://") {
		t.Errorf("a plain request without a token: %d %s", status, body)
	}
	for _, address := range []string{nodes[0].net.gossipAddr(), fmt.Sprintf("%s:%d", nodes[0].net.ip, nodes[0].net.raft)} {
		if response := sendPlaintext(t, address); len(response) != 0 {
			t.Errorf("an unauthenticated connection to %s got the response %q", address, response)
		}
	}

	outsider := w.member("outsider", w.netInbox("c9", "c"))
	joinVia(nodes[0], outsider)
	withKey(w.networkKey("other-key"), outsider)
	outsider.start()
	nodetest.Within(t, waitLimit, "both sides to report different network keys", func() (bool, string) {
		return strings.Contains(outsider.output(), "a different network key") && strings.Contains(nodes[0].output(), "a different network key"), outsider.tail()
	})
	if text, _ := nodes[0].cli("members"); strings.Contains(text, "outsider") {
		t.Errorf("a node with another network key is a member:\n%s", text)
	}
}

// sendPlaintext writes unencrypted bytes and returns everything received until the peer closes.
func sendPlaintext(t *testing.T, address string) []byte {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := conn.Write(bytes.Repeat([]byte{6}, 100)); err != nil {
		t.Fatal(err)
	}
	response, _ := io.ReadAll(conn) // a reset also counts as closing
	return response
}

func TestNodesAddAndRotateANetworkKeyWithoutLoss(t *testing.T) {
	addAndRotateANetworkKey(t, relayBinary)
}

func TestReleasedNodesAddAndRotateANetworkKeyWithoutLoss(t *testing.T) {
	addAndRotateANetworkKey(t, previousBinary)
}

// While files flow, a network gets a network key, starts to reject unencrypted connections, and
// rotates the network key. The nodes start as the given version.
func addAndRotateANetworkKey(t *testing.T, binary func(testing.TB) string) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	for _, n := range nodes {
		n.bin = binary(t)
		n.net.insecure = true
	}
	startAll(nodes...)
	nodes[0].awaitCollectors("c1", "c2")
	readers := []*reader{readInbox(t, ins[0].dir, takeAll), readInbox(t, ins[1].dir, takeAll)}
	f := startFlow(t, out, 1, 5*time.Millisecond)
	flows := func() { // waits for all files dropped so far
		t.Helper()
		for _, r := range readers {
			r.await(waitLimit, f.samples.made())
		}
	}

	first, second := w.networkKey("first"), w.networkKey("second")
	file := func(n *node, keys ...string) {
		var lines []byte
		for _, key := range keys {
			line, err := os.ReadFile(key)
			if err != nil {
				t.Fatal(err)
			}
			lines = append(lines, line...)
		}
		w.writeFile(filepath.Join(w.dir, n.name+".key"), string(lines))
	}
	for _, n := range nodes { // one at a time, while the others still run unencrypted
		file(n, first)
		withKey(filepath.Join(w.dir, n.name+".key"), n)
		n.stop()
		n.bin = ""
		n.startReady()
		flows()
	}
	if status, body := nodes[0].httpGet("/v1/status"); status != http.StatusOK || !strings.Contains(body, "insecure: true") {
		t.Errorf("before it is closed: %d %s", status, body)
	}
	for _, n := range nodes {
		n.net.insecure = false
		n.writeConfig()
		n.sighup("configuration reloaded")
		flows()
	}
	if status, _ := nodes[0].httpGet("/v1/status"); status != http.StatusUnauthorized {
		t.Errorf("a plain request to a closed node got status %d, want 401", status)
	}
	for _, n := range nodes {
		file(n, first, second)
		n.sighup("configuration reloaded")
		flows()
	}
	for _, n := range nodes { // a member keeps the first network key until gossip shows that all have the second
		pollCommand(t, n.name+" to see both network keys on all nodes", func() (bool, string) {
			text, _ := n.cli("key", "status") // fails until the rotation is complete
			return strings.Count(text, "3 of 3 nodes") == 2, text
		})
	}
	for _, n := range nodes {
		file(n, second)
		n.sighup("configuration reloaded")
		flows()
	}
	pollCommand(t, "all nodes to have only the second network key", func() (bool, string) {
		// The leader closes its connections when it removes a network key. A member that cannot ask it for the tokens
		// at that moment keeps the network key and says so, and the operator repeats the reload.
		for _, n := range nodes {
			if status, _ := n.cli("status"); strings.Contains(status, "tokens that only the leader can list") {
				n.sighup("configuration reloaded")
			}
		}
		text, err := nodes[1].cli("key", "status")
		return err == nil && strings.Contains(text, "3 of 3 nodes") && strings.Count(text, "k:") == 1, text
	})
	nodes[2].awaitAlive(3)
	f.checkAll(t, out, readers...)
}
