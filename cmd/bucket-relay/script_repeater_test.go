package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

// repeaterName is the name under which the test binary runs repeaterMain.
const repeaterName = "bucket-relay-repeater"

// invocation is a command line of bucket-relay, with its directory and its whole environment.
type invocation struct {
	Dir       string
	Env, Args []string
}

// attempt is the result of one run of a polled program.
type attempt struct {
	Stdout, Stderr string
	Failed         bool
}

// repeater runs the commands that a script polls, all in one process. Starting a process costs much more
// than a typical command. The zero value starts its process on first use.
type repeater struct {
	cmd         *exec.Cmd
	invocations io.WriteCloser
	attempts    *json.Decoder
	crash       strings.Builder // the standard error of the process, valid after cmd.Wait
}

func (r *repeater) run(ts *testscript.TestScript, inv invocation) attempt {
	if r.cmd == nil {
		ts.Check(r.start())
	}
	var a attempt
	ts.Check(json.NewEncoder(r.invocations).Encode(inv))
	ts.Check(r.attempts.Decode(&a))
	return a
}

func (r *repeater) start() error {
	cmd := exec.Command(repeaterName)
	cmd.Env, cmd.Stderr = []string{"GORACE=" + os.Getenv("GORACE")}, &r.crash // no other setting of this machine
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r.cmd, r.invocations, r.attempts = cmd, in, json.NewDecoder(out)
	return nil
}

// stop ends the process. It returns an error if the process crashed or the race detector reported a race.
func (r *repeater) stop() error {
	if r.cmd == nil {
		return nil
	}
	_ = r.invocations.Close() // Wait reports a process that has ended early
	if err := r.cmd.Wait(); err != nil {
		return fmt.Errorf("%s: %w\n%s", repeaterName, err, &r.crash)
	}
	return nil
}

// repeaterMain runs each invocation in its input, and prints each attempt. Both are JSON.
func repeaterMain() {
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	for in := json.NewDecoder(os.Stdin); in.More(); {
		var inv invocation
		must(in.Decode(&inv))
		must(os.Chdir(inv.Dir))
		os.Clearenv()
		for _, variable := range inv.Env {
			name, value, _ := strings.Cut(variable, "=")
			must(os.Setenv(name, value))
		}
		var stdout, stderr strings.Builder
		code := run(context.Background(), inv.Args, streams{strings.NewReader(""), &stdout, &stderr})
		must(json.NewEncoder(os.Stdout).Encode(attempt{stdout.String(), stderr.String(), code != 0}))
	}
}
