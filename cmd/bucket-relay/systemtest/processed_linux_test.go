package systemtest

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

// The tests in this file cover inboxes with "acknowledge: processed", one feature at a time.

// Settings of the cluster in startFanOut. The routing key is the number of a file.
const (
	modeAll = `{"mode":"all"}`
	modeOne = `{"mode":"one","failover_after":"100ms"}`
	modeKey = `{"mode":"key","key":"^([0-9]+)","failover_after":"100ms"}`
)

// startFanOut starts three members. The origin sends to a cluster with a collector on each of the others. They are no
// workers, because a stopped worker would get no files to leave unread.
func startFanOut(t *testing.T, settings string) (c *chain, origin, a, b *machine) {
	t.Helper()
	c = newChain(t)
	c.shared = settings != modeAll
	origin = c.add(c.member("origin", c.outbox("out", "c")), nil)
	a = c.add(c.member("a", c.netInbox("in-a", "c", acknowledgeProcessed, "worker: false")), origin)
	b = c.add(c.member("b", c.netInbox("in-b", "c", acknowledgeProcessed, "worker: false")), origin)
	bootstrapTogether(c.nodes...)
	c.start()
	origin.mustRequest(http.MethodPut, "/v1/clusters/c", settings)
	awaitEqualTables(t, waitLimit, c.nodes...)
	awaitSpareVoter(t, c.nodes)
	return c, origin, a, b
}

// newPairChain configures an origin and one collector with a static table.
func newPairChain(t *testing.T, outOptions, inOptions []string) (c *chain, origin, end *machine) {
	t.Helper()
	c = newChain(t)
	origin = c.add(c.node("origin", c.outbox("out", "c", outOptions...)), nil)
	return c, origin, c.add(c.node("end", c.inbox("in", "c", inOptions...)), origin)
}

// leaveUnread stops the machine's consumer, and produces files until some are unread there and have a
// receipt. It returns those files.
func (m *machine) leaveUnread() (unread []int) {
	m.w.t.Helper()
	m.stopConsumer()
	for len(unread) < 5 { // in modes one and key, other collectors get some of the files
		if m.chain.made > 1000 {
			m.w.t.Fatalf("%s has only %d of %d files", m.name, len(unread), m.chain.made)
		}
		files := m.chain.produce(10)
		nodetest.Within(m.w.t, waitLimit, m.sender.name+" to get receipts", func() (bool, string) {
			missing := m.sender.withoutReceipt(files)
			if !m.chain.shared {
				missing = append(missing, without(files, m.unread())...)
			}
			return len(missing) == 0, fmt.Sprint("none for ", missing)
		})
		unread = m.unread()
	}
	return unread
}

// unread returns the numbers of the files in the machine's inbox.
func (m *machine) unread() (files []int) {
	for _, name := range listFiles(m.w.t, m.in.dir) {
		if !strings.HasPrefix(name, ".relay/") {
			files = append(files, fileNumber(strings.TrimSpace(mustRead(m.w.t, filepath.Join(m.in.dir, name)))))
		}
	}
	return files
}

// without returns the files that are not in others.
func without(files, others []int) []int {
	return slices.DeleteFunc(slices.Clone(files), func(file int) bool { return slices.Contains(others, file) })
}

// checkNoRepeat fails the test if a command has run twice for one of the files, or has run for a possible duplicate.
func (c *chain) checkNoRepeat(files []int) {
	c.t.Helper()
	seen := map[int]bool{}
	for _, r := range c.runs() {
		if slices.Contains(files, r.file()) && (seen[r.file()] || r.flagged) {
			c.t.Errorf("file %d was sent again: it ran on %s", r.file(), r)
		}
		seen[r.file()] = true
	}
}

func TestUnreadFilesSurviveTheLossOfAMember(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	replace := func(c *chain, _, lost *machine) { c.boot(lost) }
	remove := func(c *chain, origin, lost *machine) {
		pollCommand(c.t, "the removal of "+lost.name, func() (bool, string) {
			text, err := origin.cli("remove", lost.name) // it fails until the member counts as failed
			return err == nil, text
		})
	}
	for name, tc := range map[string]struct {
		settings string
		recover  func(c *chain, origin, lost *machine)
	}{
		"all-replaced": {modeAll, replace},
		"one-replaced": {modeOne, replace},
		"key-replaced": {modeKey, replace},
		"one-removed":  {modeOne, remove},
		"key-removed":  {modeKey, remove},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, origin, lost, other := startFanOut(t, tc.settings)
			c.produce(10)
			c.awaitProcessed()
			lost.leaveUnread()
			lost.destroy()
			c.produce(10)
			tc.recover(c, origin, lost)
			c.produce(10)
			c.check()
			if runs := slices.DeleteFunc(c.runs(), func(r commandRun) bool { return r.machine != other }); !c.shared && len(runs) != c.made {
				t.Errorf("the collector that was not lost has processed %d of %d files", len(runs), c.made)
			}
		})
	}
}

