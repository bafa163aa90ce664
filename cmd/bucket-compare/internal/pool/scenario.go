//go:build linux

package pool

import "time"

// scenario is a workload, and what happens to the second worker. Its times count from the first job.
// The first of a trial's machines submits the jobs, so the second worker is on machines[2].
type scenario struct {
	title   string
	backlog int             // jobs that are submitted at once
	paces   []time.Duration // the length of a job, for each worker that runs from the start

	event   func(*trial) error // nil if nothing happens
	eventAt time.Duration

	later    int           // jobs that are submitted after the event, one at a time
	interval time.Duration // the pause before each of them

	ideal time.Duration // the time of a pool without overhead, in which a free worker takes the next job
}

// scenarios returns the cases for jobs of the given length.
func scenarios(job time.Duration) []scenario {
	failure := func(title string, event func(*trial) error) scenario {
		return scenario{
			title:    title,
			backlog:  60,
			paces:    []time.Duration{job, job},
			event:    event,
			eventAt:  5*job + job/2,
			later:    20,
			interval: 2 * job,
			ideal:    75 * job, // the second worker finishes 5 jobs
		}
	}
	return []scenario{
		failure("a worker's machine is destroyed", func(t *trial) error { return t.machines[2].destroy() }),
		failure("only the worker's program is killed", func(t *trial) error { return t.machines[2].killWorker() }),
		{
			title:   "one worker is ten times slower",
			backlog: 55,
			paces:   []time.Duration{job, 10 * job},
			ideal:   50 * job, // the second worker finishes 5 jobs
		}, {
			title:   "the second worker joins late",
			backlog: 70,
			paces:   []time.Duration{job},
			event:   func(t *trial) error { return t.startWorker(t.machines[2], job) },
			eventAt: 10 * job,
			ideal:   40 * job, // the second worker finishes 30 jobs
		},
	}
}

func (s scenario) jobs() int { return s.backlog + s.later }
