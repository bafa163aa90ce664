//go:build linux

package farm

import (
	"fmt"
	"os"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// tool takes jobs to two workers, each of which runs one job at a time.
type tool struct {
	title  string
	start  func(*testbed) error
	submit func(b *testbed, jobs []string) error // may return before the results have arrived
}

var (
	workTool     = tool{title: "**`work`**", start: startWork, submit: moveToOutbox}
	resultsTool  = tool{title: "`work`, with the option `results`", start: startWorkWithResults, submit: moveToOutbox}
	lastingTool  = tool{title: "lasting workers", start: startLasting, submit: moveToOutbox}
	parallelTool = tool{title: "GNU parallel", start: startSSH, submit: runParallel}
	xargsTool    = tool{title: "local `xargs -P`", start: func(*testbed) error { return nil }, submit: runXargs}

	workerNames = []string{"w1", "w2"}
)

// In sshSettings, %s is the server's IP address. Each worker's name has a connection of its own.
const sshSettings = `HostName %s
ControlPath ssh-control-%%n
`

func startWork(b *testbed) error {
	m, err := startFarm(b)
	if err != nil {
		return err
	}
	if _, err := m.startWorkers(len(workerNames)); err != nil {
		return err
	}
	return m.awaitWorkers()
}

func startWorkWithResults(b *testbed) error {
	b.inboxFlags = ",results"
	return startWork(b)
}

func startLasting(b *testbed) error {
	m, err := startMember(b)
	if err != nil {
		return err
	}
	for _, name := range workerNames {
		if err := m.startSite(name); err != nil {
			return err
		}
	}
	return m.awaitWorkers()
}

func moveToOutbox(b *testbed, jobs []string) error {
	for _, job := range jobs {
		if err := os.Rename(b.Path(stageDir, job), b.Path(jobsDir, job)); err != nil {
			return err
		}
	}
	return nil
}

// startSSH starts the workers' sshd, and opens a connection for each worker.
func startSSH(b *testbed) error {
	ip := b.senderIP
	if b.workerHost != b.senderHost {
		ip = wan.SiteAddress
	}
	if err := b.StartSSHD(b.workerHost, ip+":24022", fmt.Sprintf(sshSettings, ip)); err != nil {
		return err
	}
	for _, name := range workerNames {
		b.Serve("ssh", b.Command(b.senderHost, "ssh", "-F", harness.SSHConfig, "-M", "-N", name))
		if err := b.awaitFile("ssh-control-" + name); err != nil {
			return err
		}
	}
	return b.makeDirs("remote/" + resultsDir)
}

func runParallel(b *testbed, jobs []string) error {
	const result = resultsDir + "/{/}.out"
	cmd := b.Command(b.senderHost, "parallel", "--ssh", "ssh -F "+harness.SSHConfig,
		"--sshlogin", "1/"+strings.Join(workerNames, ",1/"), "--workdir", b.Path("remote"),
		"--transferfile", "{}", "--return", result, "--quote", "sh", b.Path(scriptFile), "{}", result, ":::")
	for _, job := range jobs {
		cmd.Args = append(cmd.Args, stageDir+"/"+job)
	}
	return b.RunLogged("parallel", cmd)
}

// runXargs runs the jobs on the sender, with as many processes as the other tools have workers.
func runXargs(b *testbed, jobs []string) error {
	cmd := b.Command(b.senderHost, "xargs", "-P", fmt.Sprint(len(workerNames)), "-I{}",
		"sh", b.Path(scriptFile), stageDir+"/{}", resultsDir+"/{}.out")
	cmd.Stdin = strings.NewReader(strings.Join(jobs, "\n"))
	return b.RunLogged("xargs", cmd)
}
