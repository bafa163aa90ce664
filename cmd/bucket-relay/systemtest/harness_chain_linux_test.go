package systemtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// acknowledgeProcessed is the setting that makes senders retain a file until it is processed.
const acknowledgeProcessed = "acknowledge: processed"

// chain is a world of machines that pass numbered files on with `each --out`. A test can destroy a
// machine together with its directories. chaos_chain_oracle_linux_test.go checks the result. Only the
// test's goroutine uses a chain.
type chain struct {
	*world
	machines []*machine // the origin comes first, and every machine comes after its sender
	shared   bool       // the last cluster has mode one or key, so one of its machines processes a file
	runLog   string     // the file in which all commands record their runs
	producer *producer
	made     int          // the number of files so far
	unsent   map[int]bool // files that had no receipt when the origin was destroyed
}

// machine is a node with at most one inbox and one outbox, and the `each` that consumes the inbox.
type machine struct {
	*node
	chain    *chain
	sender   *machine // nil for the origin
	in       *inbox   // nil for the origin
	out      *outbox  // nil at the end of the chain
	eachArgs []string // further flags of each; --to takes the place of the command
	eachBin  string   // the binary of each; "" is the current version
	each     *process // nil while the consumer is stopped
	up       bool     // the node should be running

	generation int         // the number of times that the machine was destroyed
	boots      []boot      // the starts of the node, in all generations
	lostUntil  []time.Time // by generation: the start of its replacement
	delivered  []receipt   // from the histories of destroyed generations
}

// boot is a start of a node.
type boot struct {
	runs int // the length of the run log at that time
}

// receipt is the part of a history event that the tests use.
type receipt struct {
	At                         time.Time
	Event, Name, Queue, SHA256 string
}

// chainCommand is the command of each. Its arguments are the run log, the machine and its generation. The
// input is the number of a file, followed by a mark of every run that it has passed. The output has one
// more mark, so the oracle can determine which run has produced an input.
const chainCommand = `read -r input
output="$input/$2.$3.$$"
echo "$2 $3 $RELAY_ATTEMPT ${RELAY_POSSIBLE_DUPLICATE:-0} $RELAY_NAME $input $output" >>"$1"
echo "$output"`

func newChain(t testing.TB) *chain {
	t.Helper()
	c := &chain{world: newWorld(t), unsent: map[int]bool{}}
	c.runLog = filepath.Join(c.dir, "runs")
	c.writeFile(c.runLog, "")
	t.Cleanup(func() {
		if t.Failed() {
			for _, m := range c.machines {
				if m.each != nil {
					t.Log(m.each.tail())
				}
			}
		}
	})
	return c
}

// add makes a node a machine of the chain. sender is nil for the origin.
func (c *chain) add(n *node, sender *machine) *machine {
	m := &machine{node: n, chain: c, sender: sender}
	if len(n.inboxes) > 0 {
		m.in = n.inboxes[0]
	}
	if len(n.outboxes) > 0 {
		m.out = n.outboxes[0]
	}
	if sender == nil {
		c.producer = newProducer(c.t, m.out.dir, nil)
	}
	c.machines = append(c.machines, m)
	return m
}

// start starts all machines, and returns when the senders know the collectors.
func (c *chain) start() {
	c.t.Helper()
	c.boot(c.machines...)
	for _, m := range c.machines[1:] {
		if m.net != nil {
			m.sender.awaitCollector(m.in.id)
		}
	}
}

// boot starts the nodes and consumers of the machines, unless they run, and waits until the nodes are ready.
func (c *chain) boot(machines ...*machine) {
	c.t.Helper()
	for _, m := range machines {
		if !m.up {
			c.launch(m)
		}
	}
	for _, m := range machines {
		m.awaitReady()
		m.startConsumer()
	}
}

// launch starts a machine's node without waiting.
func (c *chain) launch(m *machine) {
	c.t.Helper()
	m.boots = append(m.boots, boot{len(c.runs())})
	if len(m.lostUntil) < m.generation {
		m.lostUntil = append(m.lostUntil, time.Now())
	}
	m.up = true
	m.start()
}

// produce puts n files into the origin's outbox, and returns their numbers.
func (c *chain) produce(n int) (files []int) {
	c.t.Helper()
	for range n {
		c.producer.rename(chainFileName(c.made), fmt.Appendln(nil, c.made))
		files = append(files, c.made)
		c.made++
	}
	return files
}

func chainFileName(file int) string { return fmt.Sprintf("%06d.txt", file) }

// fileNumber returns the number at the start of a file's name or content, or -1.
func fileNumber(text string) int {
	number, err := strconv.Atoi(text[:len(text)-len(strings.TrimLeft(text, "0123456789"))])
	if err != nil {
		return -1
	}
	return number
}

// receivers returns the machines to which m sends.
func (m *machine) receivers() []*machine {
	return slices.DeleteFunc(slices.Clone(m.chain.machines), func(other *machine) bool { return other.sender != m })
}

// startConsumer starts each, unless it runs or the machine has no inbox.
func (m *machine) startConsumer() {
	if m.in == nil || m.each != nil {
		return
	}
	args := append([]string{"each", m.in.dir}, m.eachArgs...)
	if m.out != nil {
		args = append(args, "--out", m.out.dir)
	}
	if !slices.Contains(args, "--to") {
		args = append(args, "--", "sh", "-c", chainCommand, "sh", m.chain.runLog, m.name, fmt.Sprint(m.generation))
	}
	m.each = startProcess(m.w.t, filepath.Join(m.w.dir, m.name+"-each.log"), cmp.Or(m.eachBin, relayBinary(m.w.t)), nil, args...)
}

