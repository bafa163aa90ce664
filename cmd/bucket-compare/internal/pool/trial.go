//go:build linux

package pool

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

const (
	timeLimit    = 150 * time.Second // for each step of the set-up, and for the results of all jobs
	settleTime   = 3 * time.Second   // before the first job, and for repeats after the last result
	pollInterval = 50 * time.Millisecond
)

// jobScript is the command of both tools' workers. Its input and output are the job's name. Its arguments are the file
// that lists all starts, and the job's length in seconds.
const jobScript = `read -r job; echo "$job" >>"$1"; sleep "$2"; echo "$job"`

// tool distributes the jobs of one trial at a time.
type tool interface {
	// start starts a server on each machine, and returns when they can lose one. From then on, the first machine stores
	// each result in the directory results, under the job's name.
	start(machines []*machine, results string) error
	// startWorker runs the command for one job at a time, until m.worker is closed.
	startWorker(m *machine, command []string) error
	submit(job string) error
}

// outcome is the measurement of one trial.
type outcome struct {
	took    time.Duration
	lost    int // jobs without a result at the time limit
	repeats int // starts of a job after its first
}

type trial struct {
	*harness.Workspace
	tool     tool
	machines []*machine
}

// withMachines calls play with three machines and a directory for results. subnet is the first three numbers of their addresses.
func withMachines(ctx context.Context, dir, subnet string, play func(*trial) error) (err error) {
	w, err := harness.OpenWorkspace(ctx, dir, timeLimit)
	if err != nil {
		return err
	}
	t := &trial{Workspace: w}
	defer func() {
		for _, m := range t.machines {
			err = errors.Join(m.Explain(err), m.destroy())
		}
		err = errors.Join(err, w.Close())
	}()
	for i := 1; i <= 3; i++ {
		w, err := harness.OpenWorkspace(t.Context, t.Dir, timeLimit)
		if err != nil {
			return err
		}
		t.machines = append(t.machines, &machine{Workspace: w, name: fmt.Sprint("n", i), ip: fmt.Sprint(subnet, ".", i)})
	}
	if err := os.Mkdir(t.Path("results"), 0o750); err != nil {
		return err
	}
	return play(t)
}

// runTrial measures a scenario.
func runTrial(ctx context.Context, dir, subnet string, s scenario, tool tool) (o outcome, err error) {
	err = withMachines(ctx, dir, subnet, func(t *trial) error {
		t.tool = tool
		if err := t.setUp(s.paces); err != nil {
			return err
		}
		begun := time.Now()
		if err := t.play(s, begun); err != nil {
			return err
		}
		o, err = t.awaitOutcome(s.jobs(), begun)
		return err
	})
	return o, err
}

func (t *trial) setUp(paces []time.Duration) error {
	if err := t.tool.start(t.machines, t.Path("results")); err != nil {
		return err
	}
	for i, pace := range paces {
		if err := t.startWorker(t.machines[1+i], pace); err != nil {
			return err
		}
	}
	return t.Sleep(settleTime)
}

func (t *trial) startWorker(m *machine, pace time.Duration) error {
	w, err := harness.OpenWorkspace(t.Context, m.Dir, timeLimit)
	if err != nil {
		return err
	}
	m.worker = w
	return t.tool.startWorker(m, []string{"sh", "-c", jobScript, "sh", t.Path("starts"), fmt.Sprint(pace.Seconds())})
}

// play submits the jobs and causes the event.
func (t *trial) play(s scenario, begun time.Time) error {
	for job := range s.backlog {
		if err := t.tool.submit(jobName(job)); err != nil {
			return err
		}
	}
	if s.event == nil {
		return nil
	}
	if err := t.Sleep(s.eventAt - time.Since(begun)); err != nil {
		return err
	}
	if err := s.event(t); err != nil {
		return err
	}
	for job := range s.later {
		if err := t.Sleep(s.interval); err != nil {
			return err
		}
		if err := t.tool.submit(jobName(s.backlog + job)); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) awaitOutcome(jobs int, begun time.Time) (outcome, error) {
	var missing []string
	for job := range jobs {
		missing = append(missing, jobName(job))
	}
	for len(missing) > 0 && time.Since(begun) < timeLimit {
		if err := t.Sleep(pollInterval); err != nil {
			return outcome{}, err
		}
		missing = slices.DeleteFunc(missing, t.hasResult)
	}
	took := time.Since(begun)
	if err := t.Sleep(settleTime); err != nil {
		return outcome{}, err
	}
	text, err := os.ReadFile(t.Path("starts"))
	if err != nil {
		return outcome{}, err
	}
	starts := slices.Sorted(strings.Lines(string(text)))
	return outcome{took: took, lost: len(missing), repeats: len(starts) - len(slices.Compact(starts))}, nil
}

func (t *trial) hasResult(job string) bool {
	result, err := os.ReadFile(t.Path("results", job))
	return err == nil && string(result) == job+"\n"
}

func jobName(job int) string { return fmt.Sprintf("job-%03d", job) }
