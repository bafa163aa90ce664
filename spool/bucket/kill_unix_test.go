//go:build unix

package bucket

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"
	"time"
)

// The child of a kill test is this test binary with these variables.
const (
	childDir = "BUCKET_TEST_DIR" // the directory to write to; unset in the parent
	childRun = "BUCKET_TEST_RUN" // the prefix of its entries
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(childDir); dir != "" {
		if err := child(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// child puts numbered entries until it is killed, and prints each once it is acknowledged.
func child(dir string) error {
	m, err := Open(Config{Dir: dir, Unit: 2 * time.Millisecond})
	if err != nil {
		return err
	}
	for i := 0; ; i++ {
		entry := fmt.Sprintf("%s.%d", os.Getenv(childRun), i)
		if err := m.Put([]byte(entry)); err != nil {
			return err
		}
		fmt.Println(entry)
	}
}

func TestRepeatedSIGKILLLosesNothing(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	dir := t.TempDir()
	var acknowledged []string
	for run := range 8 {
		exe, err := os.Executable()
		if err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), exe)
		cmd.Env = append(os.Environ(), childDir+"="+dir, fmt.Sprint(childRun, "=", run))
		cmd.Stderr = os.Stderr
		pipe, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		out := bufio.NewScanner(pipe) // its acknowledged entries
		// The delay before the kill starts when the child has acknowledged a random number of
		// entries, because a busy machine may take arbitrarily long to start the child.
		last, delay := 20+rng.IntN(200), time.Duration(rng.IntN(20_000))*time.Microsecond
		for n := 1; out.Scan(); n++ {
			acknowledged = append(acknowledged, out.Text())
			if n == last {
				time.AfterFunc(delay, func() { _ = cmd.Process.Kill() })
			}
		}
		if err := cmd.Wait(); err == nil || err.Error() != "signal: killed" {
			t.Fatalf("the child: %v", err)
		}
	}
	mustClose(t, mustOpen(t, Config{Dir: dir}))
	t.Logf("%d entries acknowledged, %d files", len(acknowledged), len(published(t, dir)))
	if len(acknowledged) < 100 {
		t.Errorf("only %d entries; the run is too short to be meaningful", len(acknowledged))
	}
	checkOnce(t, dir, acknowledged)
	checkStage(t, dir)
}
