package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"time"
)

// quickStartTransfer moves the files from a site to a member that init, invite and join have set up, as in the README.
// The nodes have a network key, and the site uses a tunnel.
func quickStartTransfer(ctx context.Context, t trial) (_ result, err error) {
	outbox, invitation := filepath.Join(t.dir, "outbox"), filepath.Join(t.dir, "a.invite")
	var member, site, raft, gossip string
	for _, address := range []*string{&member, &site, &raft, &gossip} {
		if *address, err = freeAddress(); err != nil {
			return result{}, err
		}
	}
	stopMember, err := t.startNode(ctx, "b", member, "init", "b", "--collect", "files="+t.target, "--advertise", "127.0.0.1", "--raft", raft, "--gossip", gossip)
	if err != nil {
		return result{}, err
	}
	defer func() { err = errors.Join(err, stopMember(), os.RemoveAll(filepath.Join(t.target, ".relay"))) }()
	if err := t.invite(ctx, member, invitation); err != nil {
		return result{}, err
	}
	stopSite, err := t.startNode(ctx, "a", site, "join", invitation, "--send", "files="+outbox)
	if err != nil {
		return result{}, err
	}
	defer func() { err = errors.Join(err, stopSite()) }()
	if err := t.greet(ctx, outbox); err != nil {
		return result{}, err
	}
	begin := time.Now()
	err = t.sendThrough(ctx, outbox)
	return result{took: time.Since(begin)}, err
}

func (t trial) relayProgram() string { return filepath.Join(t.bin, "bucket-relay") }

func (t trial) configOf(node string) string { return filepath.Join(t.dir, node, "relay.yaml") }

// startNode configures a node with a set-up command, and starts it.
func (t trial) startNode(ctx context.Context, node, address string, setUp ...string) (stop func() error, err error) {
	me, err := user.Current()
	if err != nil {
		return nil, err
	}
	setUp = append(setUp, "--config", t.configOf(node), "--data-dir", filepath.Join(t.dir, node, "data"),
		"--dir", filepath.Join(t.dir, node, "spools"), "--http", address, "--user", me.Username)
	if err := run(ctx, t.relayProgram(), setUp...); err != nil {
		return nil, err
	}
	return serve(ctx, address, t.relayProgram(), "start", "--config", t.configOf(node))
}

// invite writes the invitation for the site, as soon as the member has formed its network.
func (t trial) invite(ctx context.Context, member, path string) error {
	var failure strings.Builder
	err := poll(ctx, 100*time.Millisecond, func() (bool, error) {
		failure.Reset()
		cmd := exec.CommandContext(ctx, t.relayProgram(), "invite", "a", "--send", "files", "--addr", member)
		cmd.Env, cmd.Stderr = append(os.Environ(), "BUCKET_RELAY_DATA_DIR="+filepath.Join(t.dir, "b", "data")), &failure
		if text, err := cmd.Output(); err == nil {
			return true, os.WriteFile(path, text, 0o600)
		}
		return false, nil
	})
	if err != nil {
		return fmt.Errorf("%w: %s", err, &failure)
	}
	return nil
}

// greet sends one file, which shows that both nodes are ready.
func (t trial) greet(ctx context.Context, outbox string) error {
	const name = "hello.txt"
	if err := os.WriteFile(filepath.Join(outbox, name), []byte("hello\n"), 0o640); err != nil {
		return err
	}
	if err := awaitEmpty(ctx, outbox); err != nil {
		return err
	}
	return os.Remove(filepath.Join(t.target, name))
}

// sendThrough moves the source files into the outbox, and waits until they have left it.
func (t trial) sendThrough(ctx context.Context, outbox string) error {
	files, err := os.ReadDir(t.source)
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := os.Rename(filepath.Join(t.source, f.Name()), filepath.Join(outbox, f.Name())); err != nil {
			return err
		}
	}
	return awaitEmpty(ctx, outbox)
}

// awaitEmpty waits until an outbox and its queues have no file. It looks in the order in which files move.
func awaitEmpty(ctx context.Context, outbox string) error {
	return poll(ctx, 5*time.Millisecond, func() (bool, error) {
		if has, err := hasFile(outbox); has || err != nil {
			return false, err
		}
		parent := filepath.Join(outbox, ".relay", "queues")
		queues, err := os.ReadDir(parent)
		for _, q := range queues {
			if has, err := hasFile(filepath.Join(parent, q.Name())); has || err != nil {
				return false, err
			}
		}
		return true, err
	})
}

// hasFile reports whether a directory has an entry that is not hidden.
func hasFile(dir string) (bool, error) {
	d, err := os.Open(dir)
	if err != nil {
		return false, err
	}
	defer func() { _ = d.Close() }()
	for {
		names, err := d.Readdirnames(1)
		if errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil || !strings.HasPrefix(names[0], ".") {
			return err == nil, err
		}
	}
}

// poll calls isDone until it returns true or an error.
func poll(ctx context.Context, interval time.Duration, isDone func() (bool, error)) error {
	for {
		if done, err := isDone(); done || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for bucket-relay: %w", context.Cause(ctx))
		case <-time.After(interval):
		}
	}
}
