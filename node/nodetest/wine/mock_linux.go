package wine

import (
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// Mode is a set of kinds of access to a file. As a share mode, it says what other programs may do meanwhile.
type Mode uint32

// The values equal the constants FILE_SHARE_* of Windows.
const (
	Read Mode = 1 << iota
	Write
	Delete // includes renaming
)

// Holder is a Windows program that has a file open.
type Holder struct {
	process *Process
	input   io.WriteCloser
	replies int
}

// Hold opens a file in a Windows program, and returns when the file is open. With the access Write, it creates a
// missing file, and overwrites an existing one from its start. path is a Linux path.
func (p *Prefix) Hold(t testing.TB, path string, access, share Mode) *Holder {
	t.Helper()
	cmd := p.mock("hold", p.Path(path), fmt.Sprint(access), fmt.Sprint(share))
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	h := &Holder{process: Start(t, cmd), input: input}
	h.awaitReply()
	return h
}

// Write writes text to the file, and returns when it is written.
func (h *Holder) Write(text string) {
	h.process.t.Helper()
	if _, err := fmt.Fprintln(h.input, strconv.Quote(text)); err != nil {
		h.process.t.Fatalf("%v\n%s", err, h.process.Output())
	}
	h.awaitReply()
}

// Close closes the file, and waits for the program to exit.
func (h *Holder) Close() {
	h.process.t.Helper()
	if err := h.input.Close(); err != nil || h.process.Wait() != 0 {
		h.process.t.Fatalf("close the held file: %v\n%s", err, h.process.Output())
	}
}

func (h *Holder) awaitReply() {
	h.process.t.Helper()
	h.replies++
	h.process.awaitReplies(h.replies)
}

// awaitReplies waits until the mock has reported n finished steps.
func (p *Process) awaitReplies(n int) {
	p.t.Helper()
	nodetest.Within(p.t, WaitLimit, "the mock's reply", func() (bool, string) {
		wasRunning := p.IsRunning()
		output := p.Output()
		if !wasRunning {
			p.t.Fatalf("%s has ended:\n%s", p.cmd, output)
		}
		return strings.Count("\n"+output, "\nok") >= n, output
	})
}

// Scan starts a mock virus scanner, which opens each new file below dir for the given time. It does not share
// deletion, so the file cannot be renamed meanwhile. The output has a line "held PATH" for each file.
func (p *Prefix) Scan(t testing.TB, dir string, hold time.Duration) *Process {
	t.Helper()
	scanner := Start(t, p.mock("scan", p.Path(dir), hold.String()))
	scanner.awaitReplies(1)
	return scanner
}

// List returns the files below dir that an ordinary Windows program can read, as relative paths with slashes.
func (p *Prefix) List(t testing.TB, dir string) []string {
	t.Helper()
	return strings.FieldsFunc(MustRun(t, p.mock("list", p.Path(dir))), func(r rune) bool { return r == '\n' })
}

// SleepCommand returns a line for a batch file. The command creates a file at the Linux path started, and then runs until
// it is killed. Tests must not sleep with ping, because killing ping can deadlock Wine's drivers.
func (p *Prefix) SleepCommand(started string) string {
	return fmt.Sprintf(`call "%s" sleep "%s"`, p.Path(filepath.Join(p.run, mockName)), p.Path(started))
}

func (p *Prefix) mock(args ...string) *exec.Cmd {
	return p.Command(filepath.Join(p.run, mockName), args...)
}
