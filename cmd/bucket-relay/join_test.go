package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// mustRunMember runs a single member with a new network key, and returns its URL and data directory.
func mustRunMember(t *testing.T) (url, dataDir string) {
	t.Helper()
	dir := t.TempDir()
	file, dataDir := filepath.Join(dir, "relay.yaml"), filepath.Join(dir, "data")
	args := []string{"init", "n1", "--config", file, "--dir", dir, "--data-dir", dataDir, "--advertise", "127.0.0.1"}
	for _, flag := range []string{"--http", "--raft", "--gossip"} {
		args = append(args, flag, "127.0.0.1:0")
	}
	if got := runLocal(t, args...); got.code != 0 {
		t.Fatal(got.err)
	}
	cfg, err := node.Load(file, func(string) string { return "" }, node.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(t.Context(), cfg, "test", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	nodetest.Eventually(t, "a ready member of a network", func() (bool, string) {
		status := n.Status()
		return status.Ready, status.Reason
	})
	return "https://" + n.Addr(), dataDir
}

// connectProxy serves CONNECT for one destination and the credentials me:secret.
func connectProxy(t *testing.T, destination string) (hostPort string, tunnels *atomic.Int64) {
	tunnels = new(atomic.Int64)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "Basic bWU6c2VjcmV0" || r.Host != destination {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		far, err := (&net.Dialer{}).DialContext(r.Context(), "tcp", destination)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer func() { _ = far.Close() }()
		near, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		tunnels.Add(1)
		_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			_, _ = io.Copy(near, far)
			_ = near.Close()
		}()
		_, _ = io.Copy(far, near)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String(), tunnels
}

// joinWith runs join in a new directory. After a failure, the directory must be empty.
func joinWith(t *testing.T, inv setup.Invitation, args ...string) (got outcome, configuration string) {
	t.Helper()
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "invitation")
	nodetest.MustWrite(t, file, inv.Text())
	got = runLocal(t, append([]string{"join", file, "--config", filepath.Join(dir, "relay.yaml"), "--dir", dir, "--data-dir", filepath.Join(dir, "data"), "--http", "127.0.0.1:0"}, args...)...)
	if entries, err := os.ReadDir(dir); err != nil || got.code != 0 && len(entries) > 0 {
		t.Errorf("a failed join left %v, %v", entries, err)
	}
	if output := got.out + got.err; strings.Contains(output, "secret") || inv.Token != "" && strings.Contains(output, inv.Token) {
		t.Errorf("the output contains a credential: %s", output)
	}
	text, _ := os.ReadFile(filepath.Join(dir, "relay.yaml")) // missing after a failure
	return got, string(text)
}

func TestJoinVerifiesTheServers(t *testing.T) {
	server, dataDir := mustRunMember(t)
	stranger, _ := mustRunMember(t)
	t.Setenv("BUCKET_RELAY_DATA_DIR", dataDir)
	var made struct {
		Invitation string `json:"invitation"`
		TokenID    string `json:"token_id"`
	}
	if got := runLocal(t, "invite", "truck-17", "--send", "tracking", "--json", "--addr", server); json.Unmarshal([]byte(got.out), &made) != nil {
		t.Fatalf("invite: %+v", got)
	}
	inv, err := setup.Parse(made.Invitation)
	if err != nil {
		t.Fatal(err)
	}
	if _, token, err := keyring.FromToken(inv.Token); err != nil || token.Holder != "truck-17" || !slices.Equal(token.Scopes, []string{"send:tracking"}) {
		t.Errorf("the token is %+v, %v", token, err)
	}
	through := func(servers ...string) setup.Invitation {
		other := inv
		other.Servers = servers
		return other
	}
	down := fmt.Sprintf("https://127.0.0.1:%d", nodetest.FreePort(t))
	via, tunnels := connectProxy(t, strings.TrimPrefix(server, "https://"))
	member := setup.Invitation{Name: "n2", Servers: inv.Servers, Seeds: []string{"127.0.0.1:1"}, Keys: keyring.NewKey(time.Now()).Secret()}
	for _, tc := range []struct {
		inv            setup.Invitation
		flag           string
		code           int
		stderr, config string
	}{
		{through(stranger), "--json", 1, "another network", ""},
		{member, "--json", 1, "another network", ""},
		{through(down), "--json", 1, "no server could be verified", ""},
		{through(down), "--offline", 0, "", "tunnel: true"},
		{through(down, server), "--json", 0, "warning: " + down, "tunnel: true"},
		{inv, "--proxy=http://me:secret@" + via, 0, "", "me:secret@" + via},
		{inv, "--proxy=http://me:wrongsecret@" + via, 1, "denied", ""},
		{inv, "--proxy=socks5://me:secret@" + via, 2, "not the URL of an HTTP proxy", ""},
	} {
		got, configuration := joinWith(t, tc.inv, tc.flag)
		if got.code != tc.code || !strings.Contains(got.err, tc.stderr) || !strings.Contains(configuration, tc.config) {
			t.Errorf("%v %s: got %+v and\n%s", tc.inv.Servers, tc.flag, got, configuration)
		}
	}
	checkFallbacks(t, through(down), stranger, server)
	if tunnels.Load() == 0 {
		t.Error("join did not use the proxy")
	}
	checkRenewal(t, through(down), server, stranger, "http://me:secret@"+via, tunnels)
	runLocal(t, "token", "revoke", made.TokenID, "--addr", server).check(t, 0, "token "+made.TokenID+" is revoked")
	nodetest.Eventually(t, "the rejection of the invitation", func() (bool, string) {
		got, _ := joinWith(t, inv)
		return got.code == 1 && strings.Contains(got.err, "the network rejects the invitation"), got.err
	})
}

// checkFallbacks checks that join replaces an unreachable server with the fallback that belongs to its network.
func checkFallbacks(t *testing.T, inv setup.Invitation, stranger, server string) {
	t.Helper()
	inv.Fallbacks = map[string][]string{inv.Servers[0]: {stranger, server}}
	if got, configuration := joinWith(t, inv, "--verbose"); got.code != 0 || !strings.Contains(got.err, "will use "+server) || !strings.Contains(configuration, fmt.Sprintf("servers: [%q]", server)) {
		t.Errorf("with a working fallback: got %+v and\n%s", got, configuration)
	}
	inv.Fallbacks[inv.Servers[0]] = []string{stranger}
	if got, _ := joinWith(t, inv); got.code != 1 || !strings.Contains(got.err, "also tried "+stranger) {
		t.Errorf("with a fallback in another network: got %+v", got)
	}
}

// checkRenewal checks that --renew verifies a token with the servers and the proxy of the configuration.
func checkRenewal(t *testing.T, inv setup.Invitation, server, stranger, proxy string, tunnels *atomic.Int64) {
	t.Helper()
	dir := t.TempDir()
	file, configuration := filepath.Join(dir, "invitation"), filepath.Join(dir, "relay.yaml")
	nodetest.MustWrite(t, file, inv.Text())
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte(inv.Token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	renew := func(route string) outcome {
		nodetest.MustWrite(t, configuration, fmt.Sprintf("name: %s\ndata_dir: %q\nnetwork: { token_file: token, %s }\n", inv.Name, filepath.Join(dir, "data"), route))
		return runLocal(t, "join", file, "--renew", "--config", configuration)
	}
	before := tunnels.Load()
	if got := renew(fmt.Sprintf("servers: [%q], proxy: %q", server, proxy)); got.code != 0 || tunnels.Load() == before {
		t.Errorf("behind a proxy: %+v", got)
	}
	if got := renew(fmt.Sprintf("servers: [%q]", stranger)); got.code != 1 || !strings.Contains(got.err, "another network") {
		t.Errorf("in another network: %+v", got)
	}
}

func TestSitesAreSpreadOverTheMembers(t *testing.T) {
	members := []httpapi.Member{{HTTP: "n1:1"}, {HTTP: "n2:1"}, {HTTP: "n3:1"}}
	load := map[string]int{}
	for i := range 300 {
		servers := httpapi.ChooseServers(members, fmt.Sprint("truck-", i), httpapi.SiteServers)
		if len(servers) != 2 || servers[0] == servers[1] {
			t.Fatalf("got %v", servers)
		}
		load[servers[0]]++
	}
	for _, m := range members {
		if load["https://"+m.HTTP] < 70 {
			t.Errorf("got %v", load)
		}
	}
}

func TestInvitationInAnArgumentIsNeverPrinted(t *testing.T) {
	text := setup.Invitation{Name: "shop", Token: strings.Repeat("secret", 20)}.Text()
	for _, args := range [][]string{
		{"join", `"` + text + `"`}, {"join", " " + text}, {"join", "```\n" + text + "\n```"}, {"join", text[1:]}, {"join", text[60:]},
		{"join", "--proxy=" + text}, {"join", "--" + text}, {"join", text[:60], text[60:]}, {text}, {"start", "--config", text},
	} {
		got := runLocal(t, args...)
		if got.code != 2 || strings.Contains(got.out+got.err, text[70:90]) || !strings.Contains(got.err, "in a file or on standard input") {
			t.Errorf("%.30q: exit code %d: %s%s", args, got.code, got.out, got.err)
		}
	}
}
