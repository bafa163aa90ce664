package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// pass is one run of go test over a part of the tests. The package comment describes each.
type pass string

const (
	quickPass    pass = "quick"
	standardPass pass = "standard"
	gatePass     pass = "gate"
	fullPass     pass = "full"
	measuredPass pass = "measured"
	rootPass     pass = "root"
	winePass     pass = "wine"
	sharesPass   pass = "shares"
	racePass     pass = "race"
	coreRacePass pass = "race-core"
)

var allPasses = []pass{quickPass, standardPass, gatePass, fullPass, measuredPass, rootPass, winePass, sharesPass, coreRacePass, racePass}

// detectsRaces reports whether p runs under the race detector.
func (p pass) detectsRaces() bool { return p == racePass || p == coreRacePass }

const (
	// slowestUnderRace is the package whose tests would take the race detector longer than the rest of the gate.
	slowestUnderRace = "./node"
	// raceStride is the distance between the tests of that package in the race-core pass. The race pass runs all of them.
	raceStride = 5
)

// concurrentCore lists the packages whose goroutines share the files, the table or the connections of a node.
var concurrentCore = []string{
	slowestUnderRace, "./node/sending", "./node/sending/delivery", "./node/receiving",
	"./node/network", "./node/network/consensus", "./node/network/fleet", "./node/network/site", "./membership",
	"./spool/outbox", "./spool/outbox/intake", "./spool/inbox", "./spool/copydir",
	"./httpapi/transfer", "./httpapi/dial", "./httpapi/dial/tunnel",
}

// runner performs the steps.
type runner struct {
	root  string   // of the module
	dir   string   // for the results
	flags []string // the user's flags for go test
	out   io.Writer
	tests []sourceTest
}

// plan holds the go test commands of a pass.
type plan struct {
	env      []string
	flags    []string
	commands [][]string // the further arguments of each command
	workers  int        // how many commands run at the same time
}

// packagesAtOnce exceeds the number of processors, because tests spend much of their time waiting.
func packagesAtOnce() int { return runtime.GOMAXPROCS(0) + 2 }

func (r *runner) runPass(ctx context.Context, p pass) error {
	if p == rootPass && os.Geteuid() != 0 {
		return errors.New("the root tier mounts file systems and creates network namespaces; run it as root")
	}
	if p == quickPass || p == standardPass { // the results of the other passes describe older sources
		for _, other := range allPasses {
			if err := os.RemoveAll(resultsFile(r.dir, other)); err != nil {
				return fmt.Errorf("delete the earlier results: %w", err)
			}
		}
	}
	pl, err := r.plan(p)
	if err != nil {
		return err
	}
	if !p.detectsRaces() { // its tests build their own binaries, with the detector
		env, err := r.buildBinaries(ctx, p)
		if err != nil {
			return err
		}
		pl.env = append(pl.env, env...)
	}
	return r.execute(ctx, p, pl)
}

func (r *runner) plan(p pass) (plan, error) {
	everything := plan{
		env:      []string{tier.FullVar + "=", tier.QuickVar + "="},
		flags:    []string{"-p", strconv.Itoa(packagesAtOnce())},
		commands: [][]string{r.packages()},
		workers:  1,
	}
	selected := plan{env: []string{tier.FullVar + "=1"}, flags: []string{"-count=1"}, workers: 1}
	switch p {
	case quickPass:
		quick := everything
		quick.env = []string{tier.FullVar + "=", tier.QuickVar + "=1"}
		quick.commands = r.quickCommands()
		quick.workers = 2 // one runs the whole packages
		return quick, nil
	case standardPass:
		return everything, nil
	case racePass, coreRacePass:
		if p == coreRacePass {
			everything.commands = r.coreRaceCommands()
			everything.workers = len(everything.commands)
		}
		// By default, every process under the detector sleeps for a second before it exits.
		everything.env = append(everything.env, "CGO_ENABLED=1", "GORACE=atexit_sleep_ms=0")
		// Timers of testing/synctest crash the detector on two processors (golang/go#78156).
		everything.flags = append(everything.flags, "-race", "-cpu", "1", "-shuffle", "on")
		// The package node needs about 30 minutes of processor time under the detector. Only a hang may reach the limit.
		everything.flags = append(everything.flags, "-timeout", "90m")
		return everything, nil
	case rootPass, gatePass:
		// The packages share the loop devices. The system tests limit themselves; see harness_slots_root_test.go.
		selected.flags = append(selected.flags, "-tags", "root", "-parallel", "256")
		selected.commands = selectTests(r.tests, func(t sourceTest) bool {
			if p == gatePass {
				return t.inGate
			}
			return t.constraint == rootBuild
		})
		return selected, nil
	case winePass:
		selected.flags = append(selected.flags, "-tags", "wine")
		selected.commands = selectTests(r.tests, func(t sourceTest) bool { return t.constraint == wineBuild })
		return selected, nil
	case sharesPass:
		selected.flags = append(selected.flags, "-tags", "shares")
		selected.commands = selectTests(r.tests, func(t sourceTest) bool { return t.constraint == sharesBuild })
		return selected, nil
	}
	rec, err := loadRecord(r.dir)
	if err != nil {
		return plan{}, err
	}
	if rec.passes[standardPass] == nil {
		return plan{}, errNoStandardPass
	}
	rec.passes = map[pass]*passResults{standardPass: rec.passes[standardPass]} // a repeated pass runs the same tests
	selected.commands = selectTests(r.tests, func(t sourceTest) bool {
		return t.constraint == everyBuild && len(rec.gapsOf(t)) > 0 && (rec.tierOf(t) == tier.MeasuredTier) == (p == measuredPass)
	})
	if p == fullPass {
		selected.workers = packagesAtOnce() - 1
		// On two processors, the longest packages share them for more than 20 minutes. Only a hang may reach the limit.
		selected.flags = append(selected.flags, "-timeout", "60m")
	}
	return selected, nil
}

// coreRaceCommands returns the arguments of the race-core pass's commands. Of the slowest package, they select the quick
// tests and a sample.
func (r *runner) coreRaceCommands() [][]string {
	var sample []string
	for i, t := range r.tests {
		if t.dir == slowestUnderRace && (t.callsQuick || i%raceStride == 0) {
			sample = append(sample, t.name)
		}
	}
	others := slices.DeleteFunc(slices.Clone(concurrentCore), func(dir string) bool { return dir == slowestUnderRace })
	return [][]string{{"-run", matchExactly(sample), slowestUnderRace}, others}
}

// matchExactly returns a pattern for the tests with the given names.
func matchExactly(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }

// packages returns the directories that have tests without a build tag.
func (r *runner) packages() (dirs []string) {
	for _, t := range r.tests {
		if t.constraint == everyBuild && !slices.Contains(dirs, t.dir) {
			dirs = append(dirs, t.dir)
		}
	}
	return dirs
}

// selectTests returns the arguments of one command for each package with selected tests. The packages
// with the most tests come first, because they tend to take the longest.
func selectTests(tests []sourceTest, selected func(sourceTest) bool) (commands [][]string) {
	names := map[string][]string{}
	for _, t := range tests {
		if selected(t) {
			names[t.dir] = append(names[t.dir], t.name)
		}
	}
	byCount := func(a, b string) int { return cmp.Or(len(names[b])-len(names[a]), cmp.Compare(a, b)) }
	for _, dir := range slices.SortedFunc(maps.Keys(names), byCount) {
		commands = append(commands, []string{"-run", matchExactly(names[dir]), dir})
	}
	return commands
}
