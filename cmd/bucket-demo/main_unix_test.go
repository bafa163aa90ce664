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

// Closing the terminal has the same effect as Ctrl-C.
func TestSIGHUPStopsCleanly(t *testing.T) {
	// Under nohup, SIGHUP is ignored and the child would inherit that. A caught signal is reset to
	// its default in the child.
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
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil { // wait until it has started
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
		t.Error("stopSignals includes SIGHUP although it is ignored")
	}
}
