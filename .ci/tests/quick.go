package main

import (
	"fmt"
	"slices"
)

// quickPackages lists the packages whose tests all belong to the quick tier. They move a file from an outbox to
// an inbox, and keep the table. In any other package, only a test that calls tier.Quick is quick.
var quickPackages = []string{
	"./node/sending/delivery", "./node/network/consensus", "./node/network", // the slowest start first
	"./spool/outbox", "./spool/outbox/intake", "./spool/inbox", "./spool/copydir", "./spool/copydir/ledger",
	"./spool", "./spool/disk", "./spool/disk/safepath",
	"./node/sending", "./node/sending/delivery/schedule", "./node/sending/delivery/balance", "./node/receiving",
	"./node/network/fleet", "./node/network/site", "./fsm", "./membership",
	"./node/config", "./node/config/routing", "./node/access", "./node/history", "./node/status",
	"./httpapi", "./httpapi/admin", "./httpapi/admin/metrics", "./httpapi/transfer",
}

// isQuick reports whether the quick pass runs t. The test may still skip itself, as a test of the full tier does.
func (t sourceTest) isQuick() bool {
	return t.constraint == everyBuild && (t.callsQuick || slices.Contains(quickPackages, t.dir))
}

// quickCommands returns the arguments of the quick pass's commands. The first runs the whole packages. Each
// further command runs the quick tests of one other package.
func (r *runner) quickCommands() [][]string {
	existing := r.packages()
	whole := slices.DeleteFunc(slices.Clone(quickPackages), func(dir string) bool { return !slices.Contains(existing, dir) })
	single := selectTests(r.tests, func(t sourceTest) bool { return t.isQuick() && !slices.Contains(whole, t.dir) })
	if len(whole) == 0 {
		return single
	}
	return append([][]string{whole}, single...)
}

// quickSummary lists the slowest packages of the quick pass, and says what the gate adds.
func (r *runner) quickSummary(results *passResults) error {
	var passed, otherTests, gateTests int
	for _, t := range r.tests {
		res := results.tests[t.testID]
		switch {
		case res != nil && res.passed[t.name]:
			passed++
		case t.inGate:
			gateTests++
		case t.constraint == everyBuild && res == nil:
			otherTests++
		}
	}
	r.listSlowest("packages", packageTimes(quickPass, results), 5)
	fmt.Fprintf(r.out, `
%s passed. The gate, sudo .ci/run, adds:
  - the standard tier, which make test-standard runs alone: most of the other %s, and more steps of each fault sweep
  - %s of power cuts, full disks, the data of earlier releases and containers
  - the linters, the race detector, and the tutorials on hosts with systemd
If you have changed a package that is not listed above, also run its tests: go test ./DIRECTORY
`, count(passed, "quick test"), count(otherTests, "test"), count(gateTests, "test"))
	return nil
}
