package systemtest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// logged returns the node's log lines of the given levels, starting at byte offset from.
func (n *node) logged(from int, levels ...string) (lines []string) {
	for line := range strings.Lines(n.output()[from:]) {
		if slices.ContainsFunc(levels, func(l string) bool { return strings.Contains(line, " level="+l+" ") }) {
			lines = append(lines, n.name+" "+strings.TrimSpace(line))
		}
	}
	return lines
}

// The last surviving node of three must log the loss of quorum once, and little else.
func TestLostQuorumIsLoggedOnce(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const span, most = 10 * time.Second, 8
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	startAll(nodes...)
	nodes[0].awaitCollectors("c1", "c2")
	mustRelay(t, out, ins, 10)
	last := nodes[0]
	from := len(last.output())
	nodes[1].kill()
	nodes[2].kill()
	elapsed := time.After(span)
	warning := regexp.MustCompile(`level=WARN msg="problem persists" kind=network name=quorum .*reason="no leader: only 1 of 3 voters are reachable.* remedy="start n2, n3; `)
	nodetest.Within(t, waitLimit, "the warning about the lost quorum", func() (bool, string) {
		lines := last.logged(from, "WARN")
		return warning.MatchString(strings.Join(lines, "\n")), strings.Join(lines, "\n")
	})
	<-elapsed
	lines := last.logged(from, "DEBUG", "INFO", "WARN", "ERROR")
	if text := strings.Join(lines, "\n"); len(lines) > most || len(warning.FindAllString(text, -1)) != 1 {
		t.Errorf("%d lines in %v, want at most %d, and the loss once:\n%s", len(lines), span, most, text)
	}
}

// The test performs routine operations and then reads all logs. It needs an idle machine,
// because a busy machine causes legitimate warnings.
func TestRoutineOperationsLogNoError(t *testing.T) {
	tier.Measured(t)
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	startAll(nodes...)
	nodes[0].awaitCollectors("c1", "c2")
	f := startFlow(t, out, 19, 20*time.Millisecond)
	readers := []*reader{readInbox(t, ins[0].dir, takeSome), readInbox(t, ins[1].dir, takeSome)}
	do := func(what, method, path, body string) {
		t.Helper()
		nodetest.Within(t, waitLimit, what, func() (bool, string) {
			status, response := nodes[0].httpDo(method, path, body)
			return status/100 == 2, fmt.Sprintf("%d %s", status, response)
		})
	}
	healthy := func(when string) {
		t.Helper()
		nodetest.Within(t, waitLimit, "healthy "+when, func() (bool, string) {
			_, body := nodes[0].httpGet("/v1/health")
			return strings.Contains(body, `"healthy":true`), body
		})
	}
	for _, n := range nodes {
		n.stop()
		n.startReady()
		healthy("after a restart")
	}
	// The producer kept writing while the sender stopped, so that stop may report a backlog. The last stop must not.
	backlog := slices.DeleteFunc(nodes[0].logged(0, "WARN"), func(line string) bool {
		return !strings.Contains(line, `msg="undelivered files stay in the outbox"`)
	})
	leaver, dead := w.member("n4", w.netInbox("c4", "other")), w.member("n5", w.netInbox("c5", "other"))
	joinVia(nodes[0], leaver, dead)
	startAll(leaver, dead)
	do("a leader change", "POST", "/v1/leader/transfer", "{}")
	do("a snapshot", "GET", "/v1/snapshot", "")
	if status, body := leaver.httpDo("POST", "/v1/leave", ""); status/100 != 2 {
		t.Fatalf("leave: %d %s", status, body)
	}
	leaver.awaitEnd(waitLimit)
	healthy("after a node has left")
	dead.kill()
	do("the removal of a dead node", "DELETE", "/v1/members/n5", "")
	for _, n := range nodes {
		if err := n.cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
	}
	f.checkAll(t, out, readers...)
	nodetest.Within(t, waitLimit, "the dead node to leave the member list", func() (bool, string) {
		_, body := nodes[0].httpGet("/v1/members")
		return !strings.Contains(body, `"n5"`), body
	})
	healthy("at the end")
	for _, n := range nodes {
		n.stop()
	}
	var warnings []string
	for _, n := range w.nodes {
		if errors := n.logged(0, "ERROR"); len(errors) > 0 {
			t.Errorf("%s", strings.Join(errors, "\n"))
		}
		warnings = append(warnings, n.logged(0, "WARN")...)
	}
	known := regexp.MustCompile(`msg="(member failed|problem persists)"`) // one node was killed
	for _, line := range warnings {
		if !known.MatchString(line) && !slices.Contains(backlog, line) {
			t.Errorf("unexpected warning: %s", line)
		}
	}
}
