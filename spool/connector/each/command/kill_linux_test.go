package command

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// Each script runs itself up to 200 times, and then sleeps. It has no lock, so only its variable can reveal it.
func TestKillFindsAProcessDuringExecAndFork(t *testing.T) {
	const prefix = `[ "$1" = 200 ] && exec sleep 30; `
	scripts := map[string]string{
		"exec": prefix + `exec sh -c "$0" "$0" $(($1 + 1))`,
		"fork": prefix + `sh -c "$0" "$0" $(($1 + 1)) &`,
	}
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			for round := range 100 {
				group := Group{Variable: fmt.Sprintf("RELAY_ATTEMPT_ID=%d.%s.%d", os.Getpid(), name, round), Dir: t.TempDir()}
				cmd := exec.CommandContext(t.Context(), "sh", "-c", script, script, "0")
				cmd.Env = append(os.Environ(), group.Variable)
				cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
				if err := cmd.Start(); err != nil {
					t.Fatal(err)
				}
				isFound := group.Kill()
				killGroup(cmd.Process, "")
				_ = cmd.Wait() // reports the signal
				if !isFound {
					t.Fatalf("the process of round %d was not found", round)
				}
			}
		})
	}
}
