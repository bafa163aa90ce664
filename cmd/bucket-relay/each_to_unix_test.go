//go:build unix

package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

// runInBackground runs a command line until the test ends.
func runInBackground(t *testing.T, args ...string) *nodetest.Log {
	var log nodetest.Log
	ctx, stop := context.WithCancel(t.Context())
	code := make(chan int)
	go func() { code <- run(ctx, args, streams{nil, &log, &log}) }()
	t.Cleanup(func() {
		if stop(); <-code != 0 {
			t.Errorf("%v failed", args)
		}
	})
	return &log
}

// startOrdersNode starts a node with a collector for the cluster orders. It returns the node's address
// and the inbox.
func startOrdersNode(t *testing.T, uploaders string) (address, inbox string) {
	dir, address, port := t.TempDir(), fmt.Sprint("127.0.0.1:", nodetest.FreePort(t)), nodetest.FreePort(t)
	nodetest.MustWrite(t, filepath.Join(dir, "static.yaml"), fmt.Sprintf("clusters: { orders: [ { id: k1, address: 127.0.0.1, port: %d } ] }", port))
	nodetest.MustWrite(t, filepath.Join(dir, "relay.yaml"), fmt.Sprintf(`name: n1
data_dir: %[1]s/data
http: %[2]s
network: { static: %[1]s/static.yaml }
collectors: [ { id: k1, cluster: orders, spool: %[1]s/in, port: %[3]d, address: 127.0.0.1 } ]
%[4]s`, dir, address, port, uploaders))
	if err := os.Mkdir(filepath.Join(dir, "in"), 0o755); err != nil {
		t.Fatal(err)
	}
	runInBackground(t, "start", "--config", filepath.Join(dir, "relay.yaml"))
	awaitOutput(t, "inbox k1", "spools", "--addr", address)
	return address, filepath.Join(dir, "in")
}

func awaitOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	nodetest.Eventually(t, want, func() (bool, string) {
		var out strings.Builder
		run(t.Context(), args, streams{nil, &out, &out})
		return strings.Contains(strings.Join(strings.Fields(out.String()), " "), want), out.String()
	})
}

func TestEachToShowsTheCauseAndTheRemedy(t *testing.T) {
	tier.Full(t) // waits for the node's periodic check
	tier.NoRace(t)
	t.Parallel()
	s := remotetest.FakeS3(t, t.TempDir())
	address, inbox := startOrdersNode(t, "")
	if err := os.Remove(s.Root); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, filepath.Join(inbox, "a"), "1")
	log := runInBackground(t, "each", inbox, "--to", s.S3.URL, "--endpoint", s.S3.Endpoint, "--json")
	awaitOutput(t, "responds with NoSuchBucket for bucket orders", "spools", "--addr", address)
	awaitOutput(t, "create the bucket", "spools", "--addr", address)
	response, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	if text, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(text), `relay_inbox_each_blocked{cause="missing",collector="k1",inbox="k1"} 1`) {
		t.Errorf("%v: %s", err, text)
	}
	if err := os.Mkdir(s.Root, 0o755); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "the upload", func() (bool, string) { return log.Has(`"name":"a","outcome":"done"`), "" })
}

// The test waits for the real delay of an alarm.
func TestBlockedEachReachesAWebhook(t *testing.T) {
	tier.Full(t)
	tier.NoRace(t)
	t.Parallel()
	var received nodetest.Log
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(&received, r.Body) // the test fails without the body
	}))
	t.Cleanup(hook.Close)
	s := remotetest.FakeS3(t, t.TempDir())
	_, inbox := startOrdersNode(t, fmt.Sprintf("notify: [ { url: %s/hook } ]", hook.URL))
	if err := os.Remove(s.Root); err != nil {
		t.Fatal(err)
	}
	nodetest.MustWrite(t, filepath.Join(inbox, "a"), "1")
	runInBackground(t, "each", inbox, "--to", s.S3.URL, "--endpoint", s.S3.Endpoint)
	for _, want := range []string{`"status":"stuck","kind":"inbox","name":"k1"`, "NoSuchBucket", "create the bucket"} {
		nodetest.Eventually(t, "a message with "+want, func() (bool, string) { return received.Has(want), "" })
	}
}

