//go:build linux

package farm

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"os/user"
	"slices"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

const (
	httpPort   = 24088
	raftPort   = 24089
	gossipPort = 24090
	sitePorts  = 24100 // the ports of lasting workers follow this number
	inboxPort  = 10100 // the default for the first inbox
)

// member is the sender's node. It sends to the cluster jobs, collects the cluster results, and starts their workers.
type member struct {
	*testbed
	node    *process
	started int             // the number of workers
	joined  map[string]bool // the names of all workers that the table has listed
}

// inbox is a row of the member's table.
type inbox struct {
	NodeName string `json:"node_name"`
}

func startMember(b *testbed) (*member, error) {
	m := &member{testbed: b, joined: make(map[string]bool)}
	err := m.configure(b.senderHost, "member", "init", "member", "--advertise", b.senderIP,
		"--send", "jobs="+b.Path(jobsDir), "--collect", "results="+b.Path(resultsDir)+b.inboxFlags,
		"--http", m.address(httpPort), "--raft", m.address(raftPort), "--gossip", m.address(gossipPort))
	if err != nil {
		return nil, err
	}
	m.node, err = startProcess(b.Workspace, "member", m.command(b.senderHost, "member", "start"))
	if err != nil {
		return nil, err
	}
	return m, b.AwaitListener(b.senderHost, m.address(inboxPort)) // the inbox starts once the network has formed
}

// startFarm starts a member, and creates the pool and the invitation for [member.startWorkers].
func startFarm(b *testbed) (*member, error) {
	m, err := startMember(b)
	if err != nil {
		return nil, err
	}
	return m, m.invite("farm", "--work", "jobs")
}

// startWorkers runs bucket-relay work. Each call has a new directory, so that no worker resumes a killed worker's jobs.
func (m *member) startWorkers(count int, wrapper ...string) ([]*process, error) {
	dir := fmt.Sprint("workers-", m.started)
	if err := m.makeDirs(dir); err != nil {
		return nil, err
	}
	var workers []*process
	for range count {
		line := slices.Concat(wrapper, []string{m.relay, "work", "farm.invite", "--dir", m.Path(dir)})
		cmd := m.Command(m.workerHost, line[0], line[1:]...)
		worker, err := startProcess(m.Workspace, fmt.Sprint(dir, "/work-", m.started), m.withJob(cmd))
		if err != nil {
			return nil, err
		}
		workers = append(workers, worker)
		m.started++
	}
	return workers, nil
}

// startSite starts a lasting worker, which is a site and bucket-relay each.
func (m *member) startSite(name string) error {
	if err := m.invite(name, "--collect", "jobs,worker"); err != nil {
		return err
	}
	m.started++
	jobs := m.Path(name, jobsDir)
	results := m.Path(name, resultsDir)
	err := m.configure(m.workerHost, name, "join", name+".invite", "--collect", "jobs="+jobs, "--send", "results="+results,
		"--http", m.address(sitePorts+m.started))
	if err != nil {
		return err
	}
	m.Serve(name, m.command(m.workerHost, name, "start"))
	if err := m.awaitWorkers(); err != nil {
		return err
	}
	m.Serve("each", m.withJob(m.command(m.workerHost, name, "each", jobs, "--results", results)))
	return nil
}

// submit puts new jobs into the outbox, and returns their names.
func (m *member) submit(count int) ([]string, error) {
	jobs, err := m.stage(count)
	if err != nil {
		return nil, err
	}
	return jobs, moveToOutbox(m.testbed, jobs)
}

// awaitWorkers waits until each started worker has been in the table.
func (m *member) awaitWorkers() error {
	return m.awaitPool("the workers to join", func(pool []inbox) bool {
		for _, row := range pool {
			m.joined[row.NodeName] = true
		}
		return len(m.joined) >= m.started
	})
}

// awaitPool waits until the inboxes of the cluster jobs satisfy isDone.
func (m *member) awaitPool(what string, isDone func([]inbox) bool) error {
	return m.Await(what, func() bool {
		if m.Sleep(queryInterval) != nil {
			return false
		}
		pool, err := m.pool()
		return err == nil && isDone(pool) // the log of the queries has the error
	})
}

func (m *member) pool() ([]inbox, error) {
	text, err := m.query("clusters", "--json")
	if err != nil {
		return nil, err
	}
	var table struct {
		Clusters map[string]struct{ Collectors []inbox }
	}
	err = json.Unmarshal([]byte(text), &table)
	return table.Clusters["jobs"].Collectors, err
}

// invite writes the file name.invite.
func (m *member) invite(name string, rights ...string) error {
	invitation, err := m.query(append([]string{"invite", name, "--send", "results"}, rights...)...)
	if err != nil {
		return err
	}
	return m.Write(name+".invite", invitation+"\n")
}

// configure runs init or join for a node.
func (m *member) configure(host harness.Host, node string, args ...string) error {
	me, err := user.Current()
	if err != nil {
		return err
	}
	args = append(args, "--dir", m.Path(node), "--data-dir", m.Path(node, "data"), "--user", me.Username)
	return m.RunLogged("configure", m.command(host, node, args...))
}

// query runs a command on the member, and returns its output.
func (m *member) query(args ...string) (string, error) {
	return m.Output("query", m.command(m.senderHost, "member", args...))
}

func (m *member) command(host harness.Host, node string, args ...string) *exec.Cmd {
	cmd := m.Command(host, m.relay, args...)
	cmd.Env = append(cmd.Env, "BUCKET_RELAY_CONFIG="+m.Path(node, "relay.yaml"), "BUCKET_RELAY_DATA_DIR="+m.Path(node, "data"))
	return cmd
}

// withJob appends the job's command to the arguments of work or each.
func (m *member) withJob(cmd *exec.Cmd) *exec.Cmd {
	cmd.Args = append(cmd.Args, "--", "sh", m.Path(scriptFile), "{}", "{result}.out")
	return cmd
}

func (m *member) address(port int) string { return fmt.Sprint(m.senderIP, ":", port) }
