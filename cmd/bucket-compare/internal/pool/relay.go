//go:build linux

package pool

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

const (
	httpPort   = 24088
	raftPort   = 24089
	gossipPort = 24090
)

// relayTool is a network of three members with a network key and default settings. Its workers are bucket-relay each.
type relayTool struct {
	program string
	sender  *machine
}

func (r *relayTool) start(machines []*machine, results string) error {
	r.sender = machines[0]
	me, err := user.Current()
	if err != nil {
		return err
	}
	networkKey, err := r.sender.Output("key", r.command(r.sender, "key", "new"))
	if err != nil {
		return err
	}
	for _, m := range machines {
		if err := m.Write("shared.key", networkKey+"\n"); err != nil {
			return err
		}
		spools := []string{"--send", "results=" + m.Path("done")}
		if m == r.sender {
			spools = []string{"--send", "work=" + m.Path("jobs"), "--collect", "results=" + results}
		}
		setUp := r.command(m, "init", m.name, "--bootstrap-expect", "3", "--join", addressList(machines, "", gossipPort),
			"--key-file", m.Path("shared.key"), "--dir", m.Dir, "--data-dir", m.Path("data"), "--user", me.Username,
			"--advertise", m.ip, "--http", m.address(httpPort), "--raft", m.address(raftPort), "--gossip", m.address(gossipPort))
		setUp.Args = append(setUp.Args, spools...)
		if err := m.RunLogged("init", setUp); err != nil {
			return err
		}
		m.Serve(m.name, r.command(m, "start"))
	}
	return r.awaitOutput("health", "can lose 1")
}

func (r *relayTool) startWorker(m *machine, command []string) error {
	if err := m.RunLogged("add", r.command(m, "add", "--collect", "work="+m.Path("work")+",worker")); err != nil {
		return err
	}
	if err := r.awaitOutput("clusters", "work on "+m.name); err != nil {
		return err
	}
	args := append([]string{"each", m.Path("work"), "--out", m.Path("done"), "--"}, command...)
	m.worker.Serve("each", m.worker.Command(harness.Loopback, r.program, args...))
	return nil
}

func (r *relayTool) startChain(machines []*machine, archive string) error {
	if err := r.start(machines, archive); err != nil {
		return err
	}
	me, err := user.Current()
	if err != nil {
		return err
	}
	for i, queue := range chainQueues[:len(chainQueues)-1] {
		for _, m := range machines[1:] {
			m.Serve(queue, r.command(m, "work", "--from", queue, "--to", chainQueues[i+1], "--dir", m.Dir, "--user", me.Username,
				"--stdout", "--", "cat"))
			if err := r.awaitOutput("clusters", queue+" on "+queue+"."+m.name); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *relayTool) submitAll(jobs []string) error {
	for _, job := range jobs {
		if err := r.submit(job); err != nil {
			return err
		}
	}
	return nil
}

func (r *relayTool) submit(job string) error {
	if err := r.sender.Write(job, job+"\n"); err != nil {
		return err
	}
	return os.Rename(r.sender.Path(job), r.sender.Path("jobs", job))
}

// command returns a command for the machine's node.
func (r *relayTool) command(m *machine, args ...string) *exec.Cmd {
	cmd := m.Command(harness.Loopback, r.program, args...)
	cmd.Env = append(cmd.Env, "BUCKET_RELAY_CONFIG="+m.Path("relay.yaml"), "BUCKET_RELAY_DATA_DIR="+m.Path("data"))
	return cmd
}

// awaitOutput repeats a command on the first machine until it prints the text.
func (r *relayTool) awaitOutput(command, text string) error {
	return retry(r.sender.Workspace, func() error {
		// The exit code also reports problems that the set-up has yet to solve.
		out, _ := r.command(r.sender, command, "--addr", r.sender.address(httpPort)).CombinedOutput()
		if !strings.Contains(string(out), text) {
			return fmt.Errorf("%s does not print %q: %s", command, text, out)
		}
		return nil
	})
}
