//go:build shares && linux

package sharetest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// alice is the id of the user and group that own the volumes and run the nodes.
const alice = 1000

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// execute runs a program. Its error includes the program's output.
func execute(program string, args ...string) error {
	cmd := exec.Command(program, args...)
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, output)
	}
	return nil
}

// asAlice returns a command that runs as alice, with a home directory of its own.
func asAlice(t *testing.T, program string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = newDir(t, "/home/alice")
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + cmd.Dir, "GOMAXPROCS=1"} // idle threads would spin
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: alice, Gid: alice}}
	return cmd
}

// start runs a command until the test ends, and prints the end of its output if the test fails. The returned function
// reads the output so far.
func start(t *testing.T, cmd *exec.Cmd) (output func() string) {
	t.Helper()
	log, err := os.CreateTemp("", "output-")
	must(t, err)
	cmd.Stdout, cmd.Stderr = log, log
	must(t, errors.Join(cmd.Start(), log.Close()))
	output = func() string {
		text, err := os.ReadFile(log.Name())
		must(t, err)
		return string(text)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		_ = cmd.Wait()         // it was killed
		if t.Failed() {
			lines := strings.Split(output(), "\n")
			t.Logf("the last output of %s:\n%s", cmd, strings.Join(lines[max(0, len(lines)-25):], "\n"))
		}
	})
	return output
}

// await waits for a condition. It polls slowly, which leaves the emulated processor to the nodes.
func await(t *testing.T, what string, check func() (done bool, state string)) {
	t.Helper()
	nextPoll := time.Tick(time.Second)
	nodetest.Within(t, 3*time.Minute, what, func() (bool, string) {
		done, state := check()
		if !done {
			<-nextPoll
		}
		return done, state
	})
}
