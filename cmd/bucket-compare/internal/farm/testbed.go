//go:build linux

package farm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

const (
	queryInterval = 250 * time.Millisecond // for polls that would load the processors
	timeLimit     = 2 * time.Minute        // for each wait, in addition to the expiry of a killed worker
	settleTime    = 2 * time.Second        // before a measurement
)

// The files of a testbed. A job moves from stageDir to jobsDir, and its result arrives in resultsDir.
const (
	stageDir   = "stage"
	jobsDir    = "jobs"
	resultsDir = "results"
	scriptFile = "job.sh"
)

const (
	smallScript = `tr a-z A-Z <"$1" >"$2"`
	longScript  = "sleep 1; " + smallScript
)

// workload describes the jobs of a trial, which are the same for all tools.
type workload struct {
	script string // its arguments are the paths of the input and the result
	input  func(job string) string
	check  func(b *testbed, job, resultPath string) (isCorrect bool, _ error)
}

// upperCase returns the workload of a script that ends with smallScript.
func upperCase(script string) workload {
	check := func(_ *testbed, job, resultPath string) (bool, error) {
		result, err := os.ReadFile(resultPath)
		return string(result) == strings.ToUpper(input(job)), err
	}
	return workload{script: script, input: input, check: check}
}

// testbed is the workspace and the hosts of one trial.
type testbed struct {
	*harness.Workspace
	workload   workload
	relay      string // the path of the binary
	senderHost harness.Host
	workerHost harness.Host
	senderIP   string
	jobs       int    // the number of staged jobs
	inboxFlags string // follow the directory of the results in --collect
}

// runTrial calls trial with a new testbed for a workload. With a round trip, the workers are behind an emulated link.
func (c *Comparison) runTrial(ctx context.Context, w workload, roundTrip time.Duration, trial func(*testbed) error) (err error) {
	b := &testbed{
		workload:   w,
		relay:      c.Relay,
		senderHost: harness.Loopback,
		workerHost: harness.Loopback,
		senderIP:   fmt.Sprintf("127.%d.199.1", 1+os.Getpid()%250), // the process id keeps concurrent comparisons apart
	}
	if roundTrip > 0 {
		link, openErr := wan.Open(wan.Profile{RoundTrip: roundTrip})
		if openErr != nil {
			return openErr
		}
		defer func() { err = errors.Join(err, link.Close()) }()
		b.senderHost = link.Centre
		b.workerHost = link.Site
		b.senderIP = wan.CentreAddress
	}
	b.Workspace, err = harness.OpenWorkspace(ctx, c.Dir, timeLimit+expiryFactor*c.failoverAfter)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(b.Explain(err), b.Close()) }()
	if err := errors.Join(b.makeDirs(stageDir, jobsDir, resultsDir), b.Write(scriptFile, w.script)); err != nil {
		return err
	}
	return trial(b)
}

func (b *testbed) makeDirs(names ...string) error {
	for _, name := range names {
		if err := os.MkdirAll(b.Path(name), 0o700); err != nil {
			return err
		}
	}
	return nil
}

func (b *testbed) awaitFile(name string) error {
	return b.Await("the file "+name, func() bool {
		_, err := os.Stat(b.Path(name))
		return err == nil
	})
}

// awaitEntries waits until a directory has at least count entries.
func (b *testbed) awaitEntries(dir string, count int) error {
	return b.Await(fmt.Sprintf("%d entries in %s", count, dir), func() bool {
		if b.Sleep(queryInterval) != nil {
			return false
		}
		entries, err := os.ReadDir(b.Path(dir))
		return err == nil && len(entries) >= count
	})
}

// stage writes new jobs beside the outbox, and returns their names.
func (b *testbed) stage(count int) ([]string, error) {
	var jobs []string
	for range count {
		b.jobs++
		job := fmt.Sprintf("job-%05d", b.jobs)
		if err := b.Write(stageDir+"/"+job, b.workload.input(job)); err != nil {
			return nil, err
		}
		jobs = append(jobs, job)
	}
	return jobs, nil
}

// runBatch gives new jobs to a tool, and returns the time until their results have arrived.
func (b *testbed) runBatch(t tool, count int) (time.Duration, error) {
	jobs, err := b.stage(count)
	if err != nil {
		return 0, err
	}
	begun := time.Now()
	if err := t.submit(b, jobs); err != nil {
		return 0, err
	}
	if err := b.awaitArrival(jobs); err != nil {
		return 0, err
	}
	took := time.Since(begun)
	return took, b.awaitResults(jobs)
}

func (b *testbed) awaitArrival(jobs []string) error {
	for _, job := range jobs {
		err := b.Await("the result of "+job, func() bool {
			_, err := os.Stat(b.Path(resultsDir, job+".out"))
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitResults waits until each job has a result, and verifies the contents.
func (b *testbed) awaitResults(jobs []string) error {
	if err := b.awaitArrival(jobs); err != nil {
		return err
	}
	for _, job := range jobs {
		isCorrect, err := b.workload.check(b, job, b.Path(resultsDir, job+".out"))
		if err != nil {
			return fmt.Errorf("check the result of %s: %w", job, err)
		}
		if !isCorrect {
			return fmt.Errorf("the result of %s has the wrong content", job)
		}
	}
	return nil
}

// countRepeats counts the results that a job has besides its first, such as job-00007~2.out.
func (b *testbed) countRepeats() (int, error) {
	repeats, err := fs.Glob(os.DirFS(b.Path(resultsDir)), "*~*")
	return len(repeats), err
}

// input returns the content of a job, which has 1,000 bytes.
func input(job string) string { return strings.Repeat(job+"\n", 100) }
