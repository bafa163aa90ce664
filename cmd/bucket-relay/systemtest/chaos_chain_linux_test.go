package systemtest

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// TestChaosDestroysMachines destroys each machine of a chain together with all its directories, and
// replaces it as the manual says. No command refills an inbox. Every file that had a receipt must be
// processed at the end of the chain, and every repeat must be flagged unless mayLackFlag allows it.
//
// BUCKET_RELAY_SEED repeats the faults
// of a run, though not their exact timing.
func TestChaosDestroysMachines(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startChainChaos(t, acknowledgeProcessed)
	for _, inject := range c.allFaults() {
		inject()
		c.awaitRecovery()
	}
	c.logf("end")
	c.check()
}

// If the inboxes acknowledge files when they publish them, the same fault loses exactly the files that were only on the
// destroyed machine.
func TestChaosFindsTheLossWithoutAcknowledgements(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := startChainChaos(t, "acknowledge: published")
	depot := c.machines[2]
	exposed := c.fill(depot)
	c.replace(depot, func() {})
	c.awaitIdle()
	if lost := c.missing(); len(lost) == 0 || !slices.Equal(lost, exposed) {
		t.Errorf("the oracle reports files %q as lost, want %q", formatRanges(lost), formatRanges(exposed))
	}
}

// chainChaos is a closed network of three members and two sites with tunnels. Files take this way:
//
//	shop (site) → n1 (each --out) → depot (site, each --out) → n2 (each)
type chainChaos struct {
	*chain
	rng     *rand.Rand // no draw may depend on timing, so that a seed repeats the faults
	members []*node    // n3 has no spools and is never destroyed
}

// startChainChaos starts the network, and passes some files through it. options are settings of all inboxes.
func startChainChaos(t *testing.T, options ...string) *chainChaos {
	t.Helper()
	seed := seedOf(t)
	t.Logf("seed %d", seed)
	c := &chainChaos{chain: newChain(t), rng: rand.New(rand.NewPCG(seed, 4))}
	n1 := c.member("n1", c.netInbox("raw", "raw", options...), c.outbox("n1", "checked"))
	n2, n3 := c.member("n2", c.netInbox("priced", "priced", options...)), c.member("n3")
	c.members = []*node{n1, n2, n3}
	bootstrapTogether(c.members...)
	withKey(c.networkKey("key"), c.members...)
	for _, n := range c.members {
		n.http = withLocalToken(n)
	}
	shop := c.add(c.site("shop", c.tokenFile("shop"), c.members, c.outbox("shop", "raw")), nil)
	first := c.add(n1, shop)
	depot := c.add(c.site("depot", c.tokenFile("depot"), c.members, c.netInbox("checked", "checked", options...), c.outbox("depot", "priced")), first)
	last := c.add(n2, depot)

	n3.start()
	c.boot(first, last)
	n3.awaitReady()
	c.invite(shop, "--send", "raw")
	c.invite(depot, "--collect", "checked", "--send", "priced")
	c.boot(shop, depot)
	c.awaitRecovery()
	return c
}

// allFaults returns the faults of a run in random order.
func (c *chainChaos) allFaults() (faults []func()) {
	for _, m := range c.machines {
		faults = append(faults, func() { c.destroyFilled(m) })
	}
	faults = append(faults, c.destroyAtFullSpeed, c.destroyAtFullSpeed, c.destroyAndRebootSender, c.reboot)
	c.rng.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	return faults
}

// destroyFilled destroys a machine that has files in every place.
func (c *chainChaos) destroyFilled(m *machine) {
	c.fill(m)
	c.replace(m, func() { c.produceAfterLoss(m) })
}

// destroyAtFullSpeed destroys a random machine while files pass through it.
func (c *chainChaos) destroyAtFullSpeed() {
	m := c.machines[c.rng.IntN(len(c.machines))]
	c.awaitTraffic(m)
	c.replace(m, func() { c.produceAfterLoss(m) })
}

// destroyAndRebootSender destroys a collector's machine. Its sender then loses its receipts in a crash.
func (c *chainChaos) destroyAndRebootSender() {
	m := c.machines[1+c.rng.IntN(len(c.machines)-1)]
	c.fill(m)
	c.replace(m, func() {
		c.logf("meanwhile, reboot %s", m.sender.name)
		m.sender.crash()
		c.launch(m.sender)
	})
}

// reboot crashes a random machine while files pass through it, and starts it with its directories.
func (c *chainChaos) reboot() {
	m := c.machines[c.rng.IntN(len(c.machines))]
	c.awaitTraffic(m)
	c.logf("reboot %s", m.name)
	m.crash()
	c.boot(m)
}

// fill leaves files in each place of a machine: delivered and not processed at the next machine, in the
// outbox, and unread in the inbox. It returns the files that have not left the machine.
func (c *chainChaos) fill(m *machine) (exposed []int) {
	c.t.Helper()
	for _, next := range m.receivers() {
		next.stopConsumer()
		m.awaitReceipts(c.produceSome())
	}
	if m.in == nil {
		return nil
	}
	if m.out != nil {
		m.pauseOutbox()
	}
	processed := c.produceSome()
	m.awaitRuns(processed)
	if m.out != nil {
		exposed = processed
	}
	m.stopConsumer()
	unread := c.produceSome()
	m.sender.awaitReceipts(unread)
	return append(exposed, unread...)
}

// awaitTraffic produces a burst of files, and returns when a random one of them has passed the machine.
func (c *chainChaos) awaitTraffic(m *machine) {
	c.t.Helper()
	burst := c.produce(40)
	one := burst[c.rng.IntN(len(burst)/2):][:1]
	if m.in == nil {
		m.awaitReceipts(one)
		return
	}
	m.awaitRuns(one)
}

// replace destroys a machine, calls meanwhile, and follows "Replace a node" or "Replace a site" in the manual.
func (c *chainChaos) replace(m *machine, meanwhile func()) {
	c.t.Helper()
	c.logf("destroy %s", m.name)
	m.destroy()
	meanwhile()
	if !slices.Contains(c.members, m.node) {
		c.invite(m, "--replace")
	}
	c.boot(c.machines...)
	c.logf("%s is replaced", m.name)
}

// produceAfterLoss produces files that must wait for a destroyed machine.
func (c *chainChaos) produceAfterLoss(m *machine) {
	if m.sender != nil {
		c.produceSome()
	}
}

func (c *chainChaos) produceSome() []int { return c.produce(3 + c.rng.IntN(6)) }

// invite writes the token of a new invitation to a site's token file.
func (c *chainChaos) invite(site *machine, args ...string) {
	c.t.Helper()
	c.writeFile(c.tokenFile(site.name), mustRead(c.t, c.members[2].invitedToken(append([]string{site.name}, args...)...)))
}

func (c *chainChaos) tokenFile(site string) string { return filepath.Join(c.dir, site+".token") }

// awaitRecovery waits until the network can lose a voter, and old and new files have passed the chain.
func (c *chainChaos) awaitRecovery() {
	c.t.Helper()
	c.produceSome()
	c.awaitProcessed()
	awaitSpareVoter(c.t, c.members)
}

// logf logs a step with the number of the next file, which relates lost files to a fault.
func (c *chainChaos) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("%s file %4d: %s", time.Now().Format("15:04:05.000"), c.made, fmt.Sprintf(format, args...))
}
