package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// scriptTimeout limits how long a script waits for a condition.
const scriptTimeout = 3 * time.Minute

func TestMain(m *testing.M) {
	// The tests spend most of their time waiting, so run more of them than there are CPUs.
	if err := flag.Set("test.parallel", strconv.Itoa(4*runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	cli.FallbackAddr = "" // a script whose node is down must not reach a real node
	testscript.Main(m, map[string]func(){"bucket-relay": main, repeaterName: repeaterMain})
}

// TestScripts runs testdata/script/*.txtar. The scripts can use scriptCommands in addition to the
// built-in commands of testscript, and the condition [race]. Under the race detector, every process of a
// script has the detector and starts slowly, so scripts without concurrency skip themselves.
func TestScripts(t *testing.T) { runScripts(t, "script") }

// TestSlowScripts runs the scripts that are slow or need Node.js.
func TestSlowScripts(t *testing.T) {
	tier.Full(t)
	runScripts(t, "slowscript")
}

func runScripts(t *testing.T, dir string) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir: filepath.Join("testdata", dir),
		Setup: func(env *testscript.Env) error {
			for _, name := range []string{cli.AddrVar, "BUCKET_RELAY_CONFIG", "STATE_DIRECTORY"} {
				env.Setenv(name, "")
			}
			env.Setenv("HOME", env.WorkDir)
			r := &repeater{}
			env.Values[repeaterName] = r
			env.Defer(func() {
				if err := r.stop(); err != nil {
					env.T().Fatal(err)
				}
			})
			return nil
		},
		Condition: func(name string) (bool, error) {
			switch name {
			case "race":
				return tier.UnderRace(), nil
			case "root":
				return os.Geteuid() == 0, nil
			}
			return false, fmt.Errorf("unknown condition %q", name)
		},
		Cmds:                scriptCommands,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
	})
}

var scriptCommands = map[string]func(*testscript.TestScript, bool, []string){
	"freeport":   freeport,
	"expand":     expand,
	"exits":      exits,
	"eventually": eventually,
	"arrives":    arrives,
	"leaves":     leaves,
	"put":        put,
	"signal":     sendSignal,
	"fifo":       fifo,
	"halfput":    halfput,
}

// freeport NAME… sets each variable to a free port that no other test uses.
func freeport(ts *testscript.TestScript, neg bool, names []string) {
	for _, name := range names {
		port, err := nodetest.NextPort()
		ts.Check(err)
		ts.Setenv(name, strconv.Itoa(port))
	}
}

// expand FILE… replaces $NAME in the files with the script's variables.
func expand(ts *testscript.TestScript, neg bool, files []string) {
	for _, file := range files {
		text := os.Expand(ts.ReadFile(file), ts.Getenv)
		ts.Check(os.WriteFile(ts.MkAbs(file), []byte(text), 0o600))
	}
}

// exits CODE PROGRAM ARG… runs the program and checks its exit code.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	err = ts.Exec(args[1], args[2:]...)
	got := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		got = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

// eventually [PATTERN] -- PROGRAM ARG… runs the program repeatedly until it succeeds and its output
// matches. With !, it waits for the program to fail instead. The commands stdout and stderr then see
// the last output.
func eventually(ts *testscript.TestScript, neg bool, args []string) {
	dash := slices.Index(args, "--")
	if dash < 0 {
		ts.Fatalf("usage: eventually [PATTERN] -- PROGRAM ARG…")
	}
	pattern := regexp.MustCompile("(?m)" + strings.Join(args[:dash], " "))
	program := args[dash+1:]
	var env []string
	for _, name := range []string{"PATH", "HOME", cli.AddrVar} {
		env = append(env, name+"="+ts.Getenv(name))
	}
	try := func() attempt { return runOnce(ts.MkAbs("."), env, program) }
	if variables, args, ok := parseRelayCommand(program); ok {
		r := ts.Value(repeaterName).(*repeater)
		try = func() attempt { return r.run(ts, invocation{ts.MkAbs("."), slices.Concat(env, variables), args}) }
	}
	var last attempt
	poll(ts, strings.Join(program, " "), func() (string, bool) {
		last = try()
		return last.Stdout + last.Stderr, last.Failed == neg && pattern.MatchString(last.Stdout)
	})
	fmt.Fprint(ts.Stdout(), last.Stdout)
	fmt.Fprint(ts.Stderr(), last.Stderr)
}

