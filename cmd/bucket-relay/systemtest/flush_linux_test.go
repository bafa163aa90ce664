package systemtest

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// withShellWords appends flags or redirections to the node's command line.
func (n *node) withShellWords(words string) *node {
	n.wrap = []string{"sh", "-c", `exec "$@" ` + words, "sh"}
	return n
}

func (p *process) sendSIGTERM() {
	p.t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		p.t.Fatal(err)
	}
}

func (p *process) checkExit(code int, text string) {
	p.t.Helper()
	if got := p.awaitEnd(waitLimit).ExitCode(); got != code || !strings.Contains(p.output(), text) {
		p.t.Fatalf("exit code %d, want %d and %q\n%s", got, code, text, p.tail())
	}
}

// yearlyScan are the settings of an outbox that does not notice new files during a test.
var yearlyScan = []string{"ready: rename", "watch: false", `cron_time: "0 0 0 1 1 *"`}

func TestStoppingNodeLogsTheFilesThatStay(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.inbox("in", "c")
	queued, unseen, empty := w.outbox("queued", "c"), w.outbox("unseen", "c", yearlyScan...), w.outbox("empty", "c")
	n := w.node("up", queued, unseen, empty)
	n.startReady()
	newProducer(t, queued.dir, newSamples(1)).drop(3)
	newProducer(t, unseen.dir, newSamples(2)).drop(5)
	n.stop()
	for dir, want := range map[string]string{queued.dir: "files=3 ", unseen.dir: "files=5 ", empty.dir: ""} {
		var got string
		for line := range strings.Lines(n.output()) {
			if strings.Contains(line, "undelivered files") && strings.Contains(line, dir) {
				got = line
			}
		}
		isPartial := strings.Contains(got, "not counted completely") // on a busy machine
		if !isPartial && (!strings.Contains(got, want) || want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", dir, got, want)
		}
	}
}

func TestFlushSendsTheBacklogToACollectorThatStartsLater(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	in, watched, scheduled := w.inbox("in", "c"), w.outbox("watched", "c", "ignore: keep$"), w.outbox("scheduled", "c", yearlyScan...)
	up, down := w.node("up", watched, scheduled).withShellWords("--flush-timeout 1h"), w.node("down", in)
	up.startReady()
	s := newSamples(1)
	nodetest.MustWrite(t, filepath.Join(watched.dir, "ignored.keep"), "stays")
	newProducer(t, watched.dir, s).drop(20)
	newProducer(t, scheduled.dir, s).drop(20)
	up.sendSIGTERM()
	nodetest.Eventually(t, "a failing readiness probe", func() (bool, string) {
		status, body := up.httpGet("/readyz?noleader")
		return status == http.StatusServiceUnavailable, body
	})
	up.sendSIGTERM() // as from a preStop hook and the kubelet
	down.startReady()
	up.checkExit(0, "all files were delivered, except the entries that are left out")
	up.checkExit(0, "ignored.keep")
	if got := inboxNames(t, in); len(got) != s.made() {
		t.Errorf("%d of %d files have arrived", len(got), s.made())
	}
}

func TestFlushThatLeavesFilesExitsWith3(t *testing.T) {
	t.Parallel()
	for name, timeout := range map[string]string{"unreachable": "200ms", "unopened": "200ms", "dead letter": "1h", "link": "1h"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			in, out := w.inbox("in", "c", "max_file_size: 1KB"), w.outbox("out", "c")
			spools := []any{out, in}
			var err error
			switch name {
			case "unreachable":
				spools = spools[:1]
				newProducer(t, out.dir, newSamples(1)).dropOf(1, 100)
			case "dead letter":
				newProducer(t, out.dir, newSamples(1)).dropOf(1, 5000)
			case "unopened":
				err = os.Remove(out.dir)
			case "link":
				err = os.Symlink("elsewhere", filepath.Join(out.dir, "link"))
			}
			if err != nil {
				t.Fatal(err)
			}
			n := w.node("n", spools...).withShellWords("--flush-timeout " + timeout)
			n.start()
			nodetest.Eventually(t, "the start", func() (bool, string) { return strings.Contains(n.output(), "msg=ready"), n.tail() })
			n.sendSIGTERM()
			n.checkExit(3, fmt.Sprintf(" in %s)", out.dir))
		})
	}
}

// A short job may end while its sidecar starts. A named pipe in place of a state file holds the node in its start.
func TestSignalDuringTheStartStillFlushes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	in, out := w.inbox("in", "c"), w.outbox("out", "c")
	n := w.node("n", out, in).withShellWords("--flush-timeout 1h")
	n.startReady()
	n.stop()
	path := filepath.Join(n.dataDir(), "ledgers.json")
	state, err := os.ReadFile(path)
	if err := errors.Join(err, os.Remove(path), syscall.Mkfifo(path, 0o600)); err != nil {
		t.Fatal(err)
	}
	names := dropFiles(t, out.dir, "c", 10, 20)
	n.restart()
	var pipe *os.File
	nodetest.Eventually(t, "the node to read its state", func() (bool, string) {
		pipe, err = os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return err == nil, fmt.Sprint(err)
	})
	n.sendSIGTERM()
	_, err = pipe.Write(state)
	if err := errors.Join(err, os.Remove(path), pipe.Close()); err != nil {
		t.Fatal(err)
	}
	n.checkExit(0, "all files were delivered")
	checkFiles(t, names, in)
}