// stopConsumer lets each finish its command and exit. Later files stay unread.
func (m *machine) stopConsumer() {
	m.w.t.Helper()
	if err := m.each.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		m.w.t.Fatalf("stop each on %s: %v", m.name, err)
	}
	m.each.awaitEnd(waitLimit) // the exit code is not 0 if the signal arrives during the start
	m.each = nil
}

// pauseOutbox keeps later files in the machine's outbox. The pause ends when the machine is destroyed.
func (m *machine) pauseOutbox() {
	m.w.t.Helper()
	m.mustRequest(http.MethodPost, "/v1/pause", fmt.Sprintf(`{"kind":"outbox","name":%q}`, m.out.name))
}

// crash kills the node and its consumer.
func (m *machine) crash() {
	m.w.t.Helper()
	m.kill()
	m.up = false
	if m.each != nil {
		m.each.kill()
		m.each = nil
	}
}

// destroy crashes the machine and deletes its data directory, its inbox and its outbox. The next start
// is that of a replacement, which has the same configuration and empty directories.
func (m *machine) destroy() {
	m.w.t.Helper()
	m.crash()
	m.delivered = m.receipts()
	if m.sender == nil {
		for _, file := range m.withoutReceipt(numbersBelow(m.chain.made)) {
			m.chain.unsent[file] = true
		}
	}
	m.wipe()
	if m.in != nil {
		m.w.emptyDir(m.in.dir)
	}
	if m.out != nil {
		m.w.emptyDir(m.out.dir)
	}
	m.generation++
}

// emptyDir replaces a directory with an empty one.
func (w *world) emptyDir(dir string) {
	w.t.Helper()
	if err := os.RemoveAll(dir); err != nil {
		w.t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o750); err != nil {
		w.t.Fatal(err)
	}
}

// receipts returns the receipts that the machine has got in all its generations.
func (m *machine) receipts() []receipt {
	receipts := slices.Clone(m.delivered)
	segments, _ := filepath.Glob(filepath.Join(m.dataDir(), "history", "*.log")) // the pattern is valid
	for _, segment := range segments {
		for line := range strings.Lines(mustRead(m.w.t, segment)) {
			var r receipt
			if json.Unmarshal([]byte(line), &r) == nil && r.Event == "delivered" { // not every line is an event
				receipts = append(receipts, r)
			}
		}
	}
	return receipts
}

// withoutReceipt returns the files for which the machine has got no receipt.
func (m *machine) withoutReceipt(files []int) []int {
	delivered := map[int]bool{}
	for _, r := range m.receipts() {
		delivered[fileNumber(r.Name)] = true
	}
	return slices.DeleteFunc(slices.Clone(files), func(file int) bool { return delivered[file] })
}

// awaitReceipts waits until the machine has a receipt for each file.
func (m *machine) awaitReceipts(files []int) {
	m.w.t.Helper()
	nodetest.Within(m.w.t, waitLimit, m.name+" to get receipts", func() (bool, string) {
		missing := m.withoutReceipt(files)
		return len(missing) == 0, "none for " + formatRanges(missing)
	})
}

// awaitRuns waits until the machine's command has run for each file.
func (m *machine) awaitRuns(files []int) {
	m.w.t.Helper()
	nodetest.Within(m.w.t, waitLimit, m.name+" to process files", func() (bool, string) {
		missing := unprocessed(files, m.chain.runs(), m)
		return len(missing) == 0, "missing " + formatRanges(missing)
	})
}

// unfinished lists the files that the machine has not finished with, in the order of their way through
// it. A file that moves on during the call is therefore not missed.
func (m *machine) unfinished() (files []string) {
	if m.in != nil {
		files = slices.DeleteFunc(listFiles(m.w.t, m.in.dir), func(name string) bool { return strings.HasPrefix(name, ".relay/") })
		for _, dir := range []string{"try", "later", "dead", "notes"} {
			for _, name := range listFiles(m.w.t, filepath.Join(m.in.dir, ".relay", "each", dir)) {
				files = append(files, filepath.Join(dir, name))
			}
		}
	}
	if m.out != nil {
		// each keeps hidden files of its own beside the staged outputs.
		waiting := slices.DeleteFunc(m.out.waiting(), func(name string) bool { return strings.HasPrefix(filepath.Base(name), ".") })
		files = slices.Concat(files, waiting, m.out.claimed(), m.out.dead())
	}
	return files
}

// idle reports whether no machine has an unfinished file.
func (c *chain) idle() (bool, string) {
	for _, m := range c.machines {
		if files := m.unfinished(); len(files) > 0 {
			return false, fmt.Sprintf("%s has %d files, such as %q", m.name, len(files), files[:min(3, len(files))])
		}
	}
	return true, ""
}

func (c *chain) awaitIdle() {
	c.t.Helper()
	nodetest.Within(c.t, waitLimit, "all machines to finish their files", c.idle)
}

// numbersBelow returns the numbers from 0 to n-1.
func numbersBelow(n int) []int {
	numbers := make([]int, n)
	for i := range numbers {
		numbers[i] = i
	}
	return numbers
}
