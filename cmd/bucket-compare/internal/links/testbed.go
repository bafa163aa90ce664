//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// The subdirectories of a testbed. The outbox belongs to the site, and the inbox to the centre. The
// consumer moves files from the inbox to consumedDir.
const stageDir, outboxDir, inboxDir, consumedDir = "stage", "out", "in", "consumed"

const pollInterval = 5 * time.Millisecond

// testbed is the link, the directory and the processes of one trial.
type testbed struct {
	link      *wan.Link
	dir       string
	roundTrip time.Duration
	limit     time.Duration // for each wait
	dropped   chan struct{} // holds a signal if files were dropped since the last receive

	retains         bool // the site keeps each file until the consumer has taken it
	consumerStopped bool
	replaces        bool // the inbox replaces files
	copies          bool // the site keeps its files, in a tree

	ctx     context.Context // ends at close, or with an error as soon as a tool fails
	fail    context.CancelCauseFunc
	running sync.WaitGroup
}

func openTestbed(ctx context.Context, o options, p wan.Profile) (*testbed, error) {
	link, err := wan.Open(p)
	if err != nil {
		return nil, err
	}
	b := &testbed{link: link, roundTrip: p.RoundTrip, limit: o.limit, dropped: make(chan struct{}, 1)}
	b.ctx, b.fail = context.WithCancelCause(ctx)
	if b.dir, err = os.MkdirTemp(o.dir, "bucket-relay-links."); err != nil {
		return nil, errors.Join(err, b.close())
	}
	for _, name := range []string{stageDir, outboxDir, inboxDir, consumedDir} {
		if err := os.Mkdir(b.path(name), 0o700); err != nil {
			return nil, errors.Join(err, b.close())
		}
	}
	return b, nil
}

func (b *testbed) close() error {
	b.fail(nil)
	b.running.Wait()
	return errors.Join(b.link.Close(), os.RemoveAll(b.dir))
}

func (b *testbed) path(names ...string) string { return filepath.Join(b.dir, filepath.Join(names...)) }

func (b *testbed) write(name, text string) error {
	return os.WriteFile(b.path(name), []byte(text), 0o600)
}

// command returns a command that runs on a host, with the testbed as its working and home directory.
// It inherits no variable except PATH, so the caller's settings for a tool have no effect.
func (b *testbed) command(host *wan.Host, name string, args ...string) *exec.Cmd {
	cmd := host.Command(b.ctx, name, args...)
	cmd.Dir, cmd.Env = b.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + b.dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return unix.Kill(-cmd.Process.Pid, unix.SIGKILL) }
	return cmd
}

