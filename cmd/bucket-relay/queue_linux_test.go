package main

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// openTerminal returns the user's end and the command's end of a pseudo-terminal.
func openTerminal(t *testing.T) (user, command *os.File) {
	t.Helper()
	user, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = user.Close() })
	if err := unix.IoctlSetPointerInt(int(user.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(user.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	command, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = command.Close() })
	return user, command
}

func TestQueueDropPromptsOnATerminal(t *testing.T) {
	t.Setenv("TERM", "xterm")
	for typed, want := range map[string]struct {
		code int
		out  string
	}{
		"12\n": {0, "12 files dropped permanently\n"},
		"y\n":  {1, ""},
		"\n":   {2, ""},
	} {
		t.Run(strings.TrimSpace(typed), func(t *testing.T) {
			f := newFakeNode(t, map[string][]string{"GET /v1/queues": {someQueues}, "POST /v1/queues/drop": {counted, `{"files":12}`}})
			user, command := openTerminal(t)
			var out bytes.Buffer
			code := make(chan int, 1)
			go func() {
				code <- run(t.Context(), []string{"queue", "drop", "gone", "--addr", f.url}, streams{command, &out, command})
			}()
			terminal := bufio.NewReader(user)
			if node, err := terminal.ReadString('\n'); !strings.HasPrefix(node, "reached ") {
				t.Errorf("the first line is %q, %v", node, err)
			}
			if hint, err := terminal.ReadString('\n'); !strings.Contains(hint, "'bucket-relay queue move gone --addr "+f.url+"'") {
				t.Errorf("hint is %q, %v", hint, err)
			}
			question, err := terminal.ReadString(':')
			if err != nil || !strings.Contains(question, "drop 12 files of queue x@gone") {
				t.Errorf("prompt is %q, %v", question, err)
			}
			if _, err := user.WriteString(typed); err != nil {
				t.Fatal(err)
			}
			if got := <-code; got != want.code || out.String() != want.out {
				t.Errorf("exit code %d, %q; want %+v", got, out.String(), want)
			}
			if left := len(f.responses["POST /v1/queues/drop"]); left != 1 {
				t.Errorf("%d responses are unused, want 1", left)
			}
		})
	}
}
