package systemtest

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

const asWorker = "worker: true"

// newPoolChain configures an origin that sends to the cluster "work", which has mode one and no inbox yet.
func newPoolChain(t *testing.T, failoverAfter string) (c *chain, origin *machine) {
	t.Helper()
	c = newChain(t)
	c.shared = true
	c.cluster("work", "mode: one", "failover_after: "+failoverAfter)
	return c, c.add(c.node("origin", c.outbox("origin", "work")), nil)
}

// addToPool adds a machine with an inbox of the cluster "work". The origin learns of it at its next start.
func (c *chain) addToPool(name, setting string, outboxes ...*outbox) *machine {
	n := c.node(name, c.inbox(name, "work", setting))
	n.outboxes = outboxes
	return c.add(n, c.machines[0])
}

// bootNodes starts the machines' nodes in order, without their consumers.
func (c *chain) bootNodes(machines ...*machine) {
	c.t.Helper()
	for _, m := range machines {
		c.launch(m)
		m.awaitReady()
	}
}

// startHangingConsumer starts an each whose command records its run for the given file, and then hangs until each ends.
func (m *machine) startHangingConsumer(file int) {
	script := chainCommand + "\n" + `while [ "$RELAY_NAME" = "$4" ] && kill -0 $PPID; do sleep 1; done`
	args := []string{"each", m.in.dir}
	if m.out != nil {
		args = append(args, "--out", m.out.dir)
	}
	args = append(args, "--", "sh", "-c", script, "sh", m.chain.runLog, m.name, "0", chainFileName(file))
	m.each = startProcess(m.w.t, filepath.Join(m.w.dir, m.name+"-each.log"), cmp.Or(m.eachBin, relayBinary(m.w.t)), nil, args...)
}

func (m *machine) killConsumer() {
	m.w.t.Helper()
	m.each.kill()
	m.each = nil
}

// runsOf returns the runs of the machine's command for a file.
func (m *machine) runsOf(file int) []commandRun {
	return slices.DeleteFunc(m.chain.runs(), func(r commandRun) bool { return r.machine != m || r.file() != file })
}

// The last machine is down at first, so all outputs wait in the workers' outboxes.
func TestKilledEachGivesUpOnlyItsUnfinishedJobs(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const succeeded, interrupted, unread = 0, 1, 2
	c, origin := newPoolChain(t, "5s")
	a := c.addToPool("a", asWorker, c.outbox("a", "end"))
	b := c.addToPool("b", asWorker, c.outbox("b", "end"))
	end := c.add(c.node("end", c.inbox("end", "end")), a)
	c.bootNodes(a, origin)
	a.startHangingConsumer(interrupted)
	c.produce(1)
	a.out.awaitClaimed(1)
	a.awaitRuns(c.produce(1))
	origin.awaitReceipts(c.produce(1))

	a.killConsumer()
	c.boot(b)
	b.awaitRuns([]int{interrupted, unread})
	if run := b.runsOf(interrupted)[0]; !run.flagged {
		t.Errorf("the interrupted job ran again on %s", run)
	}
	if run := b.runsOf(unread)[0]; run.flagged {
		t.Errorf("the job that had not started ran on %s", run)
	}
	for range 5 { // b runs out of work again after each of these jobs
		b.awaitRuns(c.produce(1))
	}

	c.boot(end)
	end.awaitRuns(numbersBelow(c.made))
	a.startConsumer()
	c.awaitIdle()
	if runs := slices.Concat(a.runsOf(succeeded), b.runsOf(succeeded)); len(runs) != 1 {
		t.Errorf("the job that had succeeded ran on %v", runs)
	}
}

// awaitUnread waits until the machine's inbox has a file.
func (m *machine) awaitUnread() {
	m.w.t.Helper()
	nodetest.Within(m.w.t, waitLimit, "a file in the inbox of "+m.name, func() (bool, string) {
		return len(inboxNames(m.w.t, m.in)) > 0, fmt.Sprint("staged: ", m.in.staged())
	})
}
