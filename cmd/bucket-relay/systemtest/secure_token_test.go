package systemtest

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// mustChange runs a command that changes the network at this node.
func (n *node) mustChange(args ...string) (out, errText string) {
	n.w.t.Helper()
	return runUntilCommitted(n.w.t, func() *exec.Cmd { return n.cliCommand(args...) })
}

// runUntilCommitted runs a command that changes the network. It retries while there is no leader or
// quorum, which can happen on a busy machine.
func runUntilCommitted(t testing.TB, command func() *exec.Cmd) (out, errText string) {
	t.Helper()
	pollCommand(t, "a change of the network", func() (bool, string) {
		var stdout, stderr strings.Builder
		cmd := command()
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		err := cmd.Run()
		if out, errText = stdout.String(), stderr.String(); err != nil && !strings.Contains(errText, "(no-leader)") && !strings.Contains(errText, "(no-quorum)") {
			t.Fatalf("%s: %v\n%s%s", cmd, err, out, errText)
		}
		return err == nil, cmd.String() + ": " + errText
	})
	return out, errText
}

// newToken makes a token at a node.
func (n *node) newToken(args ...string) (id, text string) {
	n.w.t.Helper()
	out, errText := n.mustChange(append([]string{"token", "new", "--json"}, args...)...)
	var made struct{ ID, Token string }
	if err := json.Unmarshal([]byte(out), &made); err != nil || made.Token == "" || strings.Contains(errText, made.Token) {
		n.w.t.Fatalf("token new %q: %v\n%s%s", args, err, out, errText)
	}
	return made.ID, made.Token
}

// httpsClient returns a client that trusts the network's CA and has no credentials.
func (n *node) httpsClient() *http.Client {
	n.w.t.Helper()
	ca, err := n.cliCommand("key", "ca").Output()
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(ca) {
		n.w.t.Fatalf("key ca: %v\n%s", err, ca)
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}}
	n.w.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// requestWithToken sends a request with the token as the basic authentication password, like curl -u.
func (n *node) requestWithToken(client *http.Client, token, method, url, body string) (status int, response string) {
	n.w.t.Helper()
	req, err := http.NewRequestWithContext(n.w.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		n.w.t.Fatal(err)
	}
	if token != "" {
		req.SetBasicAuth("", token)
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(text)
}

func (n *node) https(path string) string {
	return strings.Replace(n.admin, "http://", "https://", 1) + path
}

// The test uses four nodes. The last is outside raft and follows the table over HTTP.
func TestThreatRevokedTokenIsRejectedEverywhere(t *testing.T) {
	tier.Measured(t)
	w := newWorld(t)
	in := w.netInbox("c1", "orders")
	nodes := []*node{w.member("n1", in), w.member("n2"), w.member("n3")}
	bootstrapTogether(nodes...)
	late := w.member("n4")
	joinVia(nodes[0], late)
	for _, n := range append(nodes, late) {
		n.net.options = append(n.net.options, "max_voters: 3")
	}
	nodes = append(nodes, late)
	withKey(w.networkKey("key"), nodes...)
	startAll(nodes[:3]...)
	startAll(late)
	nodes[3].awaitListed("c1")
	pollCommand(t, "n4 to follow", func() (bool, string) {
		text, _ := late.cli("members")
		return strings.Count(text, " follower ") == 1 && strings.Count(text, " voter ") == 2, text
	})

	id, text := late.newToken("--read", "--send", "orders")
	other, otherText := nodes[0].newToken("--admin", "--expires", "2h")
	client := nodes[1].httpsClient()
	expectStatus := func(n *node, token string, want int) string {
		t.Helper()
		status, body := n.requestWithToken(client, token, http.MethodGet, n.https("/v1/status"), "")
		if status != want {
			t.Errorf("%s: %d %s, want %d", n.name, status, body, want)
		}
		return body
	}
	for _, n := range nodes {
		expectStatus(n, text, http.StatusOK)
		expectStatus(n, "", http.StatusUnauthorized)
	}

	// Revocation also ends requests in flight, such as this long poll.
	polled := make(chan string, 1)
	go func() {
		_, response := late.requestWithToken(client, text, http.MethodGet, late.https("/v1/clusters?index=1000000000&wait=5m"), "")
		polled <- response
	}()
	upload := startUpload(t, client, text, nodes[0].collectorURL("c1"))

	revoke := func(id, text string) time.Duration {
		t.Helper()
		nodes[2].mustChange("token", "revoke", id)
		revokedAt := time.Now()
		for _, n := range nodes {
			nodetest.Within(t, waitLimit, n.name+" to refuse the token", func() (bool, string) {
				status, body := n.requestWithToken(client, text, http.MethodGet, n.https("/v1/status"), "")
				return status == http.StatusUnauthorized && strings.Contains(body, "revoked"), body
			})
		}
		return time.Since(revokedAt)
	}
	took := durations{revoke(id, text)}
	nodetest.Within(t, waitLimit, "the requests in flight to end", func() (bool, string) { return len(polled) == 1 && len(upload) == 1, "" })
	if err := <-upload; err == nil {
		t.Error("an upload with a revoked token was accepted")
	}
	for _, n := range nodes {
		expectStatus(n, otherText, http.StatusOK)
	}
	for range 4 {
		took = append(took, revoke(late.newToken("--read")))
	}
	if !took.meets(time.Second) {
		t.Errorf("revoked tokens were refused everywhere after %v", took)
	}

	list, _ := late.mustChange("token", "ls")
	if !strings.Contains(list, id) || !strings.Contains(list, other) || strings.Count(list, "revoked") != len(took) || strings.Contains(list, text) {
		t.Errorf("token ls:\n%s", list)
	}
	pollCommand(t, "the revocation of an unknown token to fail", func() (bool, string) {
		out, err := late.cli("token", "revoke", "0000000000000000")
		return err != nil && strings.Contains(out, "no record"), out
	})

	// The revocation is in the table on disk, so it applies even with all other nodes down.
	for _, n := range nodes {
		n.stop()
	}
	late.start()
	nodetest.Within(t, waitLimit, "n4 alone to refuse the token", func() (bool, string) {
		status, body := late.requestWithToken(client, text, http.MethodGet, late.https("/v1/status"), "")
		return status == http.StatusUnauthorized && strings.Contains(body, "revoked"), body
	})
}

// collectorURL returns the URL at which a collector accepts files.
func (n *node) collectorURL(id string) string {
	n.w.t.Helper()
	out, err := n.cliCommand("clusters", "--json").Output()
	var table netTable
	if err == nil {
		err = json.Unmarshal(out, &table)
	}
	for _, cl := range table.Clusters {
		for _, c := range cl.Collectors {
			if c.ID == id {
				return fmt.Sprintf("https://%s/", net.JoinHostPort(c.Address, strconv.Itoa(c.Port)))
			}
		}
	}
	n.w.t.Fatalf("no collector %s: %v\n%s", id, err, out)
	return ""
}

// startUpload starts an endless upload. The channel receives its result.
func startUpload(t *testing.T, client *http.Client, token, url string) <-chan error {
	t.Helper()
	ended := make(chan error, 1)
	begun := make(chan struct{})
	body, feed := io.Pipe()
	t.Cleanup(func() { _ = feed.Close() })
	go func() {
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			if _, err := feed.Write(make([]byte, 64<<10)); err != nil {
				return
			}
			if i == 10 {
				close(begun)
			}
			<-tick.C
		}
	}()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url+"endless", body)
	if err != nil {
		t.Fatal(err)
	}
	req.SetBasicAuth("", token)
	go func() {
		resp, err := client.Do(req)
		if err == nil {
			text, _ := io.ReadAll(resp.Body)
			_ = resp.Body.Close()
			err = errors.New(string(text))
			if resp.StatusCode/100 == 2 {
				err = nil
			}
		}
		ended <- err
	}()
	select {
	case <-begun:
	case err := <-ended:
		t.Fatalf("the upload ended before the token was revoked: %v", err)
	}
	return ended
}