// runLogged runs cmd to its end and appends its output to the file name.log.
func (b *testbed) runLogged(name string, cmd *exec.Cmd) error {
	log, err := os.OpenFile(b.path(name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // only cmd writes to it
	if cmd.Stderr = log; cmd.Stdout == nil {
		cmd.Stdout = log
	}
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// output is like runLogged, but returns the standard output.
func (b *testbed) output(name string, cmd *exec.Cmd) (string, error) {
	var out strings.Builder
	cmd.Stdout = &out
	err := b.runLogged(name, cmd)
	return strings.TrimSpace(out.String()), err
}

// serve runs cmd in the background. If it exits, the trial fails.
func (b *testbed) serve(name string, cmd *exec.Cmd) {
	b.running.Go(func() { b.fail(errors.Join(fmt.Errorf("%s exited", name), b.runLogged(name, cmd))) })
}

// awaitPort waits until the centre listens on a port. Its connections do not cross the link.
func (b *testbed) awaitPort(port int) error {
	return b.await(fmt.Sprintf("port %d", port), func() bool {
		conn, err := b.link.Centre.DialContext(b.ctx, "tcp", fmt.Sprintf("%s:%d", wan.CentreAddress, port))
		return err == nil && conn.Close() == nil
	})
}

// logTails returns the last lines of each log.
func (b *testbed) logTails() string {
	var tails strings.Builder
	paths, _ := filepath.Glob(b.path("*.log"))
	for _, path := range paths {
		text, _ := os.ReadFile(path) // an unreadable log is shown as empty
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		for _, line := range lines[max(0, len(lines)-3):] {
			fmt.Fprintf(&tails, "  %s: %s\n", filepath.Base(path), line)
		}
	}
	return tails.String()
}

// stage writes files beside the outbox and syncs them.
func (b *testbed) stage(files []wan.File) error {
	for _, f := range files {
		if err := os.WriteFile(b.path(stageDir, f.Name), f.Data, 0o600); err != nil {
			return err
		}
	}
	dir, err := os.Open(b.path(stageDir))
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close())
}

func (b *testbed) deliver(files []wan.File) (time.Duration, error) {
	if err := b.stage(files); err != nil {
		return 0, err
	}
	return b.deliverStaged(files)
}

// deliverStaged renames files into the outbox, and returns the time until all are in the inbox.
func (b *testbed) deliverStaged(files []wan.File) (time.Duration, error) {
	begun := time.Now()
	for _, f := range files {
		if err := os.Rename(b.path(stageDir, f.Name), b.path(outboxDir, f.Name)); err != nil {
			return 0, err
		}
	}
	select {
	case b.dropped <- struct{}{}:
	default:
	}
	err := b.await("the files to arrive", func() bool {
		for ; len(files) > 0; files = files[1:] {
			if !b.receive(files[0].Name) {
				return false
			}
		}
		return true
	})
	return time.Since(begun), err
}

// consumes reports whether a consumer takes the files from the inbox.
func (b *testbed) consumes() bool { return b.retains && !b.consumerStopped }

// receive reports whether a file has arrived, and acts as the consumer if there is one.
func (b *testbed) receive(name string) bool {
	if b.consumes() {
		return os.Rename(b.path(inboxDir, name), b.path(consumedDir, name)) == nil
	}
	_, err := os.Lstat(b.path(inboxDir, name))
	return err == nil
}

// deliverEach starts to deliver one staged file after each interval, and returns their latencies.
func (b *testbed) deliverEach(files []wan.File, interval time.Duration) ([]time.Duration, error) {
	latencies := make([]time.Duration, len(files))
	var group errgroup.Group
	for i := range files {
		group.Go(func() (err error) {
			if err = b.sleep(time.Duration(i+1) * interval); err == nil {
				latencies[i], err = b.deliverStaged(files[i : i+1])
			}
			return err
		})
	}
	return latencies, group.Wait()
}

func (b *testbed) verify(files []wan.File) error {
	dir := inboxDir
	if b.consumes() {
		dir = consumedDir
	}
	for _, f := range files {
		data, err := os.ReadFile(b.path(dir, f.Name))
		if err != nil {
			return err
		}
		if !bytes.Equal(data, f.Data) {
			return fmt.Errorf("%s arrived with different content", f.Name)
		}
	}
	return nil
}

// awaitEnd waits until the site has released the consumed files and the link is quiet. It returns the
// time until the release, or 0 without a consumer.
func (b *testbed) awaitEnd() (release time.Duration, err error) {
	if b.consumes() {
		begun := time.Now()
		if err := b.await("the site to release its files", b.queueIsEmpty); err != nil {
			return 0, err
		}
		release = time.Since(begun)
	}
	b.awaitQuiet()
	return release, nil
}

// queueIsEmpty reports whether the site's only queue exists and has no files.
func (b *testbed) queueIsEmpty() bool {
	queues, _ := filepath.Glob(b.path(outboxDir, ".relay", "queues", "c@*"))
	if len(queues) != 1 {
		return false
	}
	dir, err := os.Open(queues[0])
	if err != nil {
		return false
	}
	defer func() { _ = dir.Close() }()
	_, err = dir.Readdirnames(1)
	return errors.Is(err, io.EOF)
}

// awaitQuiet waits until the link has been quiet for a second plus a round trip, so that receipts
// and index updates count toward their transfer. It gives up after 20 such periods.
func (b *testbed) awaitQuiet() {
	for range 20 {
		before := b.link.Counts().Bytes()
		if b.sleep(time.Second+b.roundTrip) != nil || b.link.Counts().Bytes() == before {
			return
		}
	}
}

func (b *testbed) await(what string, done func() bool) error {
	for deadline := time.Now().Add(b.limit); !done(); {
		if time.Now().After(deadline) {
			return fmt.Errorf("timed out after %v waiting for %s", b.limit, what)
		}
		if err := b.sleep(pollInterval); err != nil {
			return err
		}
	}
	return nil
}

func (b *testbed) sleep(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-b.ctx.Done():
		return context.Cause(b.ctx)
	}
}
