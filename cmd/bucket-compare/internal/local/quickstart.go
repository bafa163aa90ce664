//go:build linux

package local

import (
	"context"
	"os"
	"os/user"
	"path/filepath"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

// quickStartTransfer moves the files from a site to a member that init, invite and join have set up, as in the README.
// The nodes have a network key, and the site uses a tunnel.
func quickStartTransfer(_ context.Context, t trial) (_ result, err error) {
	outbox := t.Path("outbox")
	invitation := t.Path("a.invite")
	var member, site, raft, gossip string
	for _, address := range []*string{&member, &site, &raft, &gossip} {
		*address, err = freeAddress()
		if err != nil {
			return result{}, err
		}
	}
	err = t.startNode("b", member, "init", "b", "--collect", "files="+t.target, "--advertise", "127.0.0.1", "--raft", raft, "--gossip", gossip)
	if err != nil {
		return result{}, err
	}
	if err := t.invite(member, invitation); err != nil {
		return result{}, err
	}
	err = t.startNode("a", site, "join", invitation, "--send", "files="+outbox)
	if err != nil {
		return result{}, err
	}
	if err := t.greet(outbox); err != nil {
		return result{}, err
	}
	begin := time.Now()
	err = t.sendThrough(outbox)
	return result{took: time.Since(begin)}, err
}

// startNode configures a node with a set-up command, and starts it.
func (t trial) startNode(node, address string, setUp ...string) error {
	me, err := user.Current()
	if err != nil {
		return err
	}
	config := t.Path(node, "relay.yaml")
	setUp = append(setUp, "--config", config, "--data-dir", t.Path(node, "data"),
		"--dir", t.Path(node, "spools"), "--http", address, "--user", me.Username)
	if err := t.run(t.relay, setUp...); err != nil {
		return err
	}
	return t.startServer(address, t.relay, "start", "--config", config)
}

// invite writes the invitation for the site, as soon as the member has formed its network.
func (t trial) invite(member, path string) error {
	var invitation string
	err := t.Await("an invitation", func() bool {
		cmd := t.Command(harness.Loopback, t.relay, "invite", "a", "--send", "files", "--addr", member)
		cmd.Env = append(cmd.Env, "BUCKET_RELAY_DATA_DIR="+t.Path("b", "data"))
		var err error
		invitation, err = t.Output("invite", cmd)
		return err == nil
	})
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(invitation+"\n"), 0o600)
}

// greet sends one file, which shows that both nodes are ready.
func (t trial) greet(outbox string) error {
	const name = "hello.txt"
	if err := os.WriteFile(filepath.Join(outbox, name), []byte("hello\n"), 0o640); err != nil {
		return err
	}
	if err := t.AwaitEmptyOutbox(outbox); err != nil {
		return err
	}
	return os.Remove(filepath.Join(t.target, name))
}

// sendThrough moves the source files into the outbox, and waits until they have left it.
func (t trial) sendThrough(outbox string) error {
	files, err := os.ReadDir(t.source)
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := os.Rename(filepath.Join(t.source, f.Name()), filepath.Join(outbox, f.Name())); err != nil {
			return err
		}
	}
	return t.AwaitEmptyOutbox(outbox)
}
