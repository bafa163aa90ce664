package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// runOnTerminal returns the short output of a command on a terminal of 80 columns.
func (f *fakeNode) runOnTerminal(t *testing.T, command string) string {
	t.Helper()
	t.Setenv("TERM", "xterm")
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip("needs a pseudo-terminal")
	}
	defer func() { _ = screen.Close() }()
	number, numberErr := unix.IoctlGetUint32(int(screen.Fd()), unix.TIOCGPTN)
	unlockErr := unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0)
	terminal, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err := errors.Join(numberErr, unlockErr, err); err != nil {
		t.Fatal(err)
	}
	run(t.Context(), append(strings.Fields(command), "--addr", f.url), streams{strings.NewReader(""), terminal, terminal})
	if err := terminal.Close(); err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(screen) // it ends with EIO
	return string(text)
}

func TestRemediesAreWrappedOnlyOnATerminal(t *testing.T) {
	const command = "`sudo bucket-relay dead retry --all`"
	remedy := strings.Repeat("repair it, ", 5) + command
	fields := `"status":"stuck","remedy":"` + remedy + `"`
	f := newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{` + fields + `}`}, "GET /v1/spools": {`{"spools":[{` + fields + `}]}`}, "GET /v1/health": {`{}`},
		"GET /v1/problems": {`{"problems":[{` + fields + `}]}`},
	})
	for _, name := range []string{"status", "spools", "health"} {
		if got := f.runOnTerminal(t, name); strings.Contains(got, remedy) || !strings.Contains(got, command) {
			t.Errorf("%s on a terminal: got\n%s", name, got)
		}
		if got := f.runAt(t, name).out; !strings.Contains(got, remedy) {
			t.Errorf("%s: got\n%s", name, got)
		}
	}
}

func TestBarOfWaitOmitsEarlierDeliveries(t *testing.T) {
	const state = `{"directories":[{"account":{"delivered":900,"delivered_bytes":90000,"to_go":2,"to_go_bytes":100,"sent_bytes":50}}]}`
	f := newFakeNode(t, map[string][]string{"GET /v1/spools": {`{}`}, "POST /v1/wait": {state + `{"done":true}`}})
	if got := f.runOnTerminal(t, "wait"); !strings.Contains(got, "\r[==========>         ] 0/2 files, 50 of 100 B\r") {
		t.Errorf("got %q", got)
	}
}

func TestBarOfWaitShowsJobs(t *testing.T) {
	const state = `{"directories":[{"account":{"delivered":53,"jobs":{"done":16,"to_go":35,"failed":2,"per_s":0.5,"left_s":70}}}]}`
	f := newFakeNode(t, map[string][]string{"GET /v1/spools": {`{}`}, "POST /v1/wait": {state + `{"done":true}`}})
	if got := f.runOnTerminal(t, "wait --processed"); !strings.Contains(got, "] 16 of 53 done, 2 failed, 30.0/min, about 1m10s left\r") {
		t.Errorf("got %q", got)
	}
}
