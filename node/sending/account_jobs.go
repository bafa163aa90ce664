package sending

import (
	"math"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
)

// paceSamples is how many changes the rate of jobs covers, if they span more than speedTime. Long jobs then have a rate too.
const paceSamples = 20

// jobsOf returns the outcomes of an account's files, or zero if no inbox is known to report outcomes. confirmed is the
// number of delivered files that the outbox retains.
func jobsOf(a httpapi.Account, confirmed int, retained Retained, queues []delivery.QueueStatus) httpapi.Jobs {
	var processed, discarded int
	for _, q := range queues {
		processed += int(q.Retained.Processed)
		discarded += int(q.Retained.Discarded)
	}
	if retained.Files+processed+discarded == 0 {
		return httpapi.Jobs{}
	}
	failed := min(retained.Failed, confirmed+a.ToGo)
	return httpapi.Jobs{
		Done:   max(0, a.Delivered-confirmed-discarded),
		ToGo:   a.ToGo + confirmed - failed,
		Failed: a.Failed + failed,
	}
}

// jobPace derives the rate of jobs from the calls that the node's status makes anyway. It is safe for concurrent use.
type jobPace struct {
	mu      sync.Mutex
	samples []paceSample // oldest first, at least a second apart
	failed  int          // at the last call
}

type paceSample struct {
	at    time.Time
	ended int
}

// measure returns the jobs with their rate and their remaining time, if those are known. The measurement begins again after
// idle time, and after an operator has retried or removed failed jobs. The earlier pace was that of the failures.
func (p *jobPace) measure(jobs httpapi.Jobs, isIdle, isCounting bool) httpapi.Jobs {
	p.mu.Lock()
	defer p.mu.Unlock()
	if isIdle || jobs.Failed < p.failed {
		p.samples = nil
	}
	p.failed = jobs.Failed
	if isIdle {
		return jobs
	}
	now := paceSample{at: time.Now(), ended: jobs.Done + jobs.Failed}
	p.add(now)
	first := p.samples[0]
	if len(p.samples) == 1 || now.ended <= first.ended {
		return jobs
	}
	perS := float64(now.ended-first.ended) / now.at.Sub(first.at).Seconds()
	jobs.PerS = math.Round(perS*1e6) / 1e6
	if !isCounting {
		jobs.LeftS = math.Ceil(float64(jobs.ToGo) / perS)
	}
	return jobs
}

func (p *jobPace) add(now paceSample) {
	if len(p.samples) == 0 || now.ended < p.samples[0].ended { // finished files are to go again
		p.samples = []paceSample{now}
		return
	}
	if last := p.samples[len(p.samples)-1]; now.ended != last.ended && now.at.Sub(last.at) >= time.Second {
		p.samples = append(p.samples, now)
	}
	for len(p.samples) > paceSamples && now.at.Sub(p.samples[1].at) >= speedTime {
		p.samples = p.samples[1:]
	}
}
