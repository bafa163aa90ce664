package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// awaitHistory waits until the node lists exactly the deliveries that match lines, which are regular
// expressions for the columns from the sender on. It returns the command's standard error.
func (n *node) awaitHistory(lines ...string) (errText string) {
	n.w.t.Helper()
	const end = `( \(sender not verified\))?\n` // in an open network, only a sender's own record has no mark
	want := regexp.MustCompile(`^TIME .*\n\S+ \S+ +` + strings.Join(lines, end+`\S+ \S+ +`) + end + `$`)
	pollCommand(n.w.t, "the history on "+n.name, func() (bool, string) {
		code, out, err := n.runCommand("history")
		errText = err
		return code == 0 && want.MatchString(out), out + err
	})
	return errText
}

// Members and client nodes list the same deliveries. If the collector's node is lost, its senders still
// prove them.
func TestHistoryListsTheDeliveriesOfAllNodes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	shop, till, in := w.outbox("shop", "c"), w.outbox("till", "c"), w.netInbox("c_1", "c")
	n1, n2 := w.member("n1", shop), w.member("n2", in)
	client := w.client("n3", []*node{n1}, till)
	bootstrapTogether(n1, n2)
	startAll(n1, n2, client)
	n1.awaitCollectors("c_1")
	const first, second = `n1 +c on n2 +5  2cf24dba5fb0a30e26e83b2ac5b9e29e1b161e5c1fa7425e73043362938b9824  a`, `n3 +c on n2 .*  b`
	newProducer(t, shop.dir, newSamples(1)).rename("a", []byte("hello"))
	shop.awaitEmpty(waitLimit)
	newProducer(t, till.dir, newSamples(2)).rename("b", []byte("1"))
	till.awaitEmpty(waitLimit)
	for _, n := range []*node{n1, n2, client} {
		n.awaitHistory(first, second)
	}
	for command, want := range map[string]string{
		"history --cluster typo":          "no cluster named typo",
		"resend --since 1h --outbox typo": "no outbox named typo",
		"resend --since 2999-01-01":       "is in the future",
	} {
		if _, _, errText := n1.runCommand(strings.Fields(command)...); !strings.Contains(errText, want) {
			t.Errorf("%s: got %q, want %q", command, errText, want)
		}
	}
	n2.kill() // only the client has a record of b now
	if errText := client.awaitHistory(first, second); !strings.Contains(errText, "the list may be incomplete: n2: ") {
		t.Errorf("warning for a dead node: %q", errText)
	}
}

// A release archives three versions of a file. After the upgrade they are resent under their name.
func TestReleasedArchiveIsResent(t *testing.T) {
	tier.Full(t)
	forEachReleaseBefore(t, thirdRelease, func(t *testing.T, r release) {
		w := newWorld(t)
		archive := w.mkdir("sent")
		out, in := w.outbox("out", "c", fmt.Sprintf("after: { archive: %q }", archive)), w.inbox("c_1", "c", "on_conflict: replace")
		up, down := w.node("up", out), w.node("down", in)
		up.bin = r.binary(t)
		down.startReady()
		up.startReady()
		for _, text := range []string{"1", "22", "333"} {
			newProducer(t, out.dir, newSamples(1)).rename("stock.csv", []byte(text))
			nodetest.Within(t, waitLimit, "the archive", func() (bool, string) {
				names := listFiles(t, archive)
				return len(names) == len(text), fmt.Sprint(names)
			})
		}
		for _, command := range [][]string{{"history"}, {"resend", "--since", "1h", "--yes"}} {
			if code, _, errText := up.runCommand(command...); code != 1 || !strings.Contains(errText, "older version") {
				t.Errorf("%s against the release: %d %s", command[0], code, errText)
			}
		}
		up.stop()
		if err := os.Remove(filepath.Join(in.dir, "stock.csv")); err != nil {
			t.Fatal(err)
		}
		up.bin = ""
		up.startReady()
		if code, text, errText := up.runCommand("resend", "--since", "1h", "--match", "stock.csv", "--yes"); code != 0 || text != "3 files queued\n" {
			t.Fatalf("%d %s%s", code, text, errText)
		}
		versions := []string{`.* 1  \S+  stock.csv`, `.* 2  \S+  stock.csv`, `.* 3  \S+  stock.csv`}
		down.awaitHistory(append(versions, versions...)...)
		if r != firstRelease { // which has no history
			up.awaitHistory(append(versions, versions...)...)
		}
		if text, err := os.ReadFile(filepath.Join(in.dir, "stock.csv")); string(text) != "333" {
			t.Errorf("the inbox has %q, %v", text, err)
		}
	})
}

func TestReleasedNodeIsNamedInTheHistory(t *testing.T) {
	tier.Full(t)
	forEachReleaseBefore(t, thirdRelease, func(t *testing.T, r release) {
		w := newWorld(t)
		out := w.outbox("out", "c")
		n1, old := w.member("n1", out), w.member("old", w.netInbox("c_1", "c"))
		old.bin = r.binary(t)
		bootstrapTogether(n1, old)
		startAll(n1, old)
		n1.awaitCollectors("c_1")
		newProducer(t, out.dir, newSamples(1)).rename("a", []byte("hello"))
		if errText := n1.awaitHistory(`n1 +c on old .*  a`); !strings.Contains(errText, "old: runs an older version") {
			t.Errorf("history: %q", errText)
		}
		if code, _, errText := n1.runCommand("trace", "a*"); code != 0 || !strings.Contains(errText, "old: runs an older version") {
			t.Errorf("trace: %d %q", code, errText)
		}
	})
}