// The consumer is the test, which removes 600 of 1,000 files. Only the other 400 may arrive again.
func TestReplacedMemberGetsOnlyItsUnreadFiles(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const files, read = 1000, 600
	w := newWorld(t)
	out, in := w.outbox("out", "c"), w.netInbox("", "c", acknowledgeProcessed)
	up, down := w.member("n1", out), w.member("n2", in)
	bootstrapTogether(up, down, w.member("n3"))
	startAll(w.nodes...)
	up.awaitIDs("c", 1)
	names := dropFiles(t, out.dir, "c", slices.Repeat([]int{1024}, files)...)
	awaitFiles(t, names, in)
	for _, name := range names[:read] {
		if err := os.Remove(filepath.Join(in.dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	out.awaitClaimed(files - read)
	up.awaitQueued(out.name, 0) // every file has its receipt
	awaitSpareVoter(t, w.nodes)

	down.kill()
	down.wipe()
	w.emptyDir(in.dir)
	down.startReady()
	awaitFiles(t, names[read:], in)
	checkFiles(t, names[read:], in)
	for _, name := range names[read:] {
		if path := filepath.Join(in.dir, name); !isFlagged(t, path) {
			t.Fatalf("%s is not flagged as a possible duplicate", name)
		} else if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	out.awaitEmpty(waitLimit)
	checkFiles(t, nil, in)
}

// isFlagged reports whether a published file is flagged as a possible duplicate.
func isFlagged(t testing.TB, path string) bool {
	t.Helper()
	tag := make([]byte, 4096)
	n, err := unix.Getxattr(path, "user.bucket-relay.hops", tag)
	if err != nil {
		t.Fatal(err)
	}
	return spool.PossibleDuplicate(string(tag[:n]))
}

// The collector stays away until gossip has declared it failed, and much longer than failover_after.
func TestUnreachableCollectorCausesNoRepeat(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, settings := range map[string]string{"one": modeOne, "key": modeKey} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, origin, away, other := startFanOut(t, settings)
			unread := away.leaveUnread()
			away.crash()
			nodetest.Within(t, waitLimit, "the collector to count as failed", func() (bool, string) {
				listed, ok := origin.collector(away.in.id)
				return ok && !listed.Alive, fmt.Sprintf("%+v", listed)
			})
			other.awaitRuns(c.produce(10))
			origin.out.awaitClaimed(len(unread)) // the queries to the other collector have continued
			c.boot(away)
			c.check()
			c.checkNoRepeat(unread)
		})
	}
}

// Each crash leaves the directories intact. The sender loses its receipts, and must get them again.
func TestRebootsCauseNoRepeat(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, origin, end := newPairChain(t, nil, []string{acknowledgeProcessed})
	c.start()
	for _, rebooted := range [][]*machine{{end}, {origin}, {origin, end}} {
		end.leaveUnread()
		for _, m := range rebooted {
			m.crash()
		}
		c.boot(c.machines...)
		c.awaitProcessed()
	}
	c.check()
	c.checkNoRepeat(numbersBelow(c.made))
}

// New files wait while the machine is missing. They must not reach the new inbox before the lost files.
// Queries fail until then, so only the upload of a new file can reveal the loss.
func TestOrderedConsumerSeesAnUnbrokenSequenceAfterAReplacement(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, name := range []string{"middle", "end"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newChain(t)
			inbox := func(name string) *inbox { return c.inbox(name, name, acknowledgeProcessed, "numbered: true") }
			outbox := func(to string) *outbox { return c.outbox(to, to, "ordered: true", "ready: rename") }
			origin := c.add(c.node("origin", outbox("middle")), nil)
			middle := c.add(c.node("middle", inbox("middle"), outbox("end")), origin)
			end := c.add(c.node("end", inbox("end")), middle)
			middle.eachArgs, end.eachArgs = []string{"--ordered"}, []string{"--ordered"}
			lost := map[string]*machine{"middle": middle, "end": end}[name]
			proxy := newFaultProxy(t, lost.in, failQueries)
			c.start()
			c.produce(10)
			c.awaitProcessed()

			lost.leaveUnread()
			lost.destroy()
			waiting := c.produce(10)
			if lost == end {
				middle.awaitRuns(waiting)
			}
			c.boot(lost)
			lost.awaitRuns(waiting)
			proxy.repair()
			c.produce(10)
			c.check()
			middle.checkSequence()
			end.checkSequence()
		})
	}
}