// The test runs the commands that 'token new' prints.
func TestPrintedCurlCommandWorks(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, program := range []string{"curl", "sh"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	w := newWorld(t)
	in := w.netInbox("c1", "orders")
	n := w.member("n1", in)
	withKey(w.networkKey("key"), n)
	n.startReady()
	n.awaitListed("c1")
	token, errText := n.mustChange("token", "new", "--send", "orders")
	script := "set -e\n"
	for line := range strings.Lines(errText) {
		if strings.HasPrefix(line, "  ") {
			script += strings.Replace(line, "FILE", "hello", 1)
		}
	}
	w.writeFile(filepath.Join(w.dir, "hello"), "hello")
	sh := exec.CommandContext(t.Context(), "sh", "-c", script)
	sh.Dir = w.dir
	sh.Env = append(n.cliCommand().Env, "TOKEN="+strings.TrimSpace(token), "BUCKET_RELAY_ADDR="+strings.TrimPrefix(n.admin, "http://"))
	if out, err := sh.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s\n%s", err, out, script)
	}
	if got, err := os.ReadFile(filepath.Join(in.dir, "hello")); err != nil || string(got) != "hello" {
		t.Errorf("%q arrived, %v; the script was\n%s", got, err, script)
	}
}

// During a rotation, one node has both network keys and the other has only the old one.
func TestTokenCreatedDuringKeyRotationWorksEverywhere(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	ahead, behind := w.member("ahead", w.netInbox("c1", "orders")), w.member("behind")
	ahead.net.expect = 1
	joinVia(ahead, behind)
	before := w.networkKey("key")
	nodetest.Within(t, waitLimit, "the next second, so that the new network key is newer", func() (bool, string) {
		made, err := os.Stat(before)
		return err == nil && time.Now().Unix() > made.ModTime().Unix(), ""
	})
	text := ""
	for _, path := range []string{before, w.networkKey("new-key")} {
		key, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		text += string(key)
	}
	both := filepath.Join(w.dir, "both-keys")
	w.writeFile(both, text)
	withKey(both, ahead)
	withKey(before, behind)
	startAll(ahead, behind)
	pollCommand(t, "both nodes to report their network keys", func() (bool, string) {
		text, _ := ahead.cli("key", "status")
		return strings.Contains(text, "1 of 2 nodes; missing: behind") && strings.Contains(text, "2 of 2 nodes"), text
	})
	_, token := ahead.newToken("--read")
	for _, n := range []*node{ahead, behind} {
		if status, body := n.requestWithToken(ahead.httpsClient(), token, http.MethodGet, n.https("/v1/status"), ""); status != http.StatusOK {
			t.Errorf("%s: %d %s", n.name, status, body)
		}
	}
}
