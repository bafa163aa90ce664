package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// summary says how many tests have not run in their full form, and how to run them.
func (r *runner) summary(rec *record) error {
	if results := rec.passes[quickPass]; results != nil {
		return r.quickSummary(results)
	}
	// by the rest of the line
	complete := 0
	leftOut := map[string][]testID{}
	for _, t := range r.tests {
		if gaps := rec.gapsOf(t); len(gaps) > 0 {
			line := rec.describeGap(t, gaps[0])
			leftOut[line] = append(leftOut[line], gaps[0].test)
		} else if t.constraint != otherSystem {
			complete++
		}
	}
	fmt.Fprintf(r.out, "\n%s passed. Left out:\n", count(complete, "test"))
	w := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	for _, line := range slices.Sorted(maps.Keys(leftOut)) {
		ids := leftOut[line]
		fmt.Fprintf(w, "%6d\t%s\n", len(ids), strings.Replace(line, example, ids[0].String(), 1))
	}
	if rec.passes[racePass] == nil {
		fmt.Fprint(w, "\tthe race detector on all packages\tmake race\n")
	}
	fmt.Fprint(w, "\tthe suites that are not Go tests\t.ci/run --help\n")
	return w.Flush()
}

// example stands for the name of one test in a line of the summary.
const example = "{test}"

// describeGap returns what was left out and how to run it, separated by a tab.
func (rec *record) describeGap(t sourceTest, g gap) string {
	skip := "skipped\t" + g.reason + " (" + example + ")"
	switch declared := rec.tierOf(t); {
	case g.kind == failed:
		return "failed\tsuch as " + example
	case g.kind == disturbed:
		return "not measured\tcall tier.Measured first in " + example
	case g.reason == tier.NoLegacyPrograms: // make test-all would skip it too
		return skip
	case declared == tier.RootTier && g.kind == notRun:
		return "in the root tier\tsudo make root"
	case declared == tier.WineTier && g.kind == notRun:
		return "in the wine tier\tsudo make windows"
	case declared == tier.SharesTier && g.kind == notRun:
		return "in the shares tier\tsudo make shares"
	case g.kind == notRun:
		return "did not run\tsuch as " + example + "; check TESTFLAGS and its build constraint"
	case declared == tier.MeasuredTier && rec.passes[measuredPass] == nil, declared == tier.FullTier && rec.passes[fullPass] == nil:
		return fmt.Sprintf("in the %s tier\tmake test-all", declared)
	case g.kind == sampled:
		return "ran only a sample\tmake test-all"
	}
	return skip
}

// slowestCount is the number of packages, and of tests, that slowest lists.
const slowestCount = 15

// timing is the duration of a package or a test in one pass.
type timing struct {
	seconds float64
	pass    pass
	name    string
}

// slowest lists the slowest packages and tests of all passes.
func (r *runner) slowest(rec *record) error {
	var packages, tests []timing
	for p, results := range rec.passes {
		packages = append(packages, packageTimes(p, results)...)
		for id, res := range results.tests {
			tests = append(tests, timing{res.seconds, p, id.String()})
		}
	}
	r.listSlowest("packages", packages, slowestCount)
	r.listSlowest("tests", tests, slowestCount)
	return nil
}

func packageTimes(p pass, results *passResults) (times []timing) {
	for pkg, seconds := range results.packages {
		times = append(times, timing{seconds, p, shortName(pkg)})
	}
	return times
}

// listSlowest prints the n longest times.
func (r *runner) listSlowest(title string, times []timing, n int) {
	slices.SortFunc(times, func(a, b timing) int { return cmp.Or(cmp.Compare(b.seconds, a.seconds), cmp.Compare(a.name, b.name)) })
	fmt.Fprintf(r.out, "\nThe slowest %s:\n", title)
	for _, t := range times[:min(len(times), n)] {
		fmt.Fprintf(r.out, "%5.0fs  %-8s  %s\n", t.seconds, t.pass, t.name)
	}
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
