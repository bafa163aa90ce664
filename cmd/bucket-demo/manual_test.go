package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// This test follows "Your own service in the chain" in the manual, changing only the directory and
// the ports. A file sent to the new service must reach the warehouse. It is the only standard test
// that runs the whole demo.
func TestTheManualsServiceWorks(t *testing.T) {
	tier.NoRace(t) // TestDemoLosesNothing runs the same code of the demo
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("the service is tested on linux")
	}
	text := mustRead(t, "../../deploy/manual/tutorials/demo.md")
	_, text, _ = strings.Cut(text, "## Your own service in the chain")
	d := startDemo(t, false)
	mine := t.TempDir()
	here := strings.NewReplacer("/tmp/mine", mine,
		"10388", fmt.Sprint(d.port(10388)), "10389", fmt.Sprint(d.port(10389)), "10390", fmt.Sprint(d.port(10390)), "10090", fmt.Sprint(d.port(10090)))
	for _, dir := range []string{"in", "out"} {
		if err := os.Mkdir(filepath.Join(mine, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	config := mustWrite(t, mine, "node.yaml", here.Replace(manualBlock(t, text, "yaml")))
	runInBackground(t, exec.Command(relayBinary(t), "start", "--config", config))
	service := strings.ReplaceAll(here.Replace(manualBlock(t, text, "sh")), "bin/bucket-relay", relayBinary(t))
	runInBackground(t, exec.Command("sh", "-c", "exec "+service))
	file := mustWrite(t, t.TempDir(), "hello", `{"host":"me","seq":1,"time":"2026-11-26T12:00:00Z","load":[1,2,3]}`)
	await(t, time.Minute, func(ctx context.Context) error { // until the collector is registered
		out, err := exec.CommandContext(ctx, relayBinary(t), "send", "--to", "mine", "--addr", d.url(10088), file).CombinedOutput()
		if err != nil {
			return fmt.Errorf("send: %w\n%s", err, out)
		}
		return nil
	})
	await(t, time.Minute, func(context.Context) error {
		stored, err := storedReports(d.warehouse())
		if err == nil && stored["my-me"][1] != 1 {
			err = fmt.Errorf("in the warehouse %d times", stored["my-me"][1])
		}
		return err
	})
}

// manualBlock returns the first code block in the given language.
func manualBlock(t *testing.T, text, language string) string {
	t.Helper()
	_, block, found := strings.Cut(text, "```"+language+"\n")
	block, _, end := strings.Cut(block, "```\n")
	if !found || !end {
		t.Fatalf("no block of %s in the manual", language)
	}
	return block
}

// runInBackground runs a command until the test ends.
func runInBackground(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	log := &lockedBuffer{}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.WaitDelay = 5 * time.Second // its children may keep the pipe open
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("output of %s:\n%s", cmd.Args[0], log.tail(5000))
		}
	})
}