// failQueries is a fault that forwards every request except the queries for processing states.
func failQueries(f *faultProxy, w http.ResponseWriter, r *http.Request) {
	if r.Method == "RELAY-ASK" {
		http.Error(w, "later", http.StatusServiceUnavailable)
		return
	}
	f.proxy.ServeHTTP(w, r)
}

// checkSequence fails the test if the machine's command has skipped a file. A repeat may start at any
// earlier file, but must continue from there without a gap.
func (m *machine) checkSequence() {
	m.w.t.Helper()
	var sequence []int
	for _, r := range m.chain.runs() {
		if r.machine == m {
			sequence = append(sequence, r.file())
		}
	}
	previous, restarts := -1, 0
	for _, file := range sequence {
		if file <= previous {
			restarts++
		}
		if file > previous+1 || restarts > 1 {
			m.w.t.Fatalf("%s has processed file %d after file %d: %s", m.name, file, previous, formatRanges(sequence))
		}
		previous = file
	}
	if previous != m.chain.made-1 {
		m.w.t.Errorf("%s has ended with file %d of %d", m.name, previous, m.chain.made)
	}
}

// Both outboxes have an archive. The machine in the middle loses its archive too.
func TestArchiveGetsAFileOnceWhenItIsProcessed(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c := newChain(t)
	first, second := c.mkdir("archive-origin"), c.mkdir("archive-middle")
	origin := c.add(c.node("origin", c.outbox("origin", "middle", "after: { archive: "+first+" }")), nil)
	middle := c.add(c.node("middle", c.inbox("middle", "middle", acknowledgeProcessed), c.outbox("middle", "end", "after: { archive: "+second+" }")), origin)
	end := c.add(c.node("end", c.inbox("end", "end", acknowledgeProcessed)), middle)
	archived := func(dir string) (files []int) {
		for _, name := range listFiles(t, dir) {
			if file := fileNumber(filepath.Base(name)); file >= 0 {
				files = append(files, file)
			}
		}
		return slices.Sorted(slices.Values(files))
	}
	c.start()
	processed := c.produce(10)
	c.awaitIdle()
	unread := end.leaveUnread()
	for _, dir := range []string{first, second} {
		if got := archived(dir); !slices.Equal(got, processed) {
			t.Errorf("%s has the files %s, want only the processed files %s", dir, formatRanges(got), formatRanges(processed))
		}
	}

	// The origin still has the files that both other machines lose.
	middle.destroy()
	c.emptyDir(second)
	end.destroy()
	c.boot(middle, end)
	c.check()
	for dir, want := range map[string][]int{first: numbersBelow(c.made), second: unread} {
		if got := archived(dir); !slices.Equal(got, want) {
			t.Errorf("%s has the files %s, want %s", dir, formatRanges(got), formatRanges(want))
		}
	}
}

// Two senders use the same names. Each file must return to the directory of its sender.
func TestInboxBySenderIsRefilled(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	in := w.inbox("in", "c", acknowledgeProcessed, "by_sender: true")
	down := w.node("down", in)
	north, south := w.node("north", w.outbox("north", "c")), w.node("south", w.outbox("south", "c"))
	startAll(down, north, south)
	for _, n := range []*node{north, south} {
		for _, name := range []string{"a", "b"} {
			n.outboxes[0].put(name)
			in.awaitFrom(n.name, name)
		}
	}
	consume := func(paths ...string) {
		for _, path := range paths {
			if err := os.Remove(filepath.Join(in.dir, path)); err != nil {
				t.Fatal(err)
			}
		}
	}
	consume("north/a", "south/b")
	north.outboxes[0].awaitClaimed(1)
	south.outboxes[0].awaitClaimed(1)

	down.kill()
	down.wipe()
	w.emptyDir(in.dir)
	down.startReady()
	in.awaitFrom("north", "b")
	in.awaitFrom("south", "a")
	consume("north/b", "south/a")
	north.outboxes[0].awaitEmpty(waitLimit)
	south.outboxes[0].awaitEmpty(waitLimit)
	if left := (&machine{node: down, in: in}).unfinished(); len(left) > 0 {
		t.Errorf("processed files have arrived again: %q", left)
	}
}

