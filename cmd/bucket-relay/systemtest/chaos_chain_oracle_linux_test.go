package systemtest

import (
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// commandRun is one line of a chain's run log.
type commandRun struct {
	index         int // its position in the log
	machine       *machine
	generation    int
	attempt       int
	flagged       bool // as a possible duplicate
	name          string
	input, output string
}

func (r commandRun) file() int { return fileNumber(r.input) }

func (r commandRun) String() string {
	return fmt.Sprintf("%s (generation %d, attempt %d, flagged: %t)", r.machine.name, r.generation, r.attempt, r.flagged)
}

// runs reads the run log.
func (c *chain) runs() (runs []commandRun) {
	c.t.Helper()
	for line := range strings.Lines(mustRead(c.t, c.runLog)) {
		if !strings.HasSuffix(line, "\n") {
			break // a command is writing it
		}
		r, name := commandRun{index: len(runs)}, ""
		_, err := fmt.Sscan(line, &name, &r.generation, &r.attempt, &r.flagged, &r.name, &r.input, &r.output)
		if err != nil || r.file() != fileNumber(path.Base(r.name)) {
			c.t.Fatalf("a command has got a damaged file: %q, %v", line, err)
		}
		r.machine = c.machines[slices.IndexFunc(c.machines, func(m *machine) bool { return m.name == name })]
		runs = append(runs, r)
	}
	return runs
}

// unprocessed returns the files that none of the machines has processed.
func unprocessed(files []int, runs []commandRun, machines ...*machine) []int {
	processed := map[int]bool{}
	for _, r := range runs {
		if slices.Contains(machines, r.machine) {
			processed[r.file()] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(files), func(file int) bool { return processed[file] })
}

// missing returns the files that have not been processed at the end of the chain. A file may be missing
// only if it had no receipt when the origin was destroyed.
func (c *chain) missing() (files []int) {
	expected := slices.DeleteFunc(numbersBelow(c.made), func(file int) bool { return c.unsent[file] })
	runs, ends := c.runs(), slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m.out != nil })
	if c.shared {
		return unprocessed(expected, runs, ends...)
	}
	for _, m := range ends {
		files = append(files, unprocessed(expected, runs, m)...)
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// awaitProcessed waits until all files have been processed at the end of the chain. Senders may still retain
// them. It fails as soon as a missing file is on no machine.
func (c *chain) awaitProcessed() {
	c.t.Helper()
	nodetest.Within(c.t, waitLimit, "all files at the end of the chain", func() (bool, string) {
		idle, state := c.idle()
		missing := c.missing()
		if idle && len(missing) > 0 {
			c.t.Fatalf("%d of %d files are lost: %s", len(missing), c.made, formatRanges(missing))
		}
		return len(missing) == 0, fmt.Sprintf("missing %s; %s", formatRanges(missing), state)
	})
}

// check waits until no machine has a file left. It fails the test if a file is lost, or if a repeat lacks
// its flag.
func (c *chain) check() {
	c.t.Helper()
	c.awaitIdle()
	c.awaitProcessed()
	runs := c.runs()
	for _, violation := range c.unflaggedRepeats(runs) {
		c.t.Error(violation)
	}
	flagged := slices.DeleteFunc(slices.Clone(runs), func(r commandRun) bool { return !r.flagged })
	c.t.Logf("%d files, %d lost without a receipt; %d runs, %d flagged", c.made, len(c.unsent), len(runs), len(flagged))
}

// unflaggedRepeats checks two rules, which together cover every repeat at the end of the chain. The second
// run for one input is flagged, unless an exception applies. The output of a flagged run is flagged.
func (c *chain) unflaggedRepeats(runs []commandRun) (violations []string) {
	byInput, byOutput := map[string][]commandRun{}, map[string]commandRun{}
	for _, r := range runs {
		if source := byOutput[r.input]; source.flagged && !r.flagged {
			violations = append(violations, fmt.Sprintf("file %d has lost its flag between %s and %s", r.file(), source, r))
		}
		for _, earlier := range byInput[r.input] {
			if (c.shared || earlier.machine == r.machine) && !r.flagged && !mayLackFlag(earlier, r) {
				violations = append(violations, fmt.Sprintf("file %d ran on %s and again on %s", r.file(), earlier, r))
			}
		}
		byInput[r.input], byOutput[r.output] = append(byInput[r.input], r), r
	}
	return violations
}

// mayLackFlag reports whether the guarantees allow a repeat without the flag of a possible duplicate.
func mayLackFlag(first, repeat commandRun) bool {
	m := first.machine
	switch {
	case m == repeat.machine && first.generation == repeat.generation:
		// The machine has crashed just after the command succeeded.
		return repeat.attempt > first.attempt && m.bootBefore(repeat).runs > first.index
	case m != repeat.machine && first.flagged:
		// The copy at a stand-in was processed before the original.
		return true
	case first.generation == m.generation:
		return false // the first inbox still exists
	}
	// The first inbox is lost. The sender flags the repeat if it had a receipt.
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte(first.input+"\n")))
	return !slices.ContainsFunc(m.sender.receipts(), func(r receipt) bool {
		fromLostInbox := strings.HasSuffix(r.Queue, "@"+m.in.id) && (first.generation == len(m.lostUntil) || r.At.Before(m.lostUntil[first.generation]))
		return r.SHA256 == sum && fromLostInbox
	})
}

