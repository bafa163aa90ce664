package systemtest

import (
	"regexp"
	"strings"
	"testing"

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
		isComplete := !strings.Contains(err, "may be incomplete") && !strings.Contains(err, "only this node")
		return (code == 0) == isComplete && want.MatchString(out), out + err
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

func TestReleasedAndCurrentNodesShareTheirHistory(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out := w.outbox("out", "c")
	n1, old := w.member("n1", out), w.member("old", w.netInbox("c_1", "c"))
	old.bin = previousBinary(t)
	bootstrapTogether(n1, old)
	startAll(n1, old)
	n1.awaitCollectors("c_1")
	newProducer(t, out.dir, newSamples(1)).rename("a", []byte("hello"))
	for _, n := range []*node{n1, old} {
		n.awaitHistory(`n1 +c on old .*  a`)
	}
}