// The server rejects every upload until the machine has been destroyed, so the files wait in the journal of
// each and no longer in the inbox.
func TestFilesAreProtectedUntilThePartnerHasThem(t *testing.T) {
	t.Parallel()
	c, origin, end := newPairChain(t, nil, []string{acknowledgeProcessed})
	to := func(s *remotetest.Server) []string {
		return []string{"--to", s.SFTP.URL, "--identity", s.SFTP.Identity, "--known-hosts", s.SFTP.KnownHosts}
	}
	end.eachArgs = to(remotetest.RejectingSFTP(t, c.mkdir("partner.exe"))) // it rejects paths with ".exe"
	c.start()
	files := c.produce(5)
	origin.awaitReceipts(files)
	nodetest.Within(t, waitLimit, "a failed upload", func() (bool, string) {
		return len(listFiles(t, filepath.Join(end.in.dir, ".relay", "each", "later"))) > 0, end.each.tail()
	})
	end.stopConsumer()
	if _, err := each.Retire(end.in.dir); err != nil {
		t.Fatal(err)
	}
	// The test takes one more file itself. When the origin deletes that file, it has asked about the others too.
	origin.awaitReceipts(c.produce(1))
	if err := os.Remove(filepath.Join(end.in.dir, chainFileName(len(files)))); err != nil {
		t.Fatal(err)
	}
	origin.out.awaitClaimed(len(files))

	end.destroy()
	partner := remotetest.FakeSFTP(t, t.TempDir())
	end.eachArgs = to(partner)
	c.boot(end)
	c.awaitIdle()
	want := map[string]string{}
	for _, file := range files {
		want[chainFileName(file)] = fmt.Sprintln(file)
	}
	if got := partner.Files(t); !maps.Equal(got, want) {
		t.Errorf("the partner has %q, want %q", got, want)
	}
}

// A second queue of the same sender retains one file after another. Its queries show that enough time has
// passed for queries of the idle queue.
func TestQueueWithoutRetainedFilesSendsNothing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	idle, busy := w.inbox("idle", "idle", acknowledgeProcessed), w.inbox("busy", "busy", acknowledgeProcessed)
	proxy := newCutProxy(t, idle.port)
	idle.listed.port = proxy.port
	toIdle, toBusy := w.outbox("idle", "idle"), w.outbox("busy", "busy")
	startAll(w.node("down", idle, busy), w.node("up", toIdle, toBusy))
	process := func(out *outbox, in *inbox) {
		out.put("a")
		in.awaitFile("a")
		out.awaitClaimed(1)
		if err := os.Remove(filepath.Join(in.dir, "a")); err != nil {
			t.Fatal(err)
		}
		out.awaitEmpty(waitLimit)
	}
	process(toIdle, idle)
	const budget = 1 << 30 // the proxy counts down from here
	proxy.cutAfter(budget)
	for range 3 {
		process(toBusy, busy)
	}
	if sent := budget - proxy.remaining(); sent > 0 {
		t.Errorf("the idle queue has sent %d bytes", sent)
	}
}

// The commands come from "Replace a device" in the manual. The new device has its inbox at another path,
// and gets the setting from the invitation.
func TestReplacedDeviceIsRefilledWithoutACommand(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	hosts := startTaskHosts(t, "broken", "new")
	hub, broken, device := hosts["hub"], hosts["broken"], hosts["new"]
	out := hub.w.outbox("prices", "prices")
	hub.outboxes = append(hub.outboxes, out)
	hub.writeConfig()
	hub.sighup("configuration reloaded")
	inboxOf := func(h *taskHost) *inbox {
		return &inbox{t: t, id: h.name, dir: h.localize("/srv/relay/in/prices")}
	}
	hub.run("bucket-relay invite shop --collect prices,processed > invitation")
	broken.run("bucket-relay join invitation --start")
	hub.await("bucket-relay collectors", "… prices …")
	names := dropFiles(t, out.dir, "prices", fileSizes...)
	awaitFiles(t, names, inboxOf(broken))
	broken.run("rm /srv/relay/in/prices/" + names[0])
	unread := names[1:]
	out.awaitClaimed(len(unread))

	broken.kill()
	hub.run("bucket-relay invite shop --replace > invitation")
	device.run("bucket-relay join invitation --start")
	awaitFiles(t, unread, inboxOf(device))
	checkFiles(t, unread, inboxOf(device))
	hub.await("bucket-relay spools", fmt.Sprintf("… %d retained: …", len(unread)))
	device.run("rm /srv/relay/in/prices/*")
	out.awaitEmpty(waitLimit)
}
