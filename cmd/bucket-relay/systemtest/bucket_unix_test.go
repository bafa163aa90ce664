//go:build unix

package systemtest

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// startBucket runs 'bucket-relay bucket' with a standard input that stays open.
func startBucket(t *testing.T, args ...string) (*process, io.WriteCloser) {
	t.Helper()
	log := filepath.Join(t.TempDir(), "log")
	out, err := os.Create(log)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(relayBinary(t), append([]string{"bucket"}, args...)...)
	cmd.Stdout, cmd.Stderr = out, out
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	err = cmd.Start()
	_ = out.Close() // the child has its own descriptor
	if err != nil {
		t.Fatal(err)
	}
	p := &process{t: t, cmd: cmd, log: log, ended: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // callers check the exit code
		p.state = cmd.ProcessState
		close(p.ended)
	}()
	t.Cleanup(p.reap)
	return p, in
}

func mustWrite(t *testing.T, to io.Writer, text string) {
	t.Helper()
	if _, err := io.WriteString(to, text); err != nil {
		t.Fatal(err)
	}
}

// buckets concatenates the bucket files in dir in name order. For files of one time slot, that may
// differ from the order of the lines.
func buckets(t *testing.T, dir string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "[0-9]*.bucket"))
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all.Write(content)
	}
	return all.String()
}

// awaitJournal waits until the journal in dir contains text.
func awaitJournal(t *testing.T, dir, text string) {
	t.Helper()
	nodetest.Within(t, waitLimit, "a journal with "+text, func() (bool, string) {
		files, _ := filepath.Glob(filepath.Join(dir, ".bucket", "=", "*.journal"))
		for _, file := range files {
			if data, err := os.ReadFile(file); err == nil && bytes.Contains(data, []byte(text)) {
				return true, ""
			}
		}
		return false, fmt.Sprint(files)
	})
}

// The signal arrives while lines are still in the pipe.
func TestBucketWritesTheLastSliceOnASignal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p, in := startBucket(t, "--spool", dir, "--unit", "24h")
	mustWrite(t, in, "first\n")
	awaitJournal(t, dir, "first")
	mustWrite(t, in, strings.Repeat("in the pipe\n", 5000)+"half")
	p.stop()
	if got, want := buckets(t, dir), "first\n"+strings.Repeat("in the pipe\n", 5000)+"half\n"; got != want {
		t.Errorf("%d bytes, want %d", len(got), len(want))
	}
}

// The kernel and the shell may each send SIGHUP when a terminal closes.
func TestBucketWritesTheLastSliceWhenItsTerminalCloses(t *testing.T) {
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP) // the command would inherit an ignored signal
	}
	t.Parallel()
	dir := t.TempDir()
	p, in := startBucket(t, "--spool", dir, "--unit", "24h")
	mustWrite(t, in, "first\n")
	awaitJournal(t, dir, "first")
	mustWrite(t, in, "second\nthird\n")
	for range 2 {
		if err := p.cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
	}
	code := p.awaitEnd(waitLimit).ExitCode()
	if got := buckets(t, dir); got != "first\nsecond\nthird\n" || code != 0 {
		t.Errorf("exit code %d, written: %q", code, got)
	}
}

// If the command and its writer are suspended for longer than the grace period, the last lines may
// have only just arrived. The command must still read them.
func TestBucketSuspendedAfterASignalRestartsItsWait(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p, in := startBucket(t, "--spool", dir, "--unit", "24h")
	mustWrite(t, in, "first\n")
	awaitJournal(t, dir, "first")
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGSTOP} {
		if err := p.cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
	}
	mustWrite(t, in, "last\n")
	<-time.After(1200 * time.Millisecond)
	if err := p.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	code := p.awaitEnd(waitLimit).ExitCode()
	if got := buckets(t, dir); got != "first\nlast\n" || code != 0 {
		t.Errorf("exit code %d, written: %q", code, got)
	}
}

func TestKilledBucketResumesFromItsJournal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p, in := startBucket(t, "--spool", dir, "--unit", "24h")
	mustWrite(t, in, "one\ntwo\n")
	awaitJournal(t, dir, "two")
	p.kill()
	if got := buckets(t, dir); got != "" {
		t.Fatalf("a bucket was written before its time slot ended: %q", got)
	}
	p, in = startBucket(t, "--spool", dir, "--unit", "24h")
	nodetest.Within(t, waitLimit, "the lines from the journal", func() (bool, string) {
		got := buckets(t, dir)
		return got == "one\ntwo\n", got
	})
	mustWrite(t, in, "three\n")
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	if code := p.awaitEnd(waitLimit).ExitCode(); code != 0 || len(buckets(t, dir)) != len("one\ntwo\nthree\n") {
		t.Errorf("exit code %d, in the files %q", code, buckets(t, dir))
	}
}

