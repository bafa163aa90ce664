package node

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// lossyProxy forwards connections to a server and drops the response on the first connection.
func lossyProxy(t *testing.T, server string) (addr string, lost *atomic.Bool) {
	t.Helper()
	ln, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	lost = new(atomic.Bool)
	pass := func(client net.Conn) {
		defer func() { _ = client.Close() }()
		there, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", server)
		if err != nil {
			return // the test has ended
		}
		go func() {
			_, _ = io.Copy(there, client)
			_ = there.Close()
		}()
		if lost.CompareAndSwap(false, true) {
			_, _ = io.ReadFull(there, make([]byte, len("HTTP/1.1 201")))
			return
		}
		_, _ = io.Copy(client, there)
	}
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go pass(conn)
		}
	}()
	return ln.Addr().String(), lost
}

// The test runs the upload commands of http.md unchanged. A .curlrc redirects n1:10100 to the test's
// node.
func TestCurlLinesOfTheManual(t *testing.T) {
	tier.Full(t)
	for _, tool := range []string{"sh", "curl", "openssl", "base64"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err)
		}
	}
	page, err := os.ReadFile("../deploy/manual/reference/http.md")
	if err != nil {
		t.Fatal(err)
	}
	once := regexp.MustCompile("```console\n\\$ ((?s:.*?))```\n").FindSubmatch(page)
	rest := regexp.MustCompile("\n```sh\n((?s:.*?))```\n").FindSubmatch(page)
	if once == nil || rest == nil {
		t.Fatal("the page has no command or no script")
	}
	dir, home := t.TempDir(), t.TempDir()
	cfg := relayConfig(t, dir, "nil")
	cfg.Insecure = true // as a node without a network key needs it to serve the host n1
	n := mustOpen(t, cfg)
	nodetest.Eventually(t, "the inbox is open", func() (bool, string) { return n.reporter.Blocked() == "", n.reporter.Blocked() })
	to, lost := lossyProxy(t, fmt.Sprintf("127.0.0.1:%d", cfg.Collectors[0].Port))
	nodetest.MustWrite(t, filepath.Join(home, ".curlrc"), fmt.Sprintf("connect-to = \"n1:10100:%s\"\nnoproxy = \"*\"\nretry-delay = 1\n", to))
	run := func(script string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
		cmd.Dir, cmd.Env = home, append(os.Environ(), "HOME="+home, "CURL_HOME="+home)
		var log bytes.Buffer
		cmd.Stderr = &log
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s%s", script, err, out, log.Bytes())
		}
		return string(out)
	}
	in := func(name string) string { return filepath.Join(dir, "in", name) }
	published := func(name string) string {
		t.Helper()
		content, err := os.ReadFile(in(name))
		if err != nil {
			t.Error(err)
		}
		return string(content)
	}

	nodetest.MustWrite(t, filepath.Join(home, "order.json"), `{"order":4711}`)
	if out := run(string(once[1])); !strings.Contains(out, `"published_as":"order.json"`) || !lost.Load() {
		t.Errorf("unexpected response %s", out)
	}
	if got := published("order.json"); got != `{"order":4711}` {
		t.Errorf("published content is %q", got)
	}
	if err := os.Remove(in("order.json")); err != nil { // as a consumer does
		t.Fatal(err)
	}
	run(string(once[1]))
	if left, err := filepath.Glob(in("*.json")); err != nil || len(left) != 0 {
		t.Errorf("published again as %v, %v", left, err)
	}

	disk := strings.Repeat("0123456789abcdef", 1<<17)
	nodetest.MustWrite(t, filepath.Join(home, "disk.img"), disk)
	run(`head -c 1500000 disk.img | curl --fail-with-body -T - http://n1:10100/disk.img -H 'Idempotency-Key: "disk-7"' -H 'Upload-Complete: ?0'`)
	if out := run(string(rest[1])); !strings.Contains(out, `"size":2097152`) || published("disk.img") != disk {
		t.Errorf("unexpected response %s", out)
	}

	const pipe = ` | curl -T - http://n1:10100/17.txt -H 'Idempotency-Key: "17"'`
	for _, step := range []struct{ program, want string }{
		{"echo half", `"size":5`},
		{"head -c 50000000 /dev/zero", `"code":"digest-conflict"`},
		{"echo HALF", `"code":"digest-conflict"`},
		{"echo half", `"size":5`},
	} {
		if out := run(step.program + pipe); !strings.Contains(out, step.want) {
			t.Errorf("%s: got %s, want %s", step.program, out, step.want)
		}
	}
}
