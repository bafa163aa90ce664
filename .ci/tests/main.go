// Command tests runs the project's tests tier by tier, and checks that none was left out. Run it in the
// root of the repository, or use make.
//
//	go run ./.ci/tests STEP… [-- FLAGS FOR GO TEST]
//
// These steps are passes. Each saves the output of go test -json in dist/tests/STEP.json.
//
//	quick     runs the quick tier, and deletes earlier results
//	standard  runs the quick and standard tiers, as go test does, and deletes earlier results
//	gate      runs the tests that call tier.Gate, in their full form; it fails if one is skipped,
//	          except for lack of bucket-relay for Node.js
//	full      runs each test that the standard pass skipped or sampled, in its full form
//	measured  runs the measured tier, one package at a time
//	root      runs the tests in files with the build tag root
//	wine      runs the tests in files with the build tag wine
//	shares    runs the tests in files with the build tag shares
//	race      runs the quick, standard and full tiers under the race detector, sampled and in random order
//	race-core does the same for the concurrent core only, with a sample of the tests of whole nodes
//
// These steps read the saved results, and run no test.
//
//	summary   says which tests have not run in their full form
//	slowest   lists the slowest packages and tests
//	passed    prints go test's line for each package
//	check     fails if a test ran in no pass, ran only sampled, or was skipped for a reason not in skips.txt
//
// Package node/nodetest/tier explains how a test declares its tier.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"syscall"
)

func main() {
	r := &runner{root: ".", dir: "dist/tests", out: os.Stdout}
	steps := os.Args[1:]
	if i := slices.Index(steps, "--"); i >= 0 {
		r.flags = steps[i+1:]
		steps = steps[:i]
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, r, steps)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "tests:", err)
		os.Exit(1)
	}
}

const usage = "the steps are quick, standard, gate, full, measured, root, wine, shares, race, race-core, summary, slowest, passed and check"

var filterFlag = regexp.MustCompile(`^--?(test\.)?(run|skip)(=|$)`)

func run(ctx context.Context, r *runner, steps []string) (err error) {
	if len(steps) == 0 {
		return errors.New("no step given; " + usage)
	}
	// These passes select their tests with a -run of their own.
	selects := func(step string) bool {
		return slices.Contains([]pass{quickPass, gatePass, fullPass, measuredPass, rootPass, winePass, sharesPass, coreRacePass}, pass(step))
	}
	if slices.ContainsFunc(steps, selects) && slices.ContainsFunc(r.flags, filterFlag.MatchString) {
		return errors.New("-run and -skip work only with make test-standard and make race; to run some tests, " +
			"use go test -run PATTERN PACKAGE; for their full form, use BUCKET_RELAY_FULL=1 .ci/with-programs go test -run PATTERN PACKAGE")
	}
	if r.tests, err = findTests(r.root); err != nil {
		return err
	}
	for _, step := range steps {
		if err := runStep(ctx, r, step); err != nil {
			return err
		}
	}
	return nil
}

func runStep(ctx context.Context, r *runner, step string) error {
	if p := pass(step); slices.Contains(allPasses, p) {
		return r.runPass(ctx, p)
	}
	report, ok := map[string]func(*record) error{"summary": r.summary, "slowest": r.slowest, "passed": r.passed, "check": r.check}[step]
	if !ok {
		return fmt.Errorf("unknown step %q; %s", step, usage)
	}
	rec, err := loadRecord(r.dir)
	if err != nil {
		return err
	}
	return report(rec)
}
