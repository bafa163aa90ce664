//go:build unix

package each

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// The child of a kill test is this test binary with these variables. It runs commands until it is killed.
const (
	childDir    = "EACH_TEST_DIR"    // contains in/ and out/; unset in the parent
	childScript = "EACH_TEST_SCRIPT" // the shell script to run
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(childDir); dir != "" {
		cfg := childConfig(dir)
		cfg.Report, cfg.Stderr = func(r Result) { fmt.Println(r.Name) }, os.Stdout
		fmt.Fprintln(os.Stderr, Run(context.Background(), context.Background(), cfg))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

func childConfig(dir string) Config {
	c := Config{
		Inbox: filepath.Join(dir, "in"), Out: filepath.Join(dir, "out"), Command: []string{"sh", "-c", cmp.Or(os.Getenv(childScript), "cat")},
		Parallel: 4, Tries: 100, Grace: time.Minute,
	}
	c.seams.backoff = func(int) time.Duration { return 0 }
	return c
}

func startChild(t *testing.T, w *fixture, script string) (child *exec.Cmd, stdout io.Reader) {
	t.Helper()
	child = exec.CommandContext(t.Context(), os.Args[0])
	child.Env = append(os.Environ(), childDir+"="+filepath.Dir(w.in), childScript+"="+script)
	child.Stderr = os.Stderr
	stdout, err := child.StdoutPipe()
	if err == nil {
		err = child.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return child, stdout
}

// The runner is killed at random times. Each output must still be published exactly once.
func TestRepeatedSIGKILLLosesNothing(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	w := newFixture(t, "")
	w.cfg = childConfig(filepath.Dir(w.in))
	w.cfg.Report, w.cfg.OnError = w.report, w.recordError
	made := 0
	for range tier.Sample(t, 2, 6) {
		for range 20 {
			w.put(fmt.Sprint(made))
			made++
		}
		child, out := startChild(t, w, "")
		for range 1 + rng.IntN(15) {
			if _, err := fmt.Fscanln(out, new(string)); err != nil {
				t.Fatal(err)
			}
		}
		await.Sleep(t.Context(), time.Duration(rng.IntN(5000))*time.Microsecond)
		_ = child.Process.Kill()
		if err := child.Wait(); err == nil || err.Error() != "signal: killed" {
			t.Fatalf("the child: %v", err)
		}
	}
	w.runUntilEmpty()
	got := files(t, w.out)
	for _, f := range got {
		if name, content, _ := strings.Cut(f, "="); name != content {
			t.Errorf("%q has %q", name, content)
		}
	}
	if len(got) != made {
		t.Errorf("%d files of %d: %q", len(got), made, got)
	}
}

// A command must not outlive a killed runner, or it would overlap with the next attempt.
func TestCommandEndsWithItsRunner(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux kills a command when its parent dies")
	}
	w := newFixture(t, "")
	w.put("a")
	child, out := startChild(t, w, "echo $$ >&2; exec sleep 100")
	var pid int
	if _, err := fmt.Fscanln(out, &pid); err != nil {
		t.Fatal(err)
	}
	_ = child.Process.Kill()
	_ = child.Wait() // reports the signal
	nodetest.Eventually(t, "the command to exit", func() (bool, string) {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		return err != nil || strings.Contains(string(stat), ") Z "), string(stat)
	})
}
