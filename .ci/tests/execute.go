package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// execute runs the commands of a pass, prints their progress and saves their events.
func (r *runner) execute(ctx context.Context, p pass, pl plan) error {
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return err
	}
	file, err := os.Create(resultsFile(r.dir, p))
	if err != nil {
		return err
	}
	var (
		mu      sync.Mutex // guards the following
		saved   = bufio.NewWriter(file)
		results = newPassResults()
		errs    []error
	)
	handle := func(printer *printer, line []byte, e event) {
		mu.Lock()
		defer mu.Unlock()
		_, _ = saved.Write(line) // Flush returns the error
		printer.add(e)
		results.add(e)
	}
	var wg sync.WaitGroup
	slots := make(chan struct{}, pl.workers)
	for _, args := range pl.commands {
		slots <- struct{}{}
		wg.Go(func() {
			// make lint runs vet on all packages, so go test need not.
			cmd := r.goCommand(ctx, slices.Concat([]string{"test", "-json", "-vet=off", "-timeout", "20m"}, pl.flags, r.flags, args)...)
			cmd.Env = append(os.Environ(), pl.env...)
			printer := newPrinter(r.out, slices.Contains(r.flags, "-v")) // of its own, because commands may share a package
			err := stream(cmd, func(line []byte, e event) { handle(printer, line, e) })
			mu.Lock()
			defer mu.Unlock()
			errs = append(errs, err)
			<-slots
		})
	}
	wg.Wait()
	if err := errors.Join(saved.Flush(), file.Close()); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if len(results.tests) == 0 && len(pl.commands) > 0 && errors.Join(errs...) == nil {
		return errors.New("no test ran; check TESTFLAGS")
	}
	if err := r.failure(p, results, errors.Join(errs...)); err != nil {
		return err
	}
	if p == gatePass {
		return r.checkGate(results)
	}
	return nil
}

// failure returns the error of a failed pass, with a command that repeats each failed test. It returns nil
// if go test succeeded and no test failed. A TestMain can hide a failure from go test.
func (r *runner) failure(p pass, results *passResults, cause error) error {
	const (
		full = "BUCKET_RELAY_FULL=1 .ci/with-programs go test"
		root = "sudo " + full + " -tags root"
		race = "go test -race -cpu 1"
	)
	prefix := map[pass]string{
		quickPass:    tier.QuickVar + "=1 go test",
		standardPass: "go test",
		fullPass:     full,
		measuredPass: full,
		gatePass:     root,
		rootPass:     root,
		coreRacePass: race,
		racePass:     race,
		winePass:     "go test -tags wine",
		sharesPass:   "go test -tags shares",
	}[p]
	var lines strings.Builder
	for _, t := range r.tests {
		if res := results.tests[t.testID]; res != nil && res.failed {
			fmt.Fprintf(&lines, "\n  %s -run '^%s$' %s", prefix, t.name, t.dir)
			if res.first != "" { // the logs of a test's nodes may push it out of a shortened output
				fmt.Fprintf(&lines, "\n    # %.400s", res.first)
			}
		}
	}
	if lines.Len() == 0 && cause == nil {
		return nil
	}
	if lines.Len() == 0 {
		return fmt.Errorf("the %s pass failed; see the output above (%w)", p, cause)
	}
	return fmt.Errorf("the %s pass failed; to repeat the failed tests, run:%s", p, &lines)
}

func (r *runner) goCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = r.root
	// After an interrupt, the go command waits for its tests and deletes its temporary files.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 10 * time.Second
	return cmd
}

// stream runs cmd and calls handle for each line of its output.
func stream(cmd *exec.Cmd, handle func([]byte, event)) error {
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return err
	}
	return errors.Join(readEvents(out, handle), cmd.Wait())
}
