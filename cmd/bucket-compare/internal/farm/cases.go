//go:build linux

package farm

import (
	"context"
	"fmt"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-compare/internal/harness"
)

const (
	smallJobs         = 1000
	smallParallelJobs = 100 // GNU parallel would need minutes for smallJobs
	longJobs          = 40
	distance          = 80 * time.Millisecond
	idleTime          = 10 * time.Second
)

// measureSmall compares the tools' rates. The tools take turns.
func (c *Comparison) measureSmall(ctx context.Context) ([][]string, error) {
	tools := []tool{workTool, resultsTool, lastingTool, parallelTool}
	jobs := []int{c.scaled(smallJobs), c.scaled(smallJobs), c.scaled(smallJobs), c.scaled(smallParallelJobs)}
	rates := make([][]float64, len(tools))
	for range c.Runs {
		for i, t := range tools {
			took, err := c.timeBatch(ctx, t, upperCase(smallScript), 0, jobs[i])
			if err != nil {
				return nil, err
			}
			rates[i] = append(rates[i], float64(jobs[i])/took.Seconds())
		}
	}
	var rows [][]string
	for i, t := range tools {
		rate := harness.Median(rates[i])
		var ratio string
		if i > 0 {
			ratio = fmt.Sprintf("`work` has %.2f times this rate", harness.Median(rates[0])/rate)
		}
		rows = append(rows, []string{fmt.Sprint(jobs[i], " small jobs"), t.title, fmt.Sprintf("%.1f jobs/s", rate), ratio})
	}
	return rows, nil
}

// measureLong compares the time for jobs of one second with the ideal pool's time.
func (c *Comparison) measureLong(ctx context.Context, place string, roundTrip time.Duration) ([][]string, error) {
	jobs := c.scaled(longJobs)
	ideal := float64(jobs / len(workerNames))
	var rows [][]string
	for _, t := range []tool{workTool, parallelTool} {
		took, err := c.timeBatch(ctx, t, upperCase(longScript), roundTrip, jobs)
		if err != nil {
			return nil, err
		}
		title := fmt.Sprintf("%d jobs of 1 s, %s (one run)", jobs, place)
		ratio := fmt.Sprintf("%.2f times the ideal", took.Seconds()/ideal)
		rows = append(rows, []string{title, t.title, fmt.Sprintf("%.1f s", took.Seconds()), ratio})
	}
	return rows, nil
}

// timeBatch starts a tool, warms it up with one job for each worker, and returns its time for a batch.
func (c *Comparison) timeBatch(ctx context.Context, t tool, w workload, roundTrip time.Duration, jobs int) (time.Duration, error) {
	var took time.Duration
	err := c.runTrial(ctx, w, roundTrip, func(b *testbed) (err error) {
		if err := t.start(b); err != nil {
			return err
		}
		if _, err := b.runBatch(t, len(workerNames)); err != nil {
			return err
		}
		if err := b.Sleep(settleTime); err != nil {
			return err
		}
		took, err = b.runBatch(t, jobs)
		return err
	})
	return took, err
}

// measureStart starts a worker for a job that already waits.
func (c *Comparison) measureStart(ctx context.Context) ([][]string, error) {
	seconds, err := c.medianOfRuns(ctx, `: >"$HOME/begun"; `+smallScript, func(m *member) (float64, error) {
		jobs, err := m.submit(1)
		if err != nil {
			return 0, err
		}
		if err := m.Sleep(settleTime); err != nil {
			return 0, err
		}
		begun := time.Now()
		if _, err := m.startWorkers(1); err != nil {
			return 0, err
		}
		if err := m.awaitFile("begun"); err != nil {
			return 0, err
		}
		took := time.Since(begun)
		return took.Seconds(), m.awaitResults(jobs)
	})
	return [][]string{{"From the start to the first job", workTool.title, fmt.Sprintf("%.2f s", seconds), ""}}, err
}

// measureIdle reads the memory of a worker that has finished a job.
func (c *Comparison) measureIdle(ctx context.Context) ([][]string, error) {
	size, err := c.medianOfRuns(ctx, smallScript, func(m *member) (float64, error) {
		workers, err := m.startWorkers(1)
		if err != nil {
			return 0, err
		}
		if _, err := m.runBatch(workTool, 1); err != nil {
			return 0, err
		}
		if err := m.Sleep(idleTime); err != nil {
			return 0, err
		}
		resident, err := workers[0].residentBytes()
		return float64(resident), err
	})
	return [][]string{{"Resident memory of an idle worker", workTool.title, harness.FormatSize(int64(size)), ""}}, err
}

// medianOfRuns calls measure with a new member for each run.
func (c *Comparison) medianOfRuns(ctx context.Context, script string, measure func(*member) (float64, error)) (float64, error) {
	var values []float64
	for range c.Runs {
		err := c.runTrial(ctx, upperCase(script), 0, func(b *testbed) error {
			m, err := startFarm(b)
			if err != nil {
				return err
			}
			value, err := measure(m)
			values = append(values, value)
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	return harness.Median(values), nil
}

// scaled applies --scale to a number of jobs. Each worker gets the same number, and at least one.
func (c *Comparison) scaled(jobs int) int {
	return len(workerNames) * max(1, int(c.Scale*float64(jobs))/len(workerNames))
}
