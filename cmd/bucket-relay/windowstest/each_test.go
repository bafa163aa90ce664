//go:build wine && linux

package windowstest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wine"
)

// eachRun is a working directory of each, with the subdirectories in and out and the batch file import.bat.
type eachRun struct {
	t            *testing.T
	dir, in, out string
	process      *wine.Process
}

// startEach runs each with the given inputs, whose content is their name. The directory is in PATH.
func startEach(t *testing.T, script string, inputs []string, args ...string) *eachRun {
	t.Helper()
	dir := filepath.Join(sharedPC.TempDir(t), "Till (1)")
	e := &eachRun{t: t, dir: dir, in: filepath.Join(dir, "in"), out: filepath.Join(dir, "out")}
	put(t, e.out, ".keep", "")
	put(t, dir, "bin/import.bat", strings.ReplaceAll("@echo off\n"+script+"\n", "\n", "\r\n"))
	for _, name := range inputs {
		put(t, e.in, name, name)
	}
	if !slices.Contains(args, "--results") {
		args = append([]string{"--out", "out"}, args...)
	}
	cmd := relay(sharedPC, append([]string{"each", "in"}, args...)...)
	cmd.Dir, cmd.Env = dir, append(cmd.Env, "WINEPATH="+sharedPC.Path(filepath.Join(dir, "bin")))
	e.process = wine.Start(t, cmd)
	logOnFailure(t, "each", e.process.Output)
	return e
}

func (e *eachRun) awaitDeadLetter(name, reason string) {
	e.t.Helper()
	await(e.t, "the dead letter "+name, func() (bool, string) {
		for line := range strings.Lines(e.process.Output()) {
			if strings.HasPrefix(line, name+": ") && strings.Contains(line, reason) && strings.Contains(line, "now a dead letter") {
				return true, ""
			}
		}
		return false, e.process.Output()
	})
}

func TestEachPassesNamesAsText(t *testing.T) {
	t.Parallel()
	passed := []string{"R&D.csv", "a,b.csv", "a^b.csv", "(x).csv", "a!b!.csv", "a b.csv"}
	rejected := []string{"100%.csv", "%PATH%.csv"}
	for name, command := range map[string]string{"batch file": "import {}", "cmd": "cmd /c type {}"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := startEach(t, `type "%~1"`, append(rejected, passed...), strings.Fields("-- "+command)...)
			want := files{}
			for _, name := range passed {
				want[name] = name
			}
			awaitFiles(t, e.out, want)
			for _, name := range rejected {
				e.awaitDeadLetter(name, "cannot be passed safely")
			}
		})
	}
}

func TestEachMakesADeadLetterAfterExitCode65(t *testing.T) {
	t.Parallel()
	startEach(t, "exit /b 65", []string{"a.csv"}, "--", "import", "{}").awaitDeadLetter("a.csv", "exit code 65")
}

func TestEachPassesAFileInUseBesideAScanner(t *testing.T) {
	t.Parallel()
	e := startEach(t, `type "%~1"`, []string{"first.csv"}, "--", "import", "{}")
	awaitFile(t, e.out, "first.csv", "first.csv")
	put(t, e.dir, "held.csv", "held")
	reader := sharedPC.Hold(t, filepath.Join(e.dir, "held.csv"), wine.Read, wine.Read|wine.Write)
	sharedPC.Scan(t, e.dir, 300*time.Millisecond)
	if err := os.Rename(filepath.Join(e.dir, "held.csv"), filepath.Join(e.in, "held.csv")); err != nil {
		t.Fatal(err)
	}
	put(t, e.in, "other.csv", "other")
	awaitFiles(t, e.out, files{"first.csv": "first.csv", "other.csv": "other"})
	reader.Close()
	awaitFiles(t, e.out, files{"first.csv": "first.csv", "other.csv": "other", "held.csv": "held"})
	if output := e.process.Output(); strings.Contains(output, "all files wait") {
		t.Errorf("all files were paused:\n%s", output)
	}
}

// descendants returns the names of the Windows programs that have the argument. Wine shows their command lines in /proc.
// It omits Wine's loader, which hangs if its Windows process is ended before it has started.
func descendants(t *testing.T, argument string) (programs []string) {
	t.Helper()
	paths, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		line, _ := os.ReadFile(path) // the process may have ended
		args := strings.Split(string(line), "\x00")
		if isLoader := filepath.IsAbs(args[0]); !isLoader && slices.Contains(args, argument) {
			programs = append(programs, args[0])
		}
	}
	return programs
}

func TestEachEndsTheWholeProcessTree(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		flags []string
		end   func(*eachRun)
	}{
		{"timeout", []string{"--timeout", "10s"}, func(e *eachRun) { e.awaitDeadLetter("a.csv", "--timeout") }},
		{"kill", nil, func(e *eachRun) { e.process.Kill() }},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			started := filepath.Join(sharedPC.TempDir(t), "started")
			argument := sharedPC.Path(started) // of both descendants
			e := startEach(t, "cmd /c "+sharedPC.SleepCommand(started), []string{"a.csv"}, append(c.flags, "--tries", "1", "--", "import", "{}")...)
			await(t, "the command's descendants", func() (bool, string) {
				_, err := os.Stat(started)
				found := descendants(t, argument)
				hasTimedOut := strings.Contains(e.process.Output(), "--timeout") // on a busy machine
				return (err == nil && len(found) == 2) || hasTimedOut, fmt.Sprintf("%q, %v\n%s", found, err, e.process.Output())
			})
			c.end(e)
			await(t, "the end of the descendants", func() (bool, string) {
				found := descendants(t, argument)
				return len(found) == 0, fmt.Sprintf("%q", found)
			})
		})
	}
}

func TestEachRejectsWhatWindowsCannotDo(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"each in --to s3://bucket/ --endpoint http://127.0.0.1:1":    "each --to is not supported on Windows",
		"each in --start -- import {}":                               "Task Scheduler",
		"each in --ordered -- import {}":                             "--ordered is not supported on Windows",
		"each in -- powershell -Command Get-Item {}":                 "PowerShell would run a file name as code",
		"fetch s3://bucket/ --out out --endpoint http://127.0.0.1:1": "fetch is not supported on Windows",
	} {
		if code, output := wine.Run(t, relay(sharedPC, strings.Fields(args)...)); code != 2 || !strings.Contains(output, want) {
			t.Errorf("%s: exit code %d\n%s", args, code, output)
		}
	}
}

func TestEachPublishesResults(t *testing.T) {
	t.Parallel()
	script := `copy /y "%~1" "%~2" >nul && mkdir "%RELAY_RESULTS%\pages" && copy /y "%~1" "%RELAY_RESULTS%\pages\1" >nul`
	e := startEach(t, script, []string{"R&D.csv", "100%.csv"}, "--results", "out", "--", "import", "{}", "{result}.txt")
	awaitFiles(t, e.out, files{"R&D.txt": "R&D.csv", "pages/1": "R&D.csv"})
	e.awaitDeadLetter("100%.csv", "cannot be passed safely")
}
