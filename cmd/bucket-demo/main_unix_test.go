//go:build unix

package main

import (
	"bufio"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"testing"
	"time"
)

// A terminal that is closed ends what runs in it as Ctrl-C does.
func TestSIGHUPStopsCleanly(t *testing.T) {
	// A test under nohup has the signal ignored, and so would what it starts. One that
	// is caught is the system's default again in a new program.
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, syscall.SIGHUP)
	defer signal.Stop(caught)
	cmd := exec.Command(os.Args[0], "sensor", "--interval", "1ms", "--gateway", "http://127.0.0.1:1/")
	cmd.Env = append(os.Environ(), asDemo+"=1")
	output, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(30*time.Second, func() { _ = cmd.Process.Kill() }).Stop()
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil { // that it runs
		t.Fatal(err)
	}
	if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("it ended with %v", err)
	}
}

func TestIgnoredSIGHUPStaysIgnored(t *testing.T) {
	signal.Ignore(syscall.SIGHUP)
	defer signal.Reset(syscall.SIGHUP)
	if slices.Contains(stopSignals(), os.Signal(syscall.SIGHUP)) {
		t.Error("SIGHUP is a reason to stop though it is ignored")
	}
}