// parseRelayCommand splits a command line of the form [env NAME=VALUE…] bucket-relay ARG….
func parseRelayCommand(program []string) (variables, args []string, ok bool) {
	i := slices.Index(program, "bucket-relay")
	switch {
	case i == 0:
		return nil, program[1:], true
	case i > 0 && program[0] == "env":
		return program[1:i], program[i+1:], true
	}
	return nil, nil, false
}

func runOnce(dir string, env, program []string) attempt {
	var stdout, stderr strings.Builder
	cmd := exec.Command(program[0], program[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, env, &stdout, &stderr
	err := cmd.Run()
	return attempt{stdout.String(), stderr.String(), err != nil}
}

// arrives FILE SAME waits until FILE exists and has the content of SAME.
func arrives(ts *testscript.TestScript, neg bool, args []string) {
	want := ts.ReadFile(args[1])
	poll(ts, "file "+args[0], func() (string, bool) {
		got, err := os.ReadFile(ts.MkAbs(args[0]))
		return fmt.Sprintf("%q, %v", got, err), err == nil && string(got) == want
	})
}

// leaves FILE waits until FILE no longer exists.
func leaves(ts *testscript.TestScript, neg bool, args []string) {
	poll(ts, "the removal of "+args[0], func() (string, bool) {
		_, err := os.Lstat(ts.MkAbs(args[0]))
		return fmt.Sprint(err), errors.Is(err, fs.ErrNotExist)
	})
}

// poll calls check until it reports true. After scriptTimeout, it fails the script with the last
// state. It cannot use nodetest.Within, because a TestScript is not a testing.TB.
func poll(ts *testscript.TestScript, what string, check func() (string, bool)) {
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	for interval := 20 * time.Millisecond; ; interval = min(interval*3/2, 200*time.Millisecond) {
		last, ok := check()
		if ok {
			return
		}
		select {
		case <-ctx.Done():
			ts.Fatalf("timed out waiting for %s; last state:\n%s", what, last)
		case <-time.After(interval):
		}
	}
}

// put URL FILE [HEADER: VALUE]… uploads the file like curl -T and prints the response's status and
// body.
func put(ts *testscript.TestScript, neg bool, args []string) {
	req, err := http.NewRequest(http.MethodPut, args[0], strings.NewReader(ts.ReadFile(args[1])))
	ts.Check(err)
	for _, header := range args[2:] {
		key, value, _ := strings.Cut(header, ": ")
		req.Header.Set(key, value)
	}
	resp, err := http.DefaultClient.Do(req)
	ts.Check(err)
	defer func() { _ = resp.Body.Close() }()
	var body bytes.Buffer
	_, err = io.Copy(&body, resp.Body)
	ts.Check(err)
	fmt.Fprintf(ts.Stdout(), "%d %s\n", resp.StatusCode, body.String())
	if (resp.StatusCode/100 == 2) == neg {
		ts.Fatalf("PUT %s: %d %s", args[0], resp.StatusCode, body.String())
	}
}

// halfput PORT starts an upload and never finishes it. The connection stays open until the script
// ends.
func halfput(ts *testscript.TestScript, neg bool, args []string) {
	conn, err := net.Dial("tcp", "127.0.0.1:"+args[0])
	ts.Check(err)
	ts.Defer(func() { _ = conn.Close() })
	_, err = fmt.Fprintf(conn, "PUT /half HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\nhalf")
	ts.Check(err)
}

// signal NAME WORD sends the signal to the background process that has WORD among its arguments.
func sendSignal(ts *testscript.TestScript, neg bool, args []string) {
	signals := map[string]os.Signal{"HUP": syscall.SIGHUP, "TERM": syscall.SIGTERM, "INT": os.Interrupt, "KILL": os.Kill}
	for _, cmd := range slices.Backward(ts.BackgroundCmds()) {
		if slices.Contains(cmd.Args, args[1]) {
			ts.Check(cmd.Process.Signal(signals[args[0]]))
			return
		}
	}
	ts.Fatalf("no background process has the argument %q", args[1])
}
