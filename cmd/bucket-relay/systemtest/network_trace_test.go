package systemtest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// runCommand runs a client command against the node and returns its exit code and both outputs.
func (n *node) runCommand(args ...string) (code int, out, errText string) {
	n.w.t.Helper()
	cmd := exec.CommandContext(n.w.t.Context(), relayBinary(n.w.t), args...)
	cmd.Env = append(os.Environ(), "BUCKET_RELAY_ADDR="+n.admin)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		n.w.t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()
}

// awaitTrace waits until the trace of a file matches lines, which are regular expressions. It
// returns the command's standard error.
func (n *node) awaitTrace(name string, lines ...string) (errText string) {
	n.w.t.Helper()
	want := regexp.MustCompile(`^TIME .*\n` + strings.Join(lines, `\n`) + `\n$`)
	pollCommand(n.w.t, "trace of "+name, func() (bool, string) {
		code, out, err := n.runCommand("trace", name)
		errText = err
		return code == 0 && want.MatchString(out), out + err
	})
	return errText
}

// A file passes through three nodes, and each node can trace it. Then one node is killed.
func TestTraceFollowsAFileAcrossNodes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	first, mid, second, end := w.outbox("first", "mid"), w.netInbox("mid_1", "mid"), w.outbox("second", "end"), w.netInbox("end_1", "end")
	n1, n2, n3 := w.member("n1", first), w.member("n2", mid, second), w.member("n3", end)
	till := w.outbox("till", "end")
	client := w.client("n4", []*node{n1}, till)
	bootstrapTogether(n1, n2, n3)
	startAll(n1, n2, n3, client)
	n1.awaitCollectors("mid_1")
	n2.awaitCollectors("end_1")
	p := newProducer(t, first.dir, newSamples(1))
	const name = `a "b" <i>.json`
	const at = `\S+ \S+ +`
	hop := []string{
		at + `n1 .* was taken from outbox first`,
		at + `n2 .* was published in inbox mid on n2, from n1 \(not verified\)`,
		at + `n1 .* was delivered to inbox mid on n2`,
	}
	p.rename(name, []byte("hello"))
	if errText := n3.awaitTrace(name, append(hop, `now +n2 .* is in inbox mid on n2 since .*: no consumer has taken it yet`, ` +remedy: .*`)...); errText != "" {
		t.Errorf("unexpected warning for a complete trace: %s", errText)
	}

	// The intermediate service moves the file to the next outbox.
	if err := os.Rename(filepath.Join(mid.dir, name), filepath.Join(second.dir, name)); err != nil {
		t.Fatal(err)
	}
	way := append(hop, at+`n2 .* was taken from outbox second`, at+`n3 .* was published in inbox end on n3, from n2 \(not verified\) \(earlier hops according to the sender: n1\)`,
		at+`n2 .* was delivered to inbox end on n3`, `now +n3 .* is in inbox end on n3 .*`, ` +remedy: .*`)
	n1.awaitTrace(name, way...)
	if errText := client.awaitTrace(name, way...); errText != "" {
		t.Errorf("unexpected warning from a client node: %s", errText)
	}

	// The client can query the members, but they cannot query the client.
	newProducer(t, till.dir, newSamples(2)).rename("sale.json", []byte("1"))
	client.awaitTrace("sale.json", at+`n4 .* was taken from outbox till`, at+`n3 .* was published in inbox end on n3, from n4 \(not verified\)`,
		at+`n4 .* was delivered to inbox end on n3`, `now .*`, ` +remedy: .*`)
	if errText := n1.awaitTrace("sale.json", at+`n3 .* was published in .*, from n4 \(not verified\)`, `now .*`, ` +remedy: .*`); !strings.HasPrefix(errText, "no results from n4: ") ||
		!strings.Contains(errText, "run `bucket-relay trace` on its machine, 127.") || !regexp.MustCompile(`^.*\n\nSITE .*\nn4 .*\n`).MatchString(errText) {
		t.Errorf("warning for a file from a client node: %q", errText)
	}

	// The trace shows a file that waits for a dead node, and warns that this node is missing.
	n3.kill()
	p.rename("late.json", []byte("late"))
	n1.awaitTrace("late.json", append(hop, `now .*`, ` +remedy: .*`)...)
	if err := os.Rename(filepath.Join(mid.dir, "late.json"), filepath.Join(second.dir, "late.json")); err != nil {
		t.Fatal(err)
	}
	errText := n1.awaitTrace("late.json", append(hop, at+`n2 .* was taken from outbox second`,
		`now +n2 .* is waiting in outbox second for inbox end on n3 since .*: .*; .*tr.*`, ` +remedy: start n3, .*`)...)
	if !strings.HasPrefix(errText, "no results from n3: ") {
		t.Errorf("warning for a dead node: %q", errText)
	}
	code, out, errText := n1.runCommand("trace", "nobody's.json")
	if code != 1 || out != "" || !regexp.MustCompile(`(?s)^no results from n3.*\nno responding node .* nobody's.json\nn1 has history since .*\nn2 has (history since .*|no history)\n`).MatchString(errText) {
		t.Errorf("%d %q %s", code, out, errText)
	}
	code, out, errText = n1.runCommand("spools", "--all")
	if code != 0 || errText != "" || !regexp.MustCompile(`(?s)\nnode n1\noutbox first .*\nnode n2\n.*\ninbox mid on n2 .*\nnode n3 +unknown: `).MatchString(out) {
		t.Errorf("%d %s%s", code, out, errText)
	}

	// The node's history survives a restart.
	n3.restart()
	n3.awaitReady()
	n3.awaitTrace(name, way...)
	n3.stop()
	if code, _, _ := n3.runCommand("trace", name); code != 2 {
		t.Errorf("exit code %d for a stopped node, want 2", code)
	}
}
