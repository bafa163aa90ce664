package main

import "github.com/rogpeppe/go-internal/testscript"

// fifo NAME fails, because Windows has no FIFOs. Scripts check for [unix] first.
func fifo(ts *testscript.TestScript, _ bool, _ []string) {
	ts.Fatalf("fifo is not supported on Windows")
}
