//go:build root && linux

package main

import "testing"

// TestRootScripts runs the scripts that need files of other users.
func TestRootScripts(t *testing.T) { runScripts(t, "rootscript") }