// bootBefore returns the machine's last start before a run.
func (m *machine) bootBefore(r commandRun) (last boot) {
	for _, b := range m.boots {
		if b.runs <= r.index {
			last = b
		}
	}
	return last
}

// In each case, the origin has a receipt from second 15. The machine "end" has processed a file, was destroyed,
// and was replaced at second 20.
func TestChainOracleAllowsOnlyTheDocumentedRepeats(t *testing.T) {
	t.Parallel()
	second := func(n int64) time.Time { return time.Unix(n, 0) }
	for name, tc := range map[string]struct {
		change  func(origin, end *machine, first, repeat *commandRun)
		allowed bool
	}{
		"no flag":                 {func(_, _ *machine, _, _ *commandRun) {}, false},
		"flag":                    {func(_, _ *machine, _, repeat *commandRun) { repeat.flagged = true }, true},
		"flag on the first run":   {func(_, _ *machine, first, _ *commandRun) { first.flagged = true }, false},
		"no receipt":              {func(origin, _ *machine, _, _ *commandRun) { origin.delivered = nil }, true},
		"receipt of the new disk": {func(origin, _ *machine, _, _ *commandRun) { origin.delivered[0].At = second(21) }, true},
		"sender restarted":        {func(origin, _ *machine, _, _ *commandRun) { origin.boots = append(origin.boots, boot{1}) }, false},
		"retry after a crash":     {func(_, _ *machine, _, repeat *commandRun) { repeat.generation, repeat.attempt = 0, 2 }, true},
		"new file after a crash":  {func(_, _ *machine, _, repeat *commandRun) { repeat.generation = 0 }, false},
		"retry without a crash": {func(_, end *machine, _, repeat *commandRun) {
			repeat.generation, repeat.attempt, end.boots = 0, 2, nil
		}, false},
		"flag lost on the way": {func(_, _ *machine, first, repeat *commandRun) { first.flagged, repeat.input = true, first.output }, false},
	} {
		c := newChain(t)
		origin := c.add(c.node("origin", c.outbox("out", "c")), nil)
		end := c.add(c.node("end", c.inbox("in", "c")), origin)
		origin.boots = []boot{{0}}
		origin.delivered = []receipt{{At: second(15), Queue: "c@in", SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte("7\n")))}}
		end.generation, end.lostUntil, end.boots = 1, []time.Time{second(20)}, []boot{{1}}
		first := commandRun{machine: end, attempt: 1, input: "7", output: "7/first"}
		repeat := commandRun{index: 1, machine: end, generation: 1, attempt: 1, input: "7", output: "7/repeat"}
		tc.change(origin, end, &first, &repeat)
		if violations := c.unflaggedRepeats([]commandRun{first, repeat}); (len(violations) == 0) != tc.allowed {
			t.Errorf("%s: the oracle reports %q", name, violations)
		}
	}
}