// While the command cannot write, it reads no more than its buffer limit and drops no line.
func TestBucketStopsReadingWhileNothingCanBeWritten(t *testing.T) {
	tier.Full(t)
	tier.NoRace(t)
	t.Parallel()
	const line, lines = 1_000_000, 120 // fmt's maximum width
	dir := t.TempDir()
	p, in := startBucket(t, "--spool", dir, "--unit", "1s", "--journal=false")
	stage, aside := filepath.Join(dir, ".bucket", "="), filepath.Join(dir, ".bucket", "aside")
	nodetest.Within(t, waitLimit, "the lock file", func() (bool, string) {
		_, err := os.Stat(filepath.Join(stage, "lock"))
		return err == nil, fmt.Sprint(err)
	})
	nodetest.Within(t, waitLimit, "the removal of the probe file", func() (bool, string) {
		_, err := os.Lstat(filepath.Join(dir, ".bucket-probe="))
		return os.IsNotExist(err), fmt.Sprint(err)
	})
	mustWrite(t, in, "begin\n")
	nodetest.Within(t, waitLimit, "the first file", func() (bool, string) { return buckets(t, dir) != "", "" })
	if err := os.Rename(stage, aside); err != nil {
		t.Fatal(err)
	}
	var taken atomic.Int64
	written := make(chan error, 1)
	go func() {
		defer close(written)
		for i := range lines {
			if _, err := fmt.Fprintf(in, "%0*d\n", line-1, i); err != nil {
				written <- err
				return
			}
			taken.Add(1)
		}
		written <- in.Close()
	}()
	nodetest.Within(t, waitLimit, "a full buffer and an error message", func() (bool, string) {
		return taken.Load() >= 66 && strings.Contains(p.output(), "no such file"), fmt.Sprint(taken.Load(), p.output())
	})
	if n := taken.Load(); n > 69 {
		t.Errorf("%d MB were read while nothing could be written", n)
	}
	if err := os.Rename(aside, stage); err != nil {
		t.Fatal(err)
	}
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	if code := p.awaitEnd(waitLimit).ExitCode(); code != 0 {
		t.Errorf("exit code %d\n%s", code, p.tail())
	}
	times := make(map[string]int)
	for text := range strings.Lines(buckets(t, dir)) {
		times[fmt.Sprintf("%d bytes, %s", len(text), text[len(text)-4:])]++
	}
	for i := range lines {
		if n := times[fmt.Sprintf("%d bytes, %03d\n", line, i)]; n != 1 {
			t.Errorf("line %d was written %d times", i, n)
		}
	}
	if n := strings.Count(p.output(), "\n"); n > 20 {
		t.Errorf("%d lines of error output, want at most 20:\n%s", n, p.tail())
	}
}

// A writer that keeps writing does not delay the exit. The command reports the unwritten input and
// does not write the truncated last line.
func TestBucketEndsSoonAfterASignal(t *testing.T) {
	tier.Full(t)
	// The test is serial, because other tests in this process would delay its writer.
	for range 5 {
		if signalBucketDuringInput(t) {
			return
		}
	}
	t.Error("the command exited with code 0 in every attempt")
}

// signalBucketDuringInput checks one attempt. It reports false if a write took so long that the
// command may have been right to assume the end of its input.
func signalBucketDuringInput(t *testing.T) (conclusive bool) {
	dir := t.TempDir()
	p, in := startBucket(t, "--spool", dir, "--unit", "24h")
	mustWrite(t, in, "a\n")
	awaitJournal(t, dir, "a")
	paused := make(chan bool, 1)
	go func() { // writes until the command has exited
		var longest time.Duration
		for err := error(nil); err == nil; {
			began := time.Now()
			_, err = io.WriteString(in, "more\nand ")
			longest = max(longest, time.Since(began))
		}
		paused <- longest > 50*time.Millisecond
	}()
	begun := time.Now()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	code := p.awaitEnd(waitLimit).ExitCode()
	if took := time.Since(begun); took > 20*time.Second {
		t.Errorf("the command exited after %s, want at most 20 s", took)
	}
	if code == 0 && <-paused {
		return false
	}
	written := buckets(t, dir)
	lines := strings.Count(written, "\n")
	if want := fmt.Sprintf("after line %d were not written", lines); code != 1 || !strings.Contains(p.output(), want) {
		t.Errorf("exit code %d, want 1 and %q\n%s", code, want, p.tail())
	}
	if !strings.HasSuffix(written, "more\n") {
		t.Errorf("the last line is %q", written[max(0, len(written)-20):])
	}
	return true
}
