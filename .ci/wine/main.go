//go:build linux

// Command wine builds Go packages for Windows, and runs them under Wine in a new prefix.
//
//	go run ./.ci/wine test DIRECTORY… [FLAG…]   run the packages' tests, with flags such as -run and -v
//	go run ./.ci/wine run PACKAGE [ARGUMENT…]   run a program in C:\
//
// Package node/nodetest/wine says what this needs.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wine"
)

func main() {
	code, err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "wine:", err)
		code = 1
	}
	os.Exit(code)
}

var errUsage = errors.New("usage: wine test DIRECTORY… [FLAG…], or wine run PACKAGE [ARGUMENT…]")

func run(args []string) (exitCode int, err error) {
	switch {
	case len(args) < 2 || isFlag(args[1]):
		return 1, errUsage
	case args[0] == "run":
		return runProgram(args[1], args[2:])
	case args[0] == "test":
		end := slices.IndexFunc(args, isFlag)
		if end < 0 {
			end = len(args)
		}
		return runTests(args[1:end], args[end:])
	}
	return 1, errUsage
}

func isFlag(arg string) bool { return strings.HasPrefix(arg, "-") }

func runProgram(pkg string, args []string) (exitCode int, err error) {
	exe := func(dir string) string { return filepath.Join(dir, filepath.Base(pkg)+".exe") }
	build := func(dir string) error { return wine.Build(exe(dir), pkg) }
	return inPrefix(build, func(p *wine.Prefix, dir string) (int, error) { return attach(p.Command(exe(dir), args...)) })
}

func runTests(packages, flags []string) (exitCode int, err error) {
	exe := func(dir string, i int) string { return filepath.Join(dir, fmt.Sprintf("package%d.test.exe", i)) }
	build := func(dir string) (err error) {
		for i, pkg := range packages {
			err = errors.Join(err, wine.BuildTest(exe(dir, i), pkg))
		}
		return err
	}
	return inPrefix(build, func(p *wine.Prefix, dir string) (exitCode int, err error) {
		for i, pkg := range packages {
			cmd := p.Command(exe(dir, i), testFlags(flags)...)
			cmd.Dir = pkg
			cmd.Env = append(cmd.Env, tier.FullVar+"="+os.Getenv(tier.FullVar))
			code, err := attach(cmd)
			if err != nil {
				return 1, err
			}
			result := "ok  "
			if code != 0 {
				result = "FAIL"
				exitCode = 1
			}
			fmt.Printf("%s\t%s\tunder Wine\n", result, pkg)
		}
		return exitCode, nil
	})
}

// testFlags translates the flags of go test for a test binary, and adds go test's default timeout.
func testFlags(flags []string) []string {
	known := []string{"bench", "benchtime", "count", "cpu", "failfast", "list", "parallel", "run", "shuffle", "skip", "timeout", "v"}
	translated := []string{"-test.timeout=10m"}
	for _, flag := range flags {
		name, _, _ := strings.Cut(strings.TrimLeft(flag, "-"), "=")
		if isFlag(flag) && slices.Contains(known, name) {
			flag = "-test." + strings.TrimLeft(flag, "-")
		}
		translated = append(translated, flag)
	}
	return translated
}

// inPrefix calls build, and then calls use in the isolated process.
func inPrefix(build func(dir string) error, use func(p *wine.Prefix, dir string) (int, error)) (exitCode int, err error) {
	return wine.Isolate(build, func(dir string) (int, error) {
		p, err := wine.Open()
		if err != nil {
			return 1, err
		}
		code, err := use(p, dir)
		return code, errors.Join(err, p.Close())
	})
}

// attach runs a command with the streams of this process.
func attach(cmd *exec.Cmd) (exitCode int, err error) {
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); cmd.ProcessState == nil || !cmd.ProcessState.Exited() {
		return 1, err
	}
	return cmd.ProcessState.ExitCode(), nil
}