func TestEachToRejectsContradictingFlags(t *testing.T) {
	sftp := "--to sftp://a@127.0.0.1:1/x --password-file /dev/null --known-hosts /dev/null"
	for args, want := range map[string]string{
		"--to /srv/out":                    "must begin with s3:// or sftp://",
		"--to sftp://a@127.0.0.1:1/x":      "needs --identity or --password-file",
		"--in-place -- cat":                "needs --to sftp://",
		"--overwrite -- cat":               "--overwrite needs --to",
		"--probe-name x -- cat":            "--probe-name needs --to",
		sftp + " --probe-name a.csv":       "must be a name without a slash",
		sftp + " --region x":               "needs --to s3://",
		sftp + " -- cat":                   "cannot be combined with a command",
		sftp + " --identity /nonexistent/": "cannot read the private key",
	} {
		var out strings.Builder
		if code := run(t.Context(), strings.Fields("each in "+args), streams{nil, &out, &out}); code != 2 || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d: %s", args, code, out.String())
		}
	}
}

// TestReceivingBySFTP follows the recipe in the manual, with the user nobody as the partner.
func TestReceivingBySFTP(t *testing.T) {
	tier.Full(t)
	tier.NoRace(t)
	if os.Geteuid() != 0 || os.Getenv("BUCKET_RELAY_SSHD") == "" {
		t.Skip("needs root, and the path of sshd in BUCKET_RELAY_SSHD")
	}
	jail, err := os.MkdirTemp("/run", "sftp") // only root may be able to write to the parents of a chroot
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(jail) })
	manual, err := os.ReadFile("../../deploy/manual/tasks/partners.md")
	if err != nil {
		t.Fatal(err)
	}
	block := func(language string) string {
		text := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindSubmatch(manual)[1]
		return strings.NewReplacer("/srv/sftp/acme", jail, "User acme", "User nobody", "-o bucket-relay -g acme", "-o root -g nogroup").Replace(string(text))
	}
	if out, err := exec.Command("sh", "-ec", block("sh")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s, local := remotetest.OpenSSHWith(t, t.TempDir(), block("sshconfig")), t.TempDir()
	address, inbox := startOrdersNode(t, "uploaders:\n  - spool: "+jail+"/drop\n    nexthop: [ { match: '', cluster: orders } ]\n")
	content := strings.Repeat("order\n", 200_000)
	if err := os.WriteFile(filepath.Join(local, "orders.csv"), []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	host, port, _ := net.SplitHostPort(s.Proxy.Address)
	sftp := func(commands string, options ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "sftp", append(options, "-b", "-", "-F", "/dev/null", "-i", s.SFTP.Identity, "-o", "IdentityAgent=none",
			"-o", "UserKnownHostsFile="+s.SFTP.KnownHosts, "-P", port, "nobody@"+host)...)
		cmd.Dir, cmd.Stdin = local, strings.NewReader(commands)
		return cmd
	}

	slow := sftp(block("sftp"), "-l", "800", "-R", "1")
	if err := slow.Start(); err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "the start of the upload", func() (bool, string) {
		st, err := os.Stat(filepath.Join(jail, "drop", "orders.csv.part"))
		return err == nil && st.Size() > 0, fmt.Sprint(err)
	})
	s.Proxy.Down.Store(true)
	if slow.Wait() == nil {
		t.Fatal("the upload was not interrupted")
	}
	s.Proxy.Down.Store(false)
	awaitOutput(t, "renamed", "trace", "orders.csv.part", "--addr", address)
	if out, err := sftp("rename .relay stolen\n").CombinedOutput(); err == nil {
		t.Errorf("the partner can move .relay: %s", out)
	}

	if out, err := sftp("re" + block("sftp")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	nodetest.Eventually(t, "the file in the inbox", func() (bool, string) {
		got, err := os.ReadFile(filepath.Join(inbox, "orders.csv"))
		return string(got) == content, fmt.Sprint(len(got), err)
	})
	if all, err := filepath.Glob(filepath.Join(inbox, "orders*")); len(all) != 1 {
		t.Errorf("the inbox has %v, %v", all, err)
	}
}
